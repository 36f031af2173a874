//! Connects the state machine in `proto` to its node: its effects, the backpressure on writes, and the operations on the Raft group.

pub(crate) mod effects;
pub(crate) mod fair_queue;
pub(crate) mod log_position;
pub(crate) mod reform;
mod set_voters;
pub(crate) mod shutdown;
pub(crate) mod successors;
pub(crate) mod voters;
pub(crate) mod write_window;
