//! Tests of `starlings-testing`, through its public API.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod disks;
mod misuse;
mod networks;
mod paused_clock;
mod planted;
mod processes;
mod repeating;
mod shop;
