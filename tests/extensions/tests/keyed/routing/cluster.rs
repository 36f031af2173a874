//! The nodes of these tests, and the clients that put load on them.

use std::cell::Cell;
use std::rc::Rc;

use starlings::keyed::{HostStats, Kind, RebalanceStatus};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::{mesh, spawn_all};
use starlings_fixtures::{DEADLINE, ms, secs, supervise};
use starlings_testing::World;
use tokio::task::JoinHandle;

use super::worker::{Setup, Worker};

pub(super) const KIND: &str = "workers";
pub(super) const SHARDS: u16 = 8;

/// Starts connected nodes that drain for up to 30 s when they shut down.
pub(super) async fn start<const N: usize>(world: &World, names: [&str; N]) -> [Node; N] {
    mesh(world, names, |builder| builder.drain_within(secs(30))).await
}

/// Starts connected nodes that stay connected to a node that is paused for minutes, as they do to a real node whose
/// threads are blocked.
pub(super) async fn start_patient<const N: usize>(world: &World, names: [&str; N]) -> [Node; N] {
    mesh(world, names, |builder| builder.heartbeat(secs(10), 30)).await
}

/// Starts connected nodes with stored tables, in which `a`, `b` and `c` vote, and waits until the tables are ready.
pub(super) async fn start_voters<const N: usize>(world: &World, names: [&str; N]) -> [Node; N] {
    let nodes = mesh(world, names, |builder| {
        builder.tables(TablesConfig::voters(["a@test", "b@test", "c@test"]).stored_in("tables"))
    })
    .await;
    for node in &nodes {
        node.tables().ready().await.unwrap();
    }
    nodes
}

/// Declares the workers on one more node, and waits until all nodes know it. The first host takes all shards, and keeps
/// them until [`rebalance`], or for 10 s after the next host has joined.
pub(super) async fn host(world: &World, node: &Node, keyed: Keyed<Worker>) {
    supervise(node, keyed.into_child(KIND)).await;
    let knows = |other: &Node| {
        let kinds = other.kinds();
        kinds
            .iter()
            .any(|it| it.nodes.contains_key(node.name()) && it.free == 0 && it.moves.is_empty())
    };
    until(DEADLINE, async || world.nodes().iter().all(knows)).await.unwrap();
}

/// Calls [`host`] for each of these nodes, one after another.
pub(super) async fn host_all(world: &World, nodes: &[&Node], keyed: Keyed<Worker>) {
    for node in nodes {
        host(world, node, keyed.clone()).await;
    }
}

/// Starts a singleton on the first of these nodes, with standbys on the others.
pub(super) async fn host_singleton(world: &World, nodes: &[&Node], setup: &Setup, name: &str) {
    for node in nodes {
        supervise(node, setup.singleton(name)).await;
        let knows = |other: &Node| other.names().whereis(name).is_some();
        until(DEADLINE, async || world.nodes().iter().all(knows)).await.unwrap();
    }
    // There is no way to observe when the other nodes have learned of a standby.
    tokio::time::sleep(ms(500)).await;
}

/// Rebalances at once, and waits until this node sees that each host has its share.
pub(super) async fn rebalance(node: &Node) {
    assert!(node.spread(KIND).await.iter().all(|(_, answer)| answer.is_ok()));
    until(DEADLINE, async || *node.kinds()[0].rebalance_status() == RebalanceStatus::Even)
        .await
        .unwrap();
}

pub(super) fn workers(node: &Node) -> Kind<Worker> {
    node.keyed(KIND)
}

/// The keys `0`, `1` and so on.
pub(super) fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| number.to_string())
}

/// How many of the first `count` [`keys`] have their actor on this node.
pub(super) async fn keys_on(node: &Node, count: usize) -> usize {
    let mut found = 0;
    for key in keys(count) {
        found += usize::from(workers(node).get(key).home().await.unwrap() == *node.name());
    }
    found
}

pub(super) async fn stats(host: &Node) -> HostStats {
    let mut all = host.kind_stats(KIND).await.into_iter();
    all.find(|(node, _)| node == host.name()).unwrap().1.unwrap()
}

/// Makes the calls concurrently, and returns their outputs in order.
pub(super) async fn join_all<F: IntoFuture + 'static>(
    world: &World,
    calls: impl IntoIterator<Item = F>,
) -> Vec<F::Output> {
    spawn_all(world, calls.into_iter().map(F::into_future)).await
}

/// Clients that each repeat a request until the load is stopped.
#[derive(Default)]
pub(super) struct Load {
    is_stopped: Rc<Cell<bool>>,
    clients: Vec<JoinHandle<u64>>,
}

impl Load {
    /// Adds a client. Its requests are numbered from 0.
    pub(super) fn add(&mut self, world: &World, request: impl AsyncFn(u64) + 'static) {
        let is_stopped = Rc::clone(&self.is_stopped);
        self.clients.push(world.spawn(async move {
            let mut count = 0;
            while !is_stopped.get() {
                request(count).await;
                count += 1;
            }
            count
        }));
    }

    /// Returns how many requests each client has made.
    pub(super) async fn stop(self) -> Vec<u64> {
        self.is_stopped.set(true);
        let mut counts = Vec::new();
        for client in self.clients {
            counts.push(client.await.unwrap());
        }
        counts
    }
}
