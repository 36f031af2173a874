//! Voters in a simulated world.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_testing::World;
pub(crate) use starlings_tests::simulate;

use crate::common::{DEADLINE, LIST, connect, leader_first, until_all_voters_up};

/// Configures a node that has this list of voters and a file.
pub(crate) fn on_disk(list: &[&str]) -> TablesConfig {
    TablesConfig::voters(list).stored_in("tables")
}

/// Starts the node `NAME@h`, and waits until it is connected to the running nodes.
pub(crate) async fn start(world: &World, name: &str, config: impl Into<TablesConfig>) -> Node {
    let (name, config) = (format!("{name}@h"), config.into());
    let started = world.start([&name], async move |it| it.tables(config.clone()).start().await);
    let [node] = started.await.unwrap();
    connect_all(world).await;
    node
}

/// Starts the voters of [`LIST`] without files. Returns them when all vote, with the leader first.
pub(crate) async fn three_voters(world: &World) -> [Node; 3] {
    three_voters_with(world, LIST.into()).await
}

/// Like [`three_voters`], with the same configuration on each node.
pub(crate) async fn three_voters_with(world: &World, config: TablesConfig) -> [Node; 3] {
    world.start(LIST, async move |it| it.tables(config.clone()).start().await).await.unwrap();
    by_role(world).await
}

/// Waits until the three running nodes vote, and returns them with the leader first.
pub(crate) async fn by_role(world: &World) -> [Node; 3] {
    until_all_voters_up(&world.nodes()).await;
    leader_first(world.nodes())
}

/// Holds back all traffic to and from a node. No node notices this for 5 s.
pub(crate) fn silence(world: &World, node: &Node) {
    others(world, node).for_each(|other| world.partition(&[node], &[&other]));
}

/// Partitions a node from the others and breaks its connections, so that both sides notice at once.
pub(crate) async fn cut_off(world: &World, node: &Node) {
    silence(world, node);
    others(world, node).for_each(|other| world.reset(node, &other));
    let is_alone =
        async || others(world, node).all(|it| node.connected_instance(it.name()).is_none());
    until(DEADLINE, is_alone).await.unwrap();
}

/// Ends all faults of the network, and reconnects the nodes without waiting for their next attempt.
pub(crate) async fn heal(world: &World) {
    world.heal();
    connect_all(world).await;
}

/// Makes every message take the same time until the next `heal`, so that a test can act between two of them.
pub(crate) fn fix_delay(world: &World, delay: Duration) {
    for node in world.nodes() {
        others(world, &node).for_each(|other| world.delay(&node, &other, delay..=delay));
    }
}

/// Spawns the futures as tasks of the world at once, and returns a future of their outputs.
pub(crate) fn spawn_all<F: Future + 'static, I: IntoIterator<Item = F>>(
    world: &World,
    futures: I,
) -> impl Future<Output = Vec<F::Output>> + use<F, I> {
    let tasks: Vec<_> = futures.into_iter().map(|it| world.spawn(it)).collect();
    async move {
        let mut outputs = Vec::new();
        for task in tasks {
            outputs.push(task.await.unwrap());
        }
        outputs
    }
}

async fn connect_all(world: &World) {
    for node in world.nodes() {
        for other in others(world, &node) {
            connect(&node, &other).await;
        }
    }
}

fn others(world: &World, node: &Node) -> impl Iterator<Item = Node> {
    world.nodes().into_iter().filter(move |other| other.name() != node.name())
}
