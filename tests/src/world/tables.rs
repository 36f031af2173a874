//! Nodes with tables in a simulated [`World`].

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_testing::World;

use super::{connect_all, start_at_once};
use crate::voters::{LIST, leader_first, until_all_voters_up};

/// Configures a node that has this list of voters and a file.
pub fn on_disk(list: &[&str]) -> TablesConfig {
    TablesConfig::voters(list).stored_in("tables")
}

/// A configuration of tables, or a list of voters for a node without a file.
pub trait TestTables {
    /// Returns the configuration.
    fn into_config(self) -> TablesConfig;
}

impl TestTables for TablesConfig {
    fn into_config(self) -> TablesConfig {
        self
    }
}

impl<const N: usize> TestTables for [&str; N] {
    fn into_config(self) -> TablesConfig {
        TablesConfig::voters(self).in_memory()
    }
}

/// Starts the node `NAME@h` with tables, and waits until it is connected to the running nodes.
pub async fn start_tables(world: &World, name: &str, config: impl TestTables) -> Node {
    let (name, config) = (format!("{name}@h"), config.into_config());
    let startup =
        async move |builder: NodeBuilder| start_at_once(builder.tables(config.clone())).await;
    let [node] = world.start([&name], startup).await.unwrap();
    connect_all(world).await;
    node
}

/// Starts the voters of [`LIST`] without files. Returns them when all vote, with the leader first.
pub async fn three_voters(world: &World) -> [Node; 3] {
    three_voters_with(world, LIST.into_config()).await
}

/// Like [`three_voters`], with the same configuration on each node.
pub async fn three_voters_with(world: &World, config: TablesConfig) -> [Node; 3] {
    world
        .start(LIST, async move |builder| start_at_once(builder.tables(config.clone())).await)
        .await
        .unwrap();
    by_role(world).await
}

/// Waits until the three running nodes vote, and returns them with the leader first.
pub async fn by_role(world: &World) -> [Node; 3] {
    until_all_voters_up(&world.nodes()).await;
    leader_first(world.nodes())
}
