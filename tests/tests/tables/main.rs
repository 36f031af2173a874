//! Tables, locks, strong names and saved state, on real nodes.
//!
//! Nodes without files run under a paused clock, so that leases pass at once. Those with files wait side by side.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests are tests too; an answer of another form fails them"
)]

mod alone;
mod bad_input;
#[path = "../it/binary.rs"]
mod binary;
mod blocked;
mod bursts;
mod commands;
mod files;
mod formats;
mod group;
mod indexes;
mod ledger;
mod locks;
mod members;
mod named_file;
mod prefixes;
mod processes;
mod restarts;
mod saved;
#[expect(dead_code, reason = "the other binary uses all of it")]
#[path = "../it/shell.rs"]
mod shell;
mod strong;
mod takeover;
mod three;
mod values;
mod watches;
mod writer;
