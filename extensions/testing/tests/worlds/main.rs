//! Tests of `starlings-testing`, through its public API, and of the features that need a world for their faults.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod databases;
mod disks;
mod durable;
mod misuse;
mod networks;
mod paused_clock;
mod planted;
mod probe;
mod processes;
mod repeating;
mod residents;
mod runtime;
mod saved_state;
mod scale;
mod schemas;
mod schemas_file;
mod schemas_jobs;
mod schemas_messages;
mod schemas_stored;
mod shop;
mod supervision;
mod waking;
