//! Tests of `starlings-testing`, through its public API.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod databases;
mod disks;
mod misuse;
mod networks;
mod paused_clock;
mod planted;
mod probe;
mod processes;
mod repeating;
mod scale;
mod schemas;
mod schemas_checkpoints;
mod schemas_file;
mod schemas_jobs;
mod schemas_messages;
mod schemas_stored;
mod shop;
