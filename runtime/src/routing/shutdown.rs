//! The last flush of a node: its own casts reach their actors, and the casts of its peers are returned to them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use super::address::Routing;
use super::router::Router;
use crate::locator::CAST_WAIT_MAX;
use crate::node::Node;
use crate::node::timers::saturating_add;
use crate::proto::retry::RECHECK_INTERVAL;
use crate::remote::carrier::LaneKey;
use crate::remote::questions::STALL_TIMEOUT;
use crate::remote::returns::Receipt;
use crate::remote::wire::Header;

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
    pub(crate) async fn flush_routers(&self) {
        let Some(routing) = self.find_extension::<Routing>() else { return };
        let is_empty = |router: &Arc<Router>| router.queued() == 0;
        let mut waiting = routing.casting_routers();
        while !waiting.is_empty() {
            self.state_waiters().until(|| waiting.iter().any(is_empty)).await;
            let sent: Vec<_> = waiting.extract_if(.., |router| is_empty(router)).collect();
            let have_all_answered = self.flush_peers().await;
            // A cast that was returned is queued again.
            waiting
                .extend(sent.into_iter().filter(|router| !have_all_answered || !is_empty(router)));
        }
    }

    /// Waits until all casts are in mailboxes and the peers have what they are owed, or the delivery has stopped making progress.
    /// Does not wait for casts to an address that no node can host.
    ///
    /// A delivery has not stalled while its receiver is in `init`, or while the drain has time left.
    pub(crate) async fn flush_deliverable(&self) {
        let starts_end = Instant::now() + self.work_time_left().min(CAST_WAIT_MAX);
        loop {
            self.flush_until_stalled(starts_end).await;

            let start_time = starts_end.saturating_duration_since(Instant::now());
            if !self.wait_for_remote_member(start_time.max(self.drain_time_left())).await {
                return;
            }
        }
    }

    async fn flush_until_stalled(&self, starts_end: Instant) {
        let queued = || self.count_deliverable();
        let mut fewest = usize::MAX;
        let mut progress_at = Instant::now();
        loop {
            let mut time_left = STALL_TIMEOUT.saturating_sub(progress_at.elapsed());
            if queued() > 0 {
                time_left = time_left.max(self.drain_time_left());
            }
            if self.awaits_start() {
                time_left = time_left.max(starts_end.saturating_duration_since(Instant::now()));
            }
            if time_left.is_zero() {
                return;
            }

            let wait_end = Instant::now() + time_left.min(STALL_TIMEOUT);
            let was_empty = queued() == 0;
            self.deliver_to_peers().await;
            match queued() {
                0 if was_empty && self.are_peers_flushed() => return,
                left if left < fewest => {
                    fewest = left;
                    progress_at = Instant::now();
                }
                _ => {
                    let time_left = wait_end.saturating_duration_since(Instant::now());
                    let has_progressed = || queued() < fewest.max(1);
                    self.state_waiters().within(time_left, has_progressed).await;
                }
            }
        }
    }

    /// Waits briefly, and returns `true`, if casts are queued for a process group of which a peer supervises a member.
    async fn wait_for_remote_member(&self, time_left: Duration) -> bool {
        let Some(routing) = self.find_extension::<Routing>() else { return false };
        if time_left.is_zero() {
            return false;
        }

        let end = saturating_add(Instant::now(), time_left);
        for router in routing.casting_routers() {
            if router.queued() > 0
                && let Some(group) = router.context.locator.group(&router.key)
                && timeout_at(end, group.is_reserved_by_peer(self)).await == Ok(true)
            {
                // The peer is asked again, because it does not report that its supervisor has given up.
                self.state_waiters().within(RECHECK_INTERVAL, || router.queued() == 0).await;
                return true;
            }
        }
        false
    }

    /// Whether a router holds casts for a keyed actor or a singleton that some node can run.
    pub(crate) fn has_queued_cluster_casts(&self) -> bool {
        self.any_router(&|router| router.context.space.is_cluster() && router.deliverable() > 0)
    }

    /// Whether a router holds casts for a key of this keyed actor type.
    pub(crate) fn has_queued_casts_for_keys(&self, kind: &str) -> bool {
        self.any_router(&|router| {
            router.context.space.kind() == Some(kind) && router.deliverable() > 0
        })
    }

    /// Whether a router holds casts for a supervised actor that has not finished its `init`.
    fn awaits_start(&self) -> bool {
        self.any_router(&|router| {
            let target = router.route.lock().binding().cloned();
            router.deliverable() > 0
                && target.map_or_else(
                    || router.context.locator.is_supervised(&router.key),
                    |bound| bound.is_starting(),
                )
        })
    }

    pub(super) fn any_router(&self, holds: &dyn Fn(&Arc<Router>) -> bool) -> bool {
        self.find_extension::<Routing>()
            .is_some_and(|routing| routing.casting_routers().iter().any(holds))
    }

    /// Counts the casts in the routers, and the envelopes that wait for a connection.
    fn count_deliverable(&self) -> usize {
        let routers = self.find_extension::<Routing>().map(|routing| routing.casting_routers());
        let casts: usize = routers.iter().flatten().map(|router| router.deliverable()).sum();
        casts + self.responsive_peers().iter().map(|peer| peer.queued()).sum::<usize>()
    }

    /// Asks the peers to stop sending casts, and waits until this node has returned those that are in flight.
    pub(crate) async fn say_farewell_to_routers(&self) {
        let farewell = |call| Header::Farewell { call };
        for peer in self.routing_peers().iter().filter(|peer| peer.flushes.is_given_up()) {
            drop(peer.ask(self, LaneKey::RETURNS, farewell));
        }
        self.ask_all(self.responsive_peers(), farewell).await;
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
        self.responsive_peers().into_iter().all(|peer| Receipt::for_all(peer).is_confirmed())
    }
}
