//! The wait before the tree starts. It has no time limit, because the platform decides when to give up, but it logs its cause.

use std::time::Duration;

use starlings_core::prelude::*;
use tokio::time::sleep;

use crate::{Fallible, creation};

/// How often a condition is checked. It delays the start by at most this much.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After how many checks the cause is logged, each time. A healthy start takes fewer.
const CHECKS_PER_LOG: u64 = 30;

/// Waits until the node works.
pub(crate) async fn until_working(node: &Node, may_create: bool) -> Fallible {
    for count in 1.. {
        let Err(reason) = node.check_working() else { break };
        if node.is_leaving() {
            return Err(format!("the node has shut down during the start: {reason}").into());
        } else if count % CHECKS_PER_LOG == 0 {
            // Tables that have never had a term may be waiting for the permission to start empty.
            let is_new = node.tables().are_started() && node.tables().voters().term == 0;
            let hint = (is_new && !may_create).then(creation::remedy);
            tracing::warn!(node = %node.name(), %reason, hint, "the service is waiting to start");
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
