//! Sidekiq, on a Redis that syncs its append-only file before each reply. `benches/jobs/sidekiq.rb` takes the measurements.

use std::process::{Command, Stdio};

use super::{CALLERS, Figures, IDLE_JOBS, JOBS, SLOTS, free_port, output_of};
use crate::child::Result;
use crate::folder::Folder;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/jobs/sidekiq.rb");

pub fn is_installed() -> bool {
    ["sidekiq", "redis-server"]
        .iter()
        .all(|it| output_of(Command::new(it).arg("--version")).is_ok())
}

pub fn measure(folder: &Folder) -> Result<Figures> {
    let port = free_port()?;
    let mut redis = Command::new("redis-server")
        .args(["--bind", "127.0.0.1", "--port", &port, "--save", ""])
        .args(["--appendonly", "yes", "--appendfsync", "always"])
        .current_dir(folder.path())
        .stdout(Stdio::null())
        .spawn()?;
    let figures = measure_on(&port);
    redis.kill()?;
    redis.wait()?;
    figures
}

fn measure_on(port: &str) -> Result<Figures> {
    let run = |task: &str, count: u32, concurrency: u32| -> Result<f64> {
        let mut sidekiq = Command::new("sidekiq");
        sidekiq.args([
            "--require",
            SCRIPT,
            "--concurrency",
            &concurrency.to_string(),
        ]);
        sidekiq.env("REDIS_URL", format!("redis://127.0.0.1:{port}"));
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
