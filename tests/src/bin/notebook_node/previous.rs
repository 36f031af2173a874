//! The same node as `.ci/upgrade` builds it against release 0.1.6, which has no checkpoints and no versioned writes.

mod commands;
mod notebooks;
mod replica;

use starlings::prelude::*;
use starlings_tests::trio::Failure;

use crate::notebooks::{Entries, Notebook};

const HAS_CHECKPOINTS: bool = false;

async fn record(_entries: &Entries, _cx: &mut Cx<Notebook>) -> Result<(), Failure> {
    Ok(())
}

fn put_versioned(_cache: &Cache, _key: &str, _version: u64, _number: u64) -> Result<bool, Failure> {
    Ok(false)
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    commands::serve(Keyed::residents()).await
}
