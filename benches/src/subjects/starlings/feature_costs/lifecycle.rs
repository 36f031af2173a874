//! The start and the shutdown of a node that has a peer.

use std::time::{Duration, Instant};

use starlings::prelude::*;

use super::{CLIENT, Peer, Variant, pair, workers};
use crate::child::{Result, check};
use crate::subjects::starlings::PATIENCE;
use crate::subjects::starlings::registry::{GROUP, Observer, ObserverMethods as _};
use crate::subjects::starlings::remote::{SERVER, builder};

/// The peer has `count` actors, each with a cluster name and in a group.
pub async fn start_until_joined(variant: Variant, count: u64) -> Result<Duration> {
    let (founder, peer) = pair().await?;
    let observer = founder.on(&peer.name).spawn::<Observer>(()).await?;
    observer.hold(count).timeout(PATIENCE).await?;
    founder.shutdown().await;

    let seed = format!("hosts:{}", peer.server.address());
    let joiner = builder("joiner@localhost").discover(seed);
    let joiner = match variant {
        Variant::Feature => joiner,
        Variant::Baseline => joiner.starting(),
    };
    let start = Instant::now();
    let node = joiner.start().await?;
    let time = start.elapsed();

    if variant == Variant::Feature {
        let members = node.groups().snapshot(GROUP).len();
        check("the peers", node.nodes().len(), 1)?;
        check("the members", members as u64, count)?;
        check("the names", node.names().list().len() as u64, count)?;
    }
    Ok(time)
}

/// The actors are idle, so the drain only has to find that out.
pub async fn shutdown_with_drain(variant: Variant, count: u64) -> Result<Duration> {
    let node = match variant {
        Variant::Feature => builder(CLIENT),
        Variant::Baseline => builder(CLIENT).drain_within(Duration::ZERO),
    };
    let node = node.start().await?;
    let _peer = Peer::of(&node, SERVER).await?;
    let _workers = workers(&node, count).await?;

    let start = Instant::now();
    node.shutdown().await;
    Ok(start.elapsed())
}
