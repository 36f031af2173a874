//! The fuzz targets, with one file for each part of the code that decodes input.
//!
//! | target | input | checked in addition to panics |
//! |---|---|---|
//! | `frames` | a byte stream | the frames are the same however the stream is split; frames and envelopes round-trip |
//! | `handshake` | messages to the dialer and the listener | each finishes at most once, and sends nothing afterwards |
//! | `bodies` | bodies of control frames, to a session's state machine | decoded bodies round-trip; `Closed` is the last output |
//! | `resume` | the messages that resume a session; the bytes of a new connection; acknowledged offsets | messages round-trip; a lane passes on the same bytes however they are split, and replays all that are unacknowledged |
//! | `bulk` | fragments, and a script for the sending side | sent fragments reassemble, and messages with the same key arrive in order |
//! | `envelope` | one envelope; arguments | the header round-trips; the fast path for casts agrees with the general one; zero-copy arguments equal copied ones |
//! | `node` | envelopes, to a runtime with actors and a supervisor | the node works afterwards, and pending calls and monitors have completed |
//! | `greeting` | a greeting | the node works afterwards |
//! | `membership` | datagrams without their tag, to a member | ups and downs alternate; its replies decode; it never spins on a deadline |
//! | `mesh` | alternating messages of two peers, to the mesh's state machine | it sends only to its peers, dials no node that it should not, and never spins on a deadline |
//! | `proxy` | the answer of an HTTP proxy, and what follows it | the remaining bytes are the same however the input is split |
//! | `websocket` | a listener's bytes by WebSocket | the stream is the same however the input is split |
//! | `upgrade` | a dialler's bytes by WebSocket, from its request on | the same; a request for a path other than `/nodes` is refused |
//! | `certificate` | a certificate | it is valid for the nodes that it names, and for no other |
//! | `pid` | a pid as bytes or text | it round-trips |
//! | `batch` | a batch of messages between services | it round-trips |
//! | `feed` | a script of changes to two nodes' facts, and of message faults | the replicas converge, and both nodes stop sending |
//! | `directory`, `groups`, `names`, `keyed` | batches from two peers that connect and disconnect, to the service's state machine | it sends only to its peers, never spins on a deadline, and keeps nothing of a departed node |
//! | `topics`, `presence` | the same, to the state machines of `starlings-pubsub` | it sends only to its peers, never spins on a deadline, and has nothing left to do once they are gone |
//! | `cache` | messages to a cache's state machine | the node reads its own write |
//! | `tables_leader`, `tables_follower` | messages of two voters to a third | it sends only to its peers, never spins on a deadline, and a write has one outcome |
//! | `wal` | a script of saves, checkpoints, restarts and damage, to the write-ahead logs of a tables file | a start reads exactly the reported saves; an interrupted save is complete or absent; damage is refused or harmless |
//! | `backup` | a backup without its checksum | an accepted backup round-trips, and is refused once it is truncated, extended or changed |
//! | `named` | a stored value in the named encoding | it round-trips, and its type reads all of it |
//! | `marked` | arguments that may be marked values | each round-trips, and ends where the next begins |
//! | `evolving` | the arguments of an evolving message | they round-trip in another order, and beside an unknown one |

pub mod backup;
pub mod bodies;
pub mod bulk;
pub mod envelope;
pub mod feed;
pub mod frames;
pub mod handshake;
pub mod membership;
pub mod mesh;
pub mod named;
pub mod node;
pub mod pid;
pub mod pipes;
pub mod resume;
pub mod services;
pub(crate) mod story;
pub mod tables;
pub mod wal;
