//! The decisions of topics and presence, without clocks or I/O. `docs/contributing/protocol/topics.md` explains them.
//!
//! Topics are built on facts, and not on process groups. A process group replicates every membership, decodes a cast for
//! each member, and does not tell a full member what it missed. A topic is one fact for each node, so a subscriber costs
//! other nodes nothing. Presence is a separate service, so that a node that only publishes does not hold all entries.

pub(crate) mod backlog;
pub(crate) mod gap;
pub(crate) mod known;
pub(crate) mod link;
pub(crate) mod name;
pub(crate) mod presence;
pub(crate) mod queue;
pub(crate) mod ring;
pub(crate) mod topics;
pub(crate) mod wire;
