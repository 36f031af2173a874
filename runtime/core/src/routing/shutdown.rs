//! The last flush of a node: its own casts reach their actors, and the casts of its peers are returned to them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::address::Routing;
use super::returns::Receipt;
use super::router::Router;
use crate::node::Node;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;

/// How long a shutdown waits for a peer's answer, or for the next queued cast to be delivered.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

impl Node {
    /// Waits until every cast that the routers have sent so far has been accepted or returned. Returns `false` if a peer
    /// has not answered.
    pub(super) async fn flush_peers(&self) -> bool {
        let mut have_all_answered = true;
        for peer in self.routing_peers() {
            // One peer that does not answer must not keep the others from being flushed.
            let receipt = Receipt::for_all(peer);
            let node = self.clone();
            if !receipt.is_confirmed() {
                let flush = self.run(async move { receipt.confirm(&node).await });
                have_all_answered &= timeout(STALL_TIMEOUT, flush).await.is_ok();
            }
        }
        have_all_answered
    }

    /// Waits, without a time limit, until the casts that this node has accepted so far are in mailboxes or are dead letters.
    #[doc(hidden)]
    pub async fn flush_routers(&self) {
        let Some(routing) = self.find_extension::<Routing>() else { return };
        let is_empty = |router: &Arc<Router>| router.queued() == 0;
        let mut waiting = routing.casting_routers();
        while !waiting.is_empty() {
            self.state_waiters().until(|| waiting.iter().any(is_empty)).await;
            let sent: Vec<_> = waiting.extract_if(.., |router| is_empty(router)).collect();
            let have_all_answered = self.flush_peers().await;
            // A cast that was returned is queued again.
            waiting.extend(sent.into_iter().filter(|it| !have_all_answered || !is_empty(it)));
        }
    }

    /// Waits until all casts are in mailboxes, or their delivery has stopped making progress. Does not wait for casts to an
    /// address that no node can host.
    pub(crate) async fn flush_deliverable(&self) {
        let queued = || self.count_deliverable();
        let mut fewest = usize::MAX;
        let mut progress_at = Instant::now();
        while progress_at.elapsed() < STALL_TIMEOUT {
            let was_empty = queued() == 0;
            self.flush_peers().await;
            match queued() {
                0 if was_empty && self.are_peers_flushed() => return,
                left if left < fewest => {
                    fewest = left;
                    progress_at = Instant::now();
                }
                _ => {
                    let time_left = STALL_TIMEOUT.saturating_sub(progress_at.elapsed());
                    let has_progressed = || queued() < fewest.max(1);
                    self.state_waiters().within(time_left, has_progressed).await;
                }
            }
        }
    }

    /// Counts the casts in the routers, and the envelopes that wait for a connection.
    fn count_deliverable(&self) -> usize {
        let routers = self.find_extension::<Routing>().map(|routing| routing.casting_routers());
        let casts: usize = routers.iter().flatten().map(|router| router.deliverable()).sum();
        casts + self.routing_peers().iter().map(|peer| peer.queued()).sum::<usize>()
    }

    /// Asks the peers to stop sending casts, and waits until this node has returned those that are in flight.
    pub(crate) async fn say_farewell_to_routers(&self) {
        let ask =
            |peer: Arc<Peer>| peer.ask(self, LaneKey::RETURNS, |call| Header::Farewell { call });
        let answers: Vec<_> = self.routing_peers().into_iter().map(ask).collect();
        let all = async {
            for answer in answers {
                let _ = answer.await;
            }
        };
        let _ = timeout(STALL_TIMEOUT, all).await;
    }

    /// Turns the casts that are still queued into dead letters, and refuses to queue more. Fails the requests that still wait
    /// for a connection.
    pub(crate) fn close_routers(&self) {
        for peer in self.routing_peers() {
            peer.refuse_waiting_requests();
        }
        if let Some(routing) = self.find_extension::<Routing>() {
            routing.close();
            for router in &routing.casting_routers() {
                router.abandon();
            }
        }
    }

    fn are_peers_flushed(&self) -> bool {
        self.routing_peers().into_iter().all(|peer| Receipt::for_all(peer).is_confirmed())
    }

    pub(super) fn routing_peers(&self) -> Vec<Arc<Peer>> {
        let nodes = self.nodes().into_iter().chain(self.hidden_nodes());
        nodes.filter_map(|it| self.connected_peer(&it)).collect()
    }
}
