//! Runs three nodes as processes, and restarts them as a platform would, so that you can kill one and watch it return.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use crate::{local, protocol::new_id};

const RESTART_DELAY: Duration = Duration::from_secs(3);

/// Runs until a signal arrives or the first start of a node fails. It then kills the nodes, since they have nothing to save.
pub async fn run(port: u16) -> Result<()> {
    ensure!((1..=u16::MAX - 8).contains(&port), "the port must be the first of nine free ones");
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_shutdown()?;

    let cookie = new_id();
    println!("for a shell, run: STARLINGS_COOKIE={cookie} starlings attach 127.0.0.1:{}", port + 6);

    let nodes = [0, 1, 2].map(|index| keep_running(index, port, &cookie));
    tokio::select! {
        outcome = futures_util::future::try_join_all(nodes) => outcome.map(drop),
        outcome = tokio::signal::ctrl_c() => Ok(outcome?),
        _ = terminate.recv() => Ok(()),
    }
}

async fn keep_running(index: u16, port: u16, cookie: &str) -> Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    local::configure(command.as_std_mut(), index, port, cookie);
    let levels = std::env::var("RUST_LOG").unwrap_or_else(|_| "starlings_runner=info".to_owned());
    command.arg("node").env("RUST_LOG", levels).stdout(Stdio::piped()).kill_on_drop(true);

    let mut has_served = false;
    loop {
        let mut child = command.spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("no output")?).lines();
        // A node prints its address when it begins to serve.
        while let Some(line) = output.next_line().await? {
            println!("{line}");
            has_served = true;
        }

        // On Unix, a process that a signal has killed has no code. On Windows, it has one, like a process that has failed.
        let has_failed = child.wait().await?.code().is_some_and(|code| code != 0);
        ensure!(has_served || !has_failed, "node {index} has failed to start");
        tokio::time::sleep(RESTART_DELAY).await;
    }
}
