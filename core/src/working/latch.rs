//! Examines a starting node until it works, and remembers that.

use std::time::Duration;

use starlings_runtime::Node;
#[cfg(feature = "tables")]
use starlings_tables::Tables;
use tokio::sync::watch;

use super::NotWorking::{self, Store};
use crate::system::{check_tables_ready, has_peer_data};

/// The pause between two examinations, each of which may ask every peer. It is short beside the period of a probe.
const EXAMINATION_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn check(node: &Node) -> Result<(), NotWorking> {
    let latest = node.extension(|| {
        let (outcomes, latest) = watch::channel(Err(NotWorking::Starting));
        node.run(drive_examinations(node.clone(), outcomes));
        latest
    });
    check_tables_ready(node).map_err(Store)?;
    #[cfg(feature = "tables")]
    if !Tables::of(node).has_replica() {
        return Err(NotWorking::NoReplica);
    }
    latest.borrow().clone()
}

/// Stops at the first success, which therefore stays the latest outcome.
async fn drive_examinations(node: Node, outcomes: watch::Sender<Result<(), NotWorking>>) {
    while !node.is_leaving() && outcomes.borrow().is_err() {
        let outcome = check_peers(&node, true);
        #[cfg(feature = "tables")]
        let outcome = match outcome {
            Ok(()) => Tables::of(&node).try_store().await.map_err(|it| Store(it.to_string())),
            Err(why) => Err(why),
        };
        drop(outcomes.send_replace(outcome));
        node.state_waiters().wake();
        tokio::time::sleep(EXAMINATION_PAUSE).await;
    }
}

/// Checks that the node has joined its peers, and has their data. The observer's readiness probe passes `false`, with which
/// one peer is enough, however many refuse the node.
///
/// # Errors
/// `Refused`, `Alone` or `Starting`.
#[cfg_attr(not(feature = "net"), expect(unused_variables, reason = "the node has no peers"))]
pub fn check_peers(node: &Node, is_strict: bool) -> Result<(), NotWorking> {
    // Asked twice, because the search may end, or a peer may connect, while the peers are counted.
    let had_data = has_peer_data(node);
    #[cfg(feature = "net")]
    crate::net::joining::check(node, is_strict)?;
    if had_data && has_peer_data(node) { Ok(()) } else { Err(NotWorking::Starting) }
}
