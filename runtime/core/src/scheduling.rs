//! Where actors run, and how they share tokio's threads.

pub(crate) mod coop_budget;
pub(crate) mod requeue;
pub(crate) mod task_or_thread;
pub(crate) mod time_slice;
