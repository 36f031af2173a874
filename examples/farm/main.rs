//! The coordinator of a render farm. It supervises workers on the hosts, and goes on when a host is lost.
//! Usage: `farm NAME=ADDRESS...`, with an argument for each `farm_host`.

mod worker;

use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use starlings::prelude::*;
use starlings::supervision::Backoff;
use worker::{COOKIE, Worker};

/// Prints a range of frames, and removes from it those that are done.
async fn print(worker: &Ref<Worker>, scene: &mut Range<u32>) -> anyhow::Result<()> {
    let mut frames = worker.render(scene.clone()).await?;
    while let Some(frame) = frames.next().await {
        println!("{}", frame?);
        scene.start += 1;
    }
    Ok(())
}

/// If the worker's host is lost, the `Ref` leads to the worker that replaces it.
async fn render(worker: Ref<Worker>, mut scene: Range<u32>) {
    while let Err(error) = print(&worker, &mut scene).await {
        println!("frame {} is rendered again: {error}", scene.start);
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let node = Node::builder("coordinator@localhost").cookie(COOKIE).start().await?;
    for host in std::env::args().skip(1) {
        let (name, address) = host.split_once('=').context("usage: farm NAME=ADDRESS...")?;
        node.connect_to(name).at(address).await?;
    }
    let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
    let (mut farm, mut scenes) = (Supervisor::one_for_one(), tokio::task::JoinSet::new());
    for scene in 0..4 {
        let child = spec_on::<Worker>(Placement::Spread, ()).id(format!("worker {scene}"));
        let (child, worker) = child.backoff(backoff).with_ref(&node);
        farm = farm.child(child);
        scenes.spawn(render(worker, 30 * scene..30 * (scene + 1)));
    }
    farm.start(&node).await?;
    scenes.join_all().await;
    Ok(())
}
