//! The casts that reach a draining node after its accepted work is done.
//!
//! - Casts through a `Ref` can wait for a successor. So the node asks its peers to *hold* them in their routers, and finishes
//!   those that are in flight. It asks as late as possible, because its work may need such a cast.
//! - A `terminate` may cast to an actor that stops later. That actor handles its queued messages before it stops. So do
//!   keyed actors that have no other node to move to.
//! - Other casts to a pid have nowhere else to go. They are counted as lost if their actor stops before it has handled them.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::actor::activity::Activity;
use crate::actor::cell::AnyCell;
use crate::drain::quiescence::Scope;
use crate::drain::work_tracking::Watch;
use crate::node::Node;
use crate::node::progress::schedule::Limit;
use crate::pid::AnyPid;
use crate::proto::stop::Schedule;
use crate::remote::wire::Header;
use crate::scheduling::first::first;

impl Node {
    /// Awaits the accepted work of a drain, makes the peers hold their casts, and finishes those that have arrived meanwhile.
    pub(super) async fn finish_and_hold_casts(&self, accepted_work: impl Future<Output = ()>) {
        // Steady casts into a pipeline would keep the work from ever ending.
        let hold_in_time = async {
            self.until_limit(Schedule::end_of_admission).await;
            // This wait also lets the drain see which singletons are in use, and must move now.
            self.until_remote_message(&self.program_actors()).await;
            self.hold_remote_casts().await;
            pending::<()>().await;
        };
        let finish = async {
            let watch = Watch::new(Scope::Node);
            watch.add(&self.program_actors());
            accepted_work.await;

            if self.0.has_routed_actors.load(Ordering::Relaxed) {
                self.hold_remote_casts().await;
                if watch.has_remote_senders() {
                    self.until_program_is_quiet().await;
                }
            }
        };
        first(finish, hold_in_time).await;
    }

    /// Returns when the casts in flight have arrived.
    async fn hold_remote_casts(&self) {
        let mut peers = self.routing_peers();
        peers.retain(|peer| peer.has_session());
        self.ask_all(peers, |call| Header::HoldCasts { call }).await;
    }

    /// See `ShutdownPort::finish_late_casts`.
    pub(super) fn finish_late_casts(
        &self,
        child: &Arc<dyn AnyCell>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        if !self.is_draining() || !self.is_closing() {
            return None;
        }

        let is_singleton = child.core().handoff().is_some() && !self.is_exempt_from_drain(child);
        let awaits_peers = is_singleton && self.has_draining_peers();
        if !awaits_peers && !has_backlog(child) {
            return None;
        }

        let node = self.clone();
        let child = Arc::clone(child);
        Some(async move {
            let until_quiet = || async {
                if has_backlog(&child) {
                    node.until_members_are_quiet(&|| Some(node.tree_of(child.core()))).await;
                }
            };
            node.finish_casts_before_stop(awaits_peers, until_quiet).await;
        })
    }

    /// Called before the last hosts of a keyed actor type stop. Waits until the casts to its keys have been handled, or the drain
    /// time is over.
    pub(crate) async fn finish_casts_to_keys(&self, host: &AnyPid, kind: &str) {
        let until_quiet = || self.until_keys_are_quiet(kind);
        self.finish_casts_before_stop(self.has_draining_peers(), until_quiet).await;
        self.note_passed_receivers(host, 1);
    }

    /// Lets the receivers that are about to stop handle their casts, and those that the other draining nodes still send. Gives up
    /// at the [`Node::limit_of_late_casts`].
    async fn finish_casts_before_stop<F: Future<Output = ()>>(
        &self,
        awaits_peers: bool,
        until_quiet: impl Fn() -> F,
    ) {
        let end = || self.instant_of(self.limit_of_late_casts());
        if awaits_peers {
            // The receivers may pass their work on to those nodes.
            first(until_quiet(), self.state_waiters().until_due(end)).await;
            self.wait_for_stops_of_peers().await;
        }
        first(until_quiet(), self.state_waiters().until_due(end)).await;
    }

    async fn until_keys_are_quiet(&self, kind: &str) {
        let members = || {
            let mut instances = self.actors();
            instances.retain(|cell| {
                cell.core().handoff().is_some_and(|handoff| handoff.recipient().kind == Some(kind))
            });
            Some(self.with_descendants(instances))
        };

        loop {
            self.until_quiet_on_all_nodes(Scope::Owner, &members).await;
            if !self.has_queued_casts_for_keys(kind) {
                return;
            }
            self.state_waiters().until(|| !self.has_queued_casts_for_keys(kind)).await;
        }
    }

    /// A peer or an endless request may use up the drain time. Late casts then get a part of the reserve, which a backlog that the
    /// drain has cut off does not get.
    pub(super) fn limit_of_late_casts(&self) -> Limit {
        if self.is_own_work_done() { Schedule::end_of_late_casts } else { Schedule::end_of_work }
    }
}

/// Whether an actor of the program has queued messages.
pub(super) fn has_backlog(cell: &Arc<dyn AnyCell>) -> bool {
    !cell.activity().is_none_or(Activity::is_built_in) && cell.fill().len > 0
}
