//! Waits until enough hosts have this node's writes to a cache that they share.
//!
//! The cache counts replicas, but a node that has ceased to be a host keeps its replica for a while, as during a shutdown. It
//! must not stand in for a host that is slow or cut off.

use std::pin::pin;
use std::time::Duration;

use starlings_cache::internal::keyed::CacheForKeyed;
use starlings_cache::{Cache, Confirm};
use starlings_registry::Key;
use starlings_runtime::CALL_TIMEOUT_DEFAULT;
use starlings_runtime::internal::services::{RECHECK_INTERVAL, outlasts};
use tokio::time::{Instant, timeout};

use crate::service::Keying;

/// How long a host waits for a second node and for the tables after it has accepted a change.
/// It is less than the timeout of their call.
pub(super) const CONFIRM_MAX: Duration = Duration::from_secs(4);
const _: () = assert!(outlasts(CALL_TIMEOUT_DEFAULT, CONFIRM_MAX));

/// The nodes that have some writes.
struct Holders {
    /// This node counts as one.
    hosts: usize,
    others: usize,
}

/// Returns how many hosts are known to have the writes, including this one, or `None` if too few have them in time.
///
/// `hosts_needed` is asked again during the wait, because hosts join and leave.
pub(super) async fn confirm_on_hosts(
    cache: &Cache,
    service: &Keying,
    kind: &Key,
    hosts_needed: impl Fn() -> usize,
) -> Option<usize> {
    let (began, written) = (Instant::now(), cache.last_write());
    let holders = || {
        let hosts = service.read(|state| state.hosts(kind));
        let peers = cache.peers_with(written);
        let others =
            peers.iter().filter(|peer| hosts.iter().all(|host| host.instance() != *peer)).count();
        Holders { hosts: 1 + peers.len() - others, others }
    };
    let nodes_needed = || hosts_needed() + holders().others;

    loop {
        let nodes = nodes_needed();
        let time_left = CONFIRM_MAX.saturating_sub(began.elapsed());
        let mut confirmed = pin!(cache.confirm_up_to(written, Confirm::Nodes(nodes), time_left));

        // A node that leaves meanwhile never confirms.
        while nodes <= nodes_needed() {
            if let Ok(outcome) = timeout(RECHECK_INTERVAL, &mut confirmed).await {
                outcome.ok()?;
                let hosts = holders().hosts;
                if hosts >= hosts_needed() {
                    return Some(hosts);
                }
                break;
            }
        }
    }
}
