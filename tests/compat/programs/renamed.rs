//! The names that replaced deprecated ones in 0.1.3.

#![deny(deprecated)]

use std::error::Error;
use std::time::Duration;

use starlings::discovery::{
    BoxFuture, DiscoveredNode, DiscoveryError, DiscoveryStrategy, LocalNode,
};
use starlings::groups::Pick;
use starlings::inspection::Escaped;
use starlings::keyed::{KindInfo, RebalanceStatus};
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings::tables::{HaltReason, NoQuorumCause, PendingWrite};
use starlings::until;

const MINUTE: Duration = Duration::from_secs(60);

const _: fn(NoQuorumCause) -> TableError = TableError::NoQuorum;
const _: fn(HaltReason) -> TableError = TableError::Halted;
const _: fn(PendingWrite) -> TableError = TableError::Unknown;
const _: fn(NodeBuilder, Nobody) -> NodeBuilder = NodeBuilder::discover_by;

#[derive(Debug)]
struct Nobody;

impl DiscoveryStrategy for Nobody {
    fn url(&self) -> String {
        "nobody:".to_owned()
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// Counts its own restarts.
struct Worker(u32);

#[actor(name = "shop.worker")]
impl Worker {
    fn init(cx: &mut Cx<Self>) -> Self {
        let restarts: u32 = cx.take_local_restart_state().unwrap_or(0);
        cx.set_local_restart_state(restarts + 1);
        Self(restarts)
    }

    #[call]
    fn restarts(&self) -> u32 {
        self.0
    }
}

async fn actors(node: &Node) -> Result<(), Box<dyn Error>> {
    let worker = spec::<Worker>(()).group("workers").keep_local_restart_state();
    let keyed = Keyed::<Worker>::by(|_key| ()).shards(8).into_child("keyed");
    Supervisor::one_for_one().child(worker).child(keyed).start(node).await?;

    let pick = || node.groups().pick_as::<Worker>("workers", Pick::RoundRobin);
    assert_eq!(node.groups().snapshot("workers").len(), 1);
    let first = pick().ok_or("no worker")?;
    node.kill(&first);
    until(MINUTE, async || pick().is_some_and(|next| next != first)).await?;
    assert_eq!(pick().ok_or("no worker")?.restarts().await?, 1);

    let has_all_shards = |kind: &KindInfo| {
        *kind.rebalance_status() == RebalanceStatus::Even && kind.nodes.get(node.name()) == Some(&8)
    };
    until(MINUTE, async || node.kinds().iter().any(has_all_shards)).await?;
    Ok(())
}

async fn caches(node: &Node) -> Result<(), Box<dyn Error>> {
    let cache = node.open_cache("cache").await?;
    assert_eq!(cache.increment("visits", 2)?, 2);
    assert_eq!(cache.increment_with_ttl("visits", -1, MINUTE)?, 1);
    assert!(cache.put_if_absent_with_ttl("tea", &7_u32, MINUTE)?);
    assert_eq!(
        cache.get_or_load_with_ttl("tea", MINUTE, async { Ok::<u32, String>(8) }).await.ok(),
        Some(7)
    );
    assert!(cache.set::<u32>("set").insert_with_ttl(&1, MINUTE)?);
    cache.map::<u32>("map").put_with_ttl("field", &1, MINUTE)?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = NodeBuilder::new("shop@localhost").start().await?;
    actors(&node).await?;
    caches(&node).await?;
    node.tables().all_voters_ready().await?;
    assert_eq!(Escaped("a\nb").to_string(), r"a\nb");
    node.shutdown().await;
    Ok(())
}
