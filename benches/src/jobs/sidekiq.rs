//! Sidekiq, on a Redis that syncs its append-only file before each reply. `benches/jobs/sidekiq.rb` takes the measurements.

use std::process::Command;

use super::{CALLERS, Figures, IDLE_JOBS, JOBS, SLOTS};
use crate::child::Result;
use crate::folder::Folder;
use crate::servers::{RedisServer, has_program, output_of};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/jobs/sidekiq.rb");

pub fn is_installed() -> bool {
    has_program("sidekiq") && has_program("redis-server")
}

pub fn measure(folder: &Folder) -> Result<Figures> {
    let redis = RedisServer::start(folder.path())?;
    let run = |task: &str, count: u32, concurrency: u32| -> Result<f64> {
        let mut sidekiq = Command::new("sidekiq");
        sidekiq.args([
            "--require",
            SCRIPT,
            "--concurrency",
            &concurrency.to_string(),
        ]);
        sidekiq.env("REDIS_URL", redis.url());
        let output = output_of(sidekiq.env("TASK", task).env("COUNT", count.to_string()))?;
        Ok(output
            .lines()
            .last()
            .ok_or("Sidekiq has printed nothing")?
            .parse()?)
    };
    Ok(Figures {
        added_per_s: run("add", JOBS, CALLERS)?,
        drained_per_s: [run("drain", JOBS, SLOTS[0])?, run("drain", JOBS, SLOTS[1])?],
        idle_ms: Some(run("idle", IDLE_JOBS, SLOTS[0])?),
    })
}
