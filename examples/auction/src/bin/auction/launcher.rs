//! Runs each node as a process of its own, as a service manager would, so that you can kill one and watch it return.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use tokio::process::Command;
use tokio::sync::{oneshot, watch};

use crate::options::NODES;

const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Runs all nodes until `stop` completes or one of them reports an error, and then waits for them to shut down.
pub async fn run(stop: impl Future<Output = ()>) -> Result<()> {
    let stopping = watch::Sender::new(false);
    let nodes = join_all(NODES.map(async |name| {
        let outcome = keep_running(name, stopping.subscribe()).await;
        stopping.send_replace(true);
        outcome
    }));
    tokio::pin!(nodes);
    let outcomes = tokio::select! {
        outcomes = &mut nodes => outcomes,
        () = stop => {
            stopping.send_replace(true);
            nodes.await
        }
    };
    outcomes.into_iter().collect()
}

async fn keep_running(name: &str, mut stopping: watch::Receiver<bool>) -> Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(std::env::args_os().skip(1)).args(["--child", "--node", name]);
    loop {
        let mut child = command.stdin(Stdio::piped()).spawn().context("cannot start a node")?;
        let input = child.stdin.take();
        let status = tokio::select! {
            status = child.wait() => status?,
            _ = stopping.changed() => {
                drop(input);
                child.wait().await?;
                return Ok(());
            }
        };
        // A process that was killed by a signal has no code.
        ensure!(status.code().is_none_or(|code| code == 0), "node {name} has failed");
        tokio::select! {
            () = tokio::time::sleep(RESTART_DELAY) => println!("restarting node {name}"),
            _ = stopping.changed() => return Ok(()),
        }
    }
}

/// In a child, completes when its input is closed: the launcher is stopping, or has been killed.
pub async fn stopped() {
    let (sender, closed) = oneshot::channel();
    std::thread::spawn(|| sender.send(std::io::copy(&mut std::io::stdin(), &mut std::io::sink())));
    let _ = closed.await;
}
