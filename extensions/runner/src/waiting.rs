//! The wait before the tree starts. It has no time limit, because the platform decides when to give up, but it logs its cause.

use std::time::Duration;

use starlings_core::prelude::*;
use tokio::time::sleep;

use crate::{Fallible, node_calls};

/// How often a condition is checked. It delays the start by at most this much.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After how many checks the cause is logged, each time. A healthy start takes fewer.
const CHECKS_PER_LOG: u64 = 30;

/// Waits until the node works, and has the names of its peers.
pub(crate) async fn until_working(node: &Node) -> Fallible {
    for count in 1.. {
        let Err(reason) = node_calls::check_working(node) else { break };
        if node.is_leaving() {
            return Err(format!("the node has shut down during the start: {reason}").into());
        } else if count % CHECKS_PER_LOG == 0 {
            tracing::warn!(node = %node.name(), %reason, "the service is waiting to start");
        }
        sleep(POLL_INTERVAL).await;
    }
    node.ready().await;
    Ok(())
}
