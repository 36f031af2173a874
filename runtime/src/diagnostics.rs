//! What a node records for its operators: events, problems, counts, timings, traces and deadlocks.

pub(crate) mod counters;
pub(crate) mod dead_letters;
pub(crate) mod deadlocks;
pub(crate) mod exits;
pub(crate) mod handler_runs;
pub(crate) mod journal;
pub(crate) mod log_limit;
mod lost_state;
pub(crate) mod problems;
pub(crate) mod timings;
pub(crate) mod trace;
pub(crate) mod unhandled;
