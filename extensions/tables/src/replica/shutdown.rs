//! Keeps a voter running while other nodes shut down at the same time. Their actors save state while they stop, which needs a
//! quorum.
//!
//! A node reports that its own actors have stopped before it waits, so two voters cannot wait for each other.

use std::time::Duration;

use starlings_runtime::Node;
use starlings_runtime::internal::durable::NodeForDurable;
use starlings_runtime::internal::services::NodeForServices;

use crate::Tables;

/// Without a deadline, how much longer than its drain time a voter waits for other nodes, which may use all of theirs. After
/// that, the voter leaves with a warning, and the saves of those nodes may find no quorum.
const STAY_MAX: Duration = Duration::from_secs(20);

/// If the node is a voter, waits until the nodes that are shutting down have stopped their actors.
pub(crate) async fn stay_for_peers(node: Node) {
    if Tables::is_voter(&node) && node.find_stopping_peers().await {
        tracing::info!(node = %node.name(), "this voter is delaying its shutdown until the other nodes that are shutting down have stopped their actors");
        // An eighth of the time that is left is reserved for the node's own services.
        let time = node.time_to_kill().map(|left| left - left / 8);
        let time = time.unwrap_or_else(|| node.drain_time().saturating_add(STAY_MAX));
        if !node.state_waiters().within(time, || !node.has_stopping_peers()).await {
            tracing::warn!(node = %node.name(), "this voter is stopping before the actors of other nodes have stopped, which may keep them from saving their state: allow more time for the shutdown");
        }
    }
}
