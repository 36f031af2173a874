//! Supervision under faults: of single children, of nodes and of the network.

mod lifetimes;
mod part;
mod pending;
mod random_trees;
mod singletons;

use std::error::Error;
use std::time::Duration;

use part::Part;
use starlings::{Node, NodeBuilder};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Starts a node that runs no children for other nodes.
async fn boss(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.start().await?)
}

async fn host(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.spawnable::<Part>().start().await?)
}
