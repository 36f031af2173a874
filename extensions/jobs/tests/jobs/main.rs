//! Queues, pools, gateways and reminders on whole nodes, which run in virtual time unless a test needs threads or files.
//!
//! A reference such as `oban-bg/oban#603` names the GitHub issue of another system whose situation the test replays.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod bad_input;
mod charging;
mod coalescing;
mod common;
mod cron;
mod deadlines;
mod delivery;
mod drains;
mod failover;
mod formats;
mod gateway;
mod late_messages;
mod limits;
mod listing;
mod parameters;
mod pools;
mod prefetch;
mod queues;
mod reminders;
mod resources;
mod retries;
mod traces;
mod transactions;
mod visibility;
mod writing;
