//! The wait before the tree starts. It has no time limit, because the platform decides when to give up, but it logs its cause.

use std::time::Duration;

use starlings_core::{discovery::node_at, prelude::*};
use tokio::time::{Instant, sleep};

use crate::{Fallible, creation};

/// How often a condition is checked. It delays the start by at most this much.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often the cause is logged. A healthy start takes less time.
const LOG_INTERVAL: Duration = Duration::from_secs(3);

/// Waits until the node works, and answers at the address that it advertises.
pub(crate) async fn until_working(
    node: &Node,
    address: Option<&str>,
    may_create: bool,
) -> Fallible {
    let mut logged_at = Instant::now();
    while let Err(reason) = check(node, address).await {
        if node.is_leaving() {
            return Err(format!("the node has shut down during the start: {reason}").into());
        } else if logged_at.elapsed() >= LOG_INTERVAL {
            logged_at = Instant::now();
            // Tables that have never had a term may be waiting for the permission to start empty.
            let is_new = node.tables().are_started() && node.tables().voters().term == 0;
            let hint = (is_new && !may_create).then(|| format!("; {}", creation::remedy()));
            let hint = hint.unwrap_or_default();
            tracing::warn!(node = %node.name(), %reason, "the service is waiting to start{hint}");
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// A node that cannot be reached still joins its peers by dialling them, so a rollout would continue until none is left to dial.
async fn check(node: &Node, address: Option<&str>) -> Fallible {
    node.check_working()?;
    let Some(address) = address else { return Ok(()) };
    let why = match node_at(node, address).await {
        Ok(name) if name == *node.name() => return Ok(()),
        Ok(name) => format!("{name} answers there"),
        Err(why) => why,
    };
    Err(format!("this node cannot reach itself at {address} ({why}): correct STARLINGS_ADVERTISE or STARLINGS_LISTEN").into())
}
