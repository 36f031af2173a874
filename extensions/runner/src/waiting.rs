//! The wait before the tree starts. It has no time limit, because the platform decides when to give up, but it logs its cause.

use std::time::Duration;

use starlings_core::prelude::*;
use tokio::time::sleep;

use crate::{Fallible, node_calls};

/// How often a condition is checked. It delays the start by at most this much.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After how many checks the cause is logged, each time. A healthy start takes fewer.
const CHECKS_PER_LOG: u64 = 30;

/// Waits until the node works, has the names of its peers, and can read the tables that it has.
pub(crate) async fn until_usable(node: &Node, needs_replica: bool) -> Fallible {
    for count in 1.. {
        let Some(reason) = obstacle(node, needs_replica) else { break };
        if node.is_leaving() {
            return Err(format!("the node has shut down during the start: {reason}").into());
        } else if count % CHECKS_PER_LOG == 0 {
            tracing::warn!(node = %node.name(), reason, "the service is waiting to start");
        }
        sleep(POLL_INTERVAL).await;
    }
    node.ready().await;
    Ok(())
}

/// Returns why the tree cannot start yet.
pub(crate) fn obstacle(node: &Node, needs_replica: bool) -> Option<String> {
    let tables = node.tables();
    let lacks_rows = tables.are_started() && tables.reserved_snapshot().is_none();
    let why = if tables.has_replica() {
        "the tables have no quorum: start a majority of the voters, with the same cookie and list"
    } else {
        "all 16 replicas of the tables are taken: stop another node, or call `allow_no_replica` on the runner"
    };
    let of_tables = (lacks_rows && (needs_replica || tables.has_replica())).then(|| why.to_owned());
    node_calls::check_working(node).err().map(|why| why.to_string()).or(of_tables)
}
