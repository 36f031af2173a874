//! Job queues in a real server, which each test starts. `tests/processes/tests/databases` has the tests that involve other stores too.

#![cfg(all(unix, feature = "jobs"))]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod attempts;
mod backlog;
mod common;
mod contention;
mod election;
mod health;
mod listing;
mod reminders;
#[expect(dead_code, reason = "these tests need only a single PostgreSQL server")]
#[path = "../../../../tests/processes/tests/databases/servers.rs"]
mod servers;
mod tables;
