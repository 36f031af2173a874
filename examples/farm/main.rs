//! The coordinator of a render farm. It supervises the frames on the hosts, and continues when a host is lost.
//! Usage: `farm NAME=ADDRESS...`, with an argument for each `farm_host`.

mod actors;

use std::time::Duration;

use actors::{COOKIE, Film};
use anyhow::Context as _;
use starlings::prelude::*;

const FRAMES: u32 = 120;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let node = Node::builder("coordinator@localhost").cookie(COOKIE).start().await?;
    for host in std::env::args().skip(1) {
        let (name, address) = host.split_once('=').context("usage: farm NAME=ADDRESS...")?;
        node.connect_to(name).at(address).await?;
    }

    let film = node.spawn::<Film>(FRAMES).timeout(Duration::from_secs(60)).await?;
    let reason = node.monitor(&film).await.reason;
    anyhow::ensure!(reason == ExitReason::Normal, "the film is not complete: {reason}");
    Ok(())
}
