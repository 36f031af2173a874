//! Nodes with tables on a [`MemoryNetwork`].

use std::path::Path;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;

use super::builder;
use crate::reconnect;
use crate::voters::{LIST, until_all_voters_up};

/// Starts the node `NAME@h` with tables, and connects it to its peers.
pub async fn start_tables(
    network: &MemoryNetwork,
    name: &str,
    config: TablesConfig,
    peers: &[&Node],
) -> Node {
    let node = builder(network, name).full_mesh(false).tables(config).start().await.unwrap();
    for peer in peers {
        reconnect(&node, peer).await;
    }
    node
}

/// Starts the voters of [`LIST`], and returns them in that order when all vote.
pub async fn three_voters(
    network: &MemoryNetwork,
    config: impl Fn(&str) -> TablesConfig,
) -> [Node; 3] {
    let a = start_tables(network, "a", config("a"), &[]).await;
    let b = start_tables(network, "b", config("b"), &[&a]).await;
    let c = start_tables(network, "c", config("c"), &[&a, &b]).await;
    let nodes = [a, b, c];
    until_all_voters_up(&nodes).await;
    nodes
}

/// The configuration of a voter of [`LIST`] whose file is `folder/name`.
pub fn stored(folder: &Path, name: &str) -> TablesConfig {
    TablesConfig::voters(LIST).stored_in(folder.join(name))
}
