//! Voters in a `MemoryNetwork`, for the tests that need real threads, real files or two nodes of one name.

use std::path::Path;

use starlings::NodeBuilder;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;

use crate::common::{LIST, connect, until_all_voters_up};

/// The node `NAME@h`.
pub(crate) fn builder(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let builder = Node::builder(&format!("{name}@h")).cookie("tables").full_mesh(false);
    builder.listen(format!("memory:{name}")).pipe(network.pipe(name))
}

/// Starts the node `NAME@h`, and connects it to its peers.
pub(crate) async fn start(
    network: &MemoryNetwork,
    name: &str,
    config: TablesConfig,
    peers: &[&Node],
) -> Node {
    let node = builder(network, name).tables(config).start().await.unwrap();
    for peer in peers {
        connect(&node, peer).await;
    }
    node
}

/// Starts the voters of [`LIST`], and returns them in that order when all vote.
pub(crate) async fn three_voters(
    network: &MemoryNetwork,
    config: impl Fn(&str) -> TablesConfig,
) -> [Node; 3] {
    let a = start(network, "a", config("a"), &[]).await;
    let b = start(network, "b", config("b"), &[&a]).await;
    let c = start(network, "c", config("c"), &[&a, &b]).await;
    let nodes = [a, b, c];
    until_all_voters_up(&nodes).await;
    nodes
}

/// The configuration of a voter of [`LIST`] whose file is `folder/name`.
pub(crate) fn stored(folder: &Path, name: &str) -> TablesConfig {
    TablesConfig::voters(LIST).stored_in(folder.join(name))
}
