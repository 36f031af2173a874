//! One of three nodes that the tests in `tests/databases/upgrade` upgrade. It records checkpoints, and writes with versions.

mod commands;
mod notebooks;
mod replica;

use starlings_processes::trio::Failure;

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    commands::serve().await
}
