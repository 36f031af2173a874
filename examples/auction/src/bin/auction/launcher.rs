//! Runs each node as a process of its own, as a service manager would, so that you can kill one and watch it return.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use auction::local::{LocalCluster, NODES};
use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::{oneshot, watch};

const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Runs all nodes until a signal arrives or the first start of one fails, and then waits for them to shut down.
pub async fn run(cluster: &LocalCluster) -> Result<()> {
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_shutdown()?;
    let stopping = watch::Sender::new(false);
    let nodes = join_all([0, 1, 2].map(async |index| {
        let outcome = keep_running(cluster, index, stopping.subscribe()).await;
        stopping.send_replace(true);
        outcome
    }));
    tokio::pin!(nodes);
    tokio::select! {
        outcomes = &mut nodes => return outcomes.into_iter().collect(),
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
    stopping.send_replace(true);
    nodes.await.into_iter().collect()
}

async fn keep_running(
    cluster: &LocalCluster,
    index: usize,
    mut stopping: watch::Receiver<bool>,
) -> Result<()> {
    let (name, token) = (NODES[index], format!("{:032x}", rand::random::<u128>()));
    let observer = format!("http://{}/#token={token}", cluster.observer(index));
    let mut command = Command::new(std::env::current_exe()?);
    let configured = cluster.configure(command.as_std_mut(), index);
    configured.with_context(|| format!("cannot use {}", cluster.data.display()))?;
    command.env("RUST_LOG", std::env::var_os("RUST_LOG").unwrap_or_else(|| "warn".into()));
    command.env("STARLINGS_OBSERVER_TOKEN", token).args(["--node", "--child"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut has_served = false;
    loop {
        let mut child = command.spawn().context("cannot start a node")?;
        let input = child.stdin.take();
        let mut output = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let (pid, mut is_serving) = (child.id().unwrap_or_default(), false);
        let running = async {
            // A node prints its address when it begins to serve.
            while let Some(line) = output.next_line().await? {
                println!("node {name}, process {pid}: {line}  observer: {observer}");
                (has_served, is_serving) = (true, true);
            }
            child.wait().await
        };
        let status = tokio::select! {
            status = running => status?,
            _ = stopping.changed() => {
                drop(input);
                // A node that is still waiting for its peers does not read its input, and has no work to finish.
                if !is_serving {
                    child.start_kill()?;
                }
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
