//! Job queues and reminders.
//!
//! A reference such as `oban-bg/oban#603` names the GitHub issue of another system whose situation the test replays.

#[expect(dead_code, reason = "the tests of `starlings-jobs` use the rest")]
mod common;
mod failover;
mod queues;
mod reminders;
mod transactions;
