//! Runs each node as a process of its own, as a service manager would, so that you can kill one and watch it return.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::{oneshot, watch};

use crate::options::{NODES, Options, POSTGRES_VARIABLE};

const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Runs all nodes until `stop` completes or the first start of one fails, and then waits for them to shut down.
pub async fn run(options: &Options, stop: impl Future<Output = ()>) -> Result<()> {
    let stopping = watch::Sender::new(false);
    let nodes = join_all(NODES.map(async |name| {
        let outcome = keep_running(options, name, stopping.subscribe()).await;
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

async fn keep_running(
    options: &Options,
    name: &str,
    mut stopping: watch::Receiver<bool>,
) -> Result<()> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--child", "--node", name, "--data"]).arg(&options.data);
    command.args(["--host", &options.host.to_string(), "--port", &options.port.to_string()]);
    command.envs(options.postgres.iter().map(|url| (POSTGRES_VARIABLE, url)));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut has_served = false;
    loop {
        let mut child = command.spawn().context("cannot start a node")?;
        let input = child.stdin.take();
        let mut output = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let running = async {
            // A node prints its addresses when it begins to serve.
            while let Some(line) = output.next_line().await? {
                println!("{line}");
                has_served = true;
            }
            child.wait().await
        };
        let status = tokio::select! {
            status = running => status?,
            _ = stopping.changed() => {
                drop(input);
                child.wait().await?;
                return Ok(());
            }
        };
        // A process that was killed by a signal has no code.
        ensure!(has_served || status.code().unwrap_or(0) == 0, "node {name} has failed to start");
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
