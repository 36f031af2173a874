//! Graphile Worker, a queue in PostgreSQL for Node.js. `benches/jobs/graphile.mjs` takes the measurements.

use std::path::Path;
use std::process::Command;

use super::{CALLERS, Figures, IDLE_JOBS, JOBS, SLOTS};
use crate::child::Result;
use crate::folder::Folder;
use crate::servers::{PostgresServer, has_postgres, output_of};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/jobs");

pub fn is_installed() -> bool {
    has_postgres()
        && Path::new(SCRIPTS)
            .join("node_modules/graphile-worker")
            .exists()
}

pub fn measure(folder: &Folder) -> Result<Figures> {
    let server = PostgresServer::start(folder.path())?;
    Ok(Figures {
        added_per_s: run(&server, "add", JOBS / 4, CALLERS)?,
        drained_per_s: [drain(&server, SLOTS[0])?, drain(&server, SLOTS[1])?],
        idle_ms: Some(run(&server, "idle", IDLE_JOBS, SLOTS[0])?),
    })
}

pub fn drain(server: &PostgresServer, slots: u32) -> Result<f64> {
    run(server, "drain", JOBS, slots)
}

fn run(server: &PostgresServer, task: &str, count: u32, concurrency: u32) -> Result<f64> {
    let arguments = [
        "graphile.mjs",
        &server.url(),
        task,
        &count.to_string(),
        &concurrency.to_string(),
    ];
    let output = output_of(Command::new("node").args(arguments).current_dir(SCRIPTS))?;
    Ok(output.trim().parse()?)
}
