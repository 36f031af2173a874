//! How services leave gracefully: they wait until the peers have received their last changes.
//!
//! Silence does not prove that a peer is gone, since one blocked thread on either node can cause it. While data would be
//! lost, only the session's heartbeats decide that the peer is gone.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, Node};
use tokio::time::{Instant, timeout};

use super::Services;
use crate::driver::Service;

/// How long leaving services wait for silent peers if no data would be lost. A lost message is resent within these 3 s.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Silence is counted in this many steps, of 100 ms each.
const SILENCE_STEPS: u32 = 30;

/// How long services may take to leave. In 20 s other nodes can take over about 10 million entries that only this node
/// has, and it is less than the 30 s after which Kubernetes kills a process.
pub(crate) const LEAVE_MAX: Duration = Duration::from_secs(20);

/// How long before a shutdown's kill deadline the services stop waiting for silent peers. It leaves one second for
/// sessions to end, and one for services to stop and save.
pub(super) const ENDING_TIME: Duration = Duration::from_secs(2);

impl Services {
    /// Makes all services leave gracefully while the sessions are still up. They refuse commands from then on, but other
    /// nodes see them as running until the sessions end.
    pub async fn leave(&self) {
        leave_services(&self.node, &self.opened()).await;
    }
}

/// Makes services leave gracefully, all at once, within [`LEAVE_MAX`]. It also waits for services that another caller has
/// told to leave. The first caller that stops waiting for a service closes it for all callers.
pub(crate) async fn leave_services(node: &Node, services: &[Arc<dyn Service>]) {
    let mut leaving = Vec::new();
    for service in services {
        if service.leave() {
            leaving.push(&**service);
        }
    }

    let time = node.time_to_kill().map_or(LEAVE_MAX, |time| time.min(LEAVE_MAX));
    if timeout(time, until_left(node, &leaving)).await != Ok(true) {
        let waiting = leaving.iter().filter(|service| !service.has_left());
        let services: Vec<_> = waiting.map(|service| service.name()).collect();
        tracing::warn!(node = %node.name(), ?services,
            "stopping replication before the peers have received all of this node's changes: data that exists only on this node may be lost");
    }

    for service in leaving {
        service.on_left();
    }
}

/// Waits until the services have nothing left to send. Returns `false` if it gives up on silent peers.
fn until_left<'a>(node: &'a Node, leaving: &'a [&'a dyn Service]) -> BoxFuture<'a, bool> {
    Box::pin(async move {
        let have_left = || leaving.iter().all(|service| service.has_left());
        let would_lose = || leaving.iter().any(|service| service.would_lose());
        let progress = || leaving.iter().map(|service| service.taken()).fold(0, u64::wrapping_add);

        while !have_left() {
            let before = progress();
            let is_answered = || have_left() || progress() != before;
            if until_answered(node, is_answered).await {
                continue;
            }

            // The peers are silent. While data would be lost, wait for as long as the shutdown allows.
            let give_up_at = || {
                if is_answered() || !would_lose() {
                    return Some(Instant::now());
                }
                Some(Instant::now() + node.time_to_kill()?.saturating_sub(ENDING_TIME))
            };
            node.state_waiters().until_due(give_up_at).await;
            if !is_answered() {
                return false;
            }
        }
        true
    })
}

/// Waits until the peers have answered. Returns `false` if they are silent for [`SILENCE_MAX`].
///
/// A step that takes longer because this thread was busy counts only once, since answers may have been waiting unread.
pub(super) async fn until_answered(node: &Node, is_answered: impl Fn() -> bool) -> bool {
    for _ in 0..SILENCE_STEPS {
        if node.state_waiters().within(SILENCE_MAX / SILENCE_STEPS, &is_answered).await {
            return true;
        }
    }
    false
}
