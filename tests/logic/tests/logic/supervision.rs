//! Supervision under faults: of single children, of nodes and of the network.

mod control;
mod finishing;
mod lifetimes;
mod part;
mod passivation;
mod pending;
mod random_trees;
mod replaced;
mod reports;
mod singletons;
mod units;

use part::Part;
use starlings::{Node, NodeBuilder};
use starlings_fixtures::Fallible;

/// Starts a node that runs no children for other nodes.
async fn boss(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.start().await?)
}

async fn host(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.spawnable::<Part>().start().await?)
}
