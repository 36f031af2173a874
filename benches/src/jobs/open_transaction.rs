//! The command `jobs-with-open-transaction`: how the queues in PostgreSQL slow down while no finished job can be vacuumed.
//!
//! Each search for due jobs then passes the index entries of all finished ones.

use super::{JOBS, SLOTS, graphile};
use crate::child::Result;
use crate::folder::Folder;
use crate::servers::PostgresServer;
use crate::subjects::queues;

/// How often [`JOBS`] jobs are added and drained. Together they are what ten minutes bring at 400 jobs a second.
const BATCHES: usize = 6;

pub fn run() -> Result<()> {
    println!(
        "jobs per second with {} slots, for each batch of {JOBS}",
        SLOTS[0]
    );
    measure("Starlings", |server| queues::drain_batches(server, BATCHES))?;
    if !graphile::is_installed() {
        eprintln!("Graphile Worker is not installed, and is left out");
        return Ok(());
    }
    measure("Graphile Worker", |server| {
        (0..BATCHES)
            .map(|_| graphile::drain(server, SLOTS[0]))
            .collect()
    })
}

fn measure(name: &str, drain: impl FnOnce(&PostgresServer) -> Result<Vec<f64>>) -> Result<()> {
    let folder = Folder::create()?;
    let server = PostgresServer::start(folder.path())?;
    let mut session = server.open_transaction()?;
    let rates = drain(&server);
    // Stopping the server also ends the session.
    drop(server);
    session.wait()?;
    println!("{name:16} {:.0?}", rates?);
    Ok(())
}
