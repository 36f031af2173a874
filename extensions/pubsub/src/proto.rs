//! The decisions of topics and presence, without clocks or I/O. `docs/contributing/protocol/topics.md` explains them.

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
