//! The three processes of the shop, and their restarts.

use std::env::current_exe;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use starlings::keyed::RebalanceStatus;
use starlings::prelude::*;
use starlings::{KindInfo, until};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::Instant;

use crate::Outcome;
use crate::customers::all_carts;

const DEADLINE: Duration = Duration::from_secs(60);

/// The processes, oldest first, each with the name and address of its node.
pub(crate) struct Shop {
    client: Node,
    nodes: Vec<(Child, [String; 2])>,
}

impl Shop {
    pub(crate) async fn open(client: &Node, program: &Path) -> Outcome<Self> {
        let mut shop = Self { client: client.clone(), nodes: Vec::new() };
        for name in ["a@localhost", "b@localhost", "c@localhost"] {
            shop.start(program, name.to_owned()).await?;
        }
        shop.rebalance(true).await?;
        Ok(shop)
    }

    /// Shuts the oldest node down gracefully, and starts it again.
    pub(crate) async fn restart(&mut self) -> Outcome {
        let (mut process, [name, _]) = self.nodes.remove(0);
        // `wait` closes the process's stdin, which makes it shut down.
        if !process.wait().await?.success() {
            return Err(format!("{name} has failed").into());
        }
        self.start(&current_exe()?, name).await
    }

    /// Kills the oldest node, and starts it again. Returns how long it took until all carts replied.
    pub(crate) async fn kill(&mut self) -> Outcome<Duration> {
        let (mut process, [name, _]) = self.nodes.remove(0);
        let killed_at = Instant::now();
        process.kill().await?;
        until(DEADLINE, async || all_carts(&self.client).await.is_ok()).await?;
        let gap = killed_at.elapsed();
        self.start(&current_exe()?, name).await?;
        self.rebalance(true).await?;
        Ok(gap)
    }

    /// Waits until the shards are balanced, and returns how many each node has. Unless `at_once` is set, rebalancing
    /// starts after 10 s.
    pub(crate) async fn rebalance(&self, at_once: bool) -> Outcome<Vec<usize>> {
        if at_once {
            self.client.spread("carts").await;
        }
        until(DEADLINE, async || {
            self.kind().is_some_and(|it| *it.rebalance_status() == RebalanceStatus::Even)
        })
        .await?;
        Ok(self.kind().into_iter().flat_map(|kind| kind.nodes.into_values()).collect())
    }

    async fn start(&mut self, program: &Path, name: String) -> Outcome {
        let len = self.nodes.len();
        until(DEADLINE, async || self.client.nodes().len() == len).await?;
        let mut command = Command::new(program);
        command.args(["node", &name, self.client.name().as_str()]).args(self.client.address());
        command.args(self.nodes.iter().flat_map(|(_, peer)| peer));
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        let address = lines.next_line().await?.ok_or("a node did not start")?;
        self.nodes.push((process, [name, address]));
        let is_known = |kind: KindInfo| {
            kind.nodes.len() > len && *kind.rebalance_status() != RebalanceStatus::Parted
        };
        Ok(until(DEADLINE, async || self.kind().is_some_and(is_known)).await?)
    }

    fn kind(&self) -> Option<KindInfo> {
        self.client.kinds().pop()
    }
}
