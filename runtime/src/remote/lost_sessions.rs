//! Fails calls, links and monitors when the session that they depend on is lost.
//!
//! Actors are notified of a loss one after another. Some of them send again before the rest are notified, and those
//! envelopes belong to the next session. To tell the two apart, each peer counts epochs. A link or monitor belongs to
//! the epoch in which its request was sent, and the loss of a session breaks only those of its own and earlier epochs.
//!
//! Epochs are local, because an identity on the wire would cost every link.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::codec::MethodKey;
use crate::diagnostics::problems::Loss;
use crate::node::Node;
use crate::ordered::OrdSet;
use crate::reason::{DownReason, ExitReason};
use crate::remote::peer::Peer;
use crate::remote::route::{Route, State};

impl Peer {
    /// Returns the number of the current epoch, starting at 1.
    ///
    /// An epoch ends when a session is lost or cannot be established, and everything that depended on that session
    /// fails. Anything sent now belongs to the current epoch, even if its session is not up yet. If both sides agree to
    /// close an idle session, nothing depends on it, so the epoch continues.
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// The number of sessions that have closed for a reason other than a shutdown or idleness.
    pub(crate) fn breaks(&self) -> u64 {
        self.breaks.load(Ordering::Relaxed)
    }

    /// Handles the end of the session. If both sides agreed to close it as idle, nothing depended on it, and the
    /// buffered envelopes are sent over the next session. Otherwise, everything that depended on it fails.
    pub(crate) fn lost(self: &Arc<Self>, node: &Node, reason: &DownReason) {
        self.pauses.clear();
        node.ports().routing.release_names(node, self);
        if !matches!(reason, DownReason::Idle | DownReason::Shutdown) {
            self.breaks.fetch_add(1, Ordering::Relaxed);
            self.cancels.clear();
        }
        if let Some(session) = self.session() {
            self.report_casts(Loss::Unconfirmed, session.outlet.unconfirmed_casts());
        }
        if *reason == DownReason::Idle && self.redial_if_needed(node) {
            return;
        }
        if node.is_leaving() {
            self.log_undelivered(node);
        }

        let epoch = self.change_route(|route| {
            // Unlike the requests that were sent, these are safe to retry.
            route.refuse_requests(&|_| true);
            self.end_epoch(route)
        });
        self.fail(node, epoch, &ExitReason::NoConnection);
    }

    /// Dials again if the buffered envelopes need a session. Returns `false` if that is not possible.
    fn redial_if_needed(self: &Arc<Self>, node: &Node) -> bool {
        self.route.change(|route| {
            if matches!(route.state, State::Connecting(_)) {
                return true;
            }
            if !route.queue.options().any(|options| options.dials) {
                self.report_casts(Loss::NoConnection, route.close());
                return true;
            }

            let Some(dial) = node.dial(self) else { return false };
            route.state = State::Connecting(dial);
            true
        })
    }

    /// Handles the end of a dial. If envelopes are still buffered for this dial, no session with this incarnation was
    /// established, so everything that depended on one fails. A session that came up in another way, or a later dial,
    /// is not affected.
    pub(crate) fn on_dial_finished(self: &Arc<Self>, node: &Node, dial: u64, reason: &ExitReason) {
        self.fail_dial(node, |waiting| waiting == dial, reason);
    }

    /// Like `on_dial_finished`, for whichever dial is in progress. Called when the program has disconnected this peer.
    pub(crate) fn abandon_dial(self: &Arc<Self>, node: &Node) {
        let peer = Arc::clone(self);
        let owned_node = node.clone();
        let give_up = move || peer.fail_dial(&owned_node, |_| true, &ExitReason::NoConnection);
        if self.notifying_loss.is_locked() {
            // This thread may be the one that holds the lock: notifying actors wakes tasks, and wakers can run the
            // program's code. So retry from another task.
            drop(node.run(async move { give_up() }));
        } else {
            give_up();
        }
    }

    fn fail_dial(
        self: &Arc<Self>,
        node: &Node,
        is_failed_dial: impl Fn(u64) -> bool,
        reason: &ExitReason,
    ) {
        let _next_session_waits = self.notifying_loss.lock();
        let ended_epoch = self.route.change(|route| {
            let waits = matches!(route.state, State::Connecting(dial) if is_failed_dial(dial));
            waits.then(|| self.end_epoch(route))
        });
        if let Some(epoch) = ended_epoch {
            self.fail(node, epoch, reason);
        }
    }

    /// Closes the route, and returns the epoch that has ended.
    fn end_epoch(&self, route: &mut Route) -> u64 {
        self.report_casts(Loss::NoConnection, route.close());
        self.flushes.on_session_lost();
        self.epoch.fetch_add(1, Ordering::SeqCst)
    }

    fn fail(self: &Arc<Self>, node: &Node, epoch: u64, reason: &ExitReason) {
        self.fail_slots(node, reason);
        self.reply_streams.close_all();
        for cell in self.bonded_serials().into_iter().filter_map(|serial| node.cell(serial)) {
            cell.on_loss(node, self, epoch, reason);
        }
    }

    /// Reports casts that were lost on their way to this peer.
    pub(super) fn report_casts(&self, loss: Loss, count: u64) {
        if let Some(node) = self.owner() {
            node.report_problem(loss.problem(self.instance().node.as_str(), &"").times(count));
        }
    }

    /// Reports casts between this peer and the local node whose actor has exited. The method identifies the actor's type.
    pub(crate) fn report_casts_without_actor(&self, node: &Node, method: MethodKey, count: u64) {
        let (about, is_built_in) =
            node.type_with_method(method).unwrap_or(("an exited actor", false));
        let why = format_args!("exchanged with {}", self.instance().node);
        node.report_problem(
            Loss::NoActor.problem(about, &why).times(count).internal_if(is_built_in),
        );
    }

    /// Returns the serials of the local actors that have or had a link or monitor to an actor of this peer.
    pub(crate) fn bonded_serials(&self) -> OrdSet<u64> {
        self.bonded.lock().clone()
    }

    /// Records that a local actor has a link or monitor to an actor of this peer, and must be notified if the peer is
    /// lost.
    pub(crate) fn bond(&self, serial: u64) {
        self.bonded.lock().insert(serial);
    }

    pub(crate) fn unbond(&self, serial: u64) {
        self.bonded.lock().remove(&serial);
    }
}
