//! One of three nodes that the tests in `tests/databases/upgrade` upgrade. It records checkpoints, and writes with versions.

mod commands;
mod notebooks;
mod replica;

use starlings::prelude::*;
use starlings_tests::trio::Failure;

use crate::notebooks::{Entries, Notebook};

const HAS_CHECKPOINTS: bool = true;

async fn record(entries: &Entries, cx: &mut Cx<Notebook>) -> Result<(), Failure> {
    Ok(cx.checkpoint(entries)?.confirmed().await?)
}

/// Returns whether the number was written.
fn put_versioned(cache: &Cache, key: &str, version: u64, number: u64) -> Result<bool, Failure> {
    Ok(cache.put_versioned(key, version, &number)?)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    commands::serve(Keyed::residents().checkpoints::<Entries>()).await
}
