//! Opens a cache that a node's builder has declared, as a step in the start of the node's own services.

use starlings_replication::internal::services::step_child;
use starlings_runtime::{ChildSpec, ExitReason, Node};

use super::OpenCaches as _;

/// Returns a child that opens a cache, so that its later siblings start only once the cache is open.
#[must_use]
pub fn opening_child(name: &str) -> ChildSpec {
    let id = format!("open-cache/{name}");
    let name = name.to_owned();
    step_child(move |node| Box::pin(open(node, name.clone()))).id(id).temporary()
}

async fn open(node: Node, name: String) -> Result<(), ExitReason> {
    // No peer is admitted before the node's services have started.
    node.open_cache(&name).without_waiting().await?;
    // The child declines to start, so its supervisor leaves it out.
    Err(ExitReason::Normal)
}
