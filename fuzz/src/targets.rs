//! What is done with an input, one file for each part of the code that decodes.
//!
//! | target | input | checked beside panics |
//! |---|---|---|
//! | `frames` | a byte stream | the same frames in whatever pieces it comes; frames and envelopes survive the way back |
//! | `handshake` | messages to both machines | each ends once, and sends nothing after that |
//! | `bodies` | bodies of control frames, to a session's machine | what decodes survives the way back; the end comes last |
//! | `bulk` | fragments, and a script for the sending side | what is sent fits, and each receiver's messages come in order |
//! | `envelope` | one envelope; arguments | the header survives the way back; the short way for casts agrees with the general one; arguments that share their message's memory equal copied ones |
//! | `node` | envelopes, to a runtime with actors and a supervisor | the node works afterwards, and all that waited for the session has ended |
//! | `greeting` | a greeting | the node works afterwards |
//! | `membership` | datagrams without their tag, to a member | ups and downs alternate; its answers decode; it is never due for ever |
//! | `mesh` | messages of two peers in turn, to the machine of a node in a mesh | it sends to its peers only, dials nobody it should not, and is never due for ever |
//! | `inspector` | an answer of an inspector | it survives the way back |
//! | `proxy` | the answer of an HTTP proxy, and what follows it | the same follows in whatever pieces it comes |
//! | `websocket` | a listener's bytes by WebSocket | the same stream in whatever pieces it comes |
//! | `upgrade` | a dialler's bytes by WebSocket, from its request on | the same; a dialler that does not ask for nodes is not let in |
//! | `certificate` | a certificate | it stands for the nodes that it names, and for no other |
//! | `pid` | a pid as bytes or text | it survives the way back |
//! | `batch` | a batch of messages between services | it can be written again |
//! | `feed` | what happens to the facts of two nodes, and to the messages between them | in the end each knows the facts of the other, and both are silent |
//! | `directory`, `groups`, `names`, `keyed` | batches of two peers that come and go, to the machine of the service | it sends to its peers only, is never due for ever, and nothing is left of a node that is gone |
//! | `cache` | messages to the machine of a cache | a write of the node's own is read |
//! | `tables_leader`, `tables_follower` | messages of two voters to a third | it sends to its peers only, is never due for ever, and a write has one outcome |

pub mod bodies;
pub mod bulk;
pub mod envelope;
pub mod feed;
pub mod frames;
pub mod handshake;
pub mod membership;
pub mod mesh;
pub mod node;
pub mod pid;
pub mod pipes;
pub mod services;
pub(crate) mod story;
pub mod tables;
