//! Tables, locks, strong names and saved state, on real nodes.
//!
//! Tests of several nodes run in a simulated world, unless they need real threads, files or processes.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests are tests too; an answer of another form fails them"
)]

mod actor_transactions;
mod alone;
mod backups;
mod bad_input;
mod blocked;
mod bursts;
mod busy_rows;
mod clearing;
mod commands;
mod common;
mod files;
mod formats;
mod full_disk;
mod guests;
mod in_process;
mod indexes;
mod journal;
mod ledger;
mod lock_model;
mod locks;
mod members;
mod named_file;
mod persist;
mod prefixes;
mod processes;
mod restarts;
mod row_operations;
mod saved;
mod saved_states;
#[expect(dead_code, reason = "the other binary uses all of it")]
#[path = "../it/shell.rs"]
mod shell;
mod simulated;
mod slow_disks;
mod strong;
mod takeover;
mod three;
mod values;
mod voters;
mod watches;
mod working;
mod writer;

use starlings_tests::binary;
