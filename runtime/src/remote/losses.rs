//! How calls, links and monitors fail with the session that they depend on.
//!
//! Actors are notified of a loss one after the other. Some of them send again before the others are
//! notified, and the next session carries that. So each peer counts epochs. A bond belongs to the epoch in
//! which its request was sent. The loss of a session ends the bonds of its epoch and of earlier ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::node::Node;
use crate::reason::{DownReason, ExitReason};
use crate::remote::peer::Peer;
use crate::remote::route::Route;

impl Peer {
    /// The number of the current epoch, from 1 on. An epoch ends when a session is lost, or could not be
    /// established, and everything that depended on it fails. What is sent now belongs to the current
    /// epoch, though its session may be yet to come. A session that ends by agreement leaves nothing
    /// behind, and its epoch goes on.
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// How many sessions have ended for another reason than a shutdown, or that they were idle.
    pub(crate) fn breaks(&self) -> u64 {
        self.breaks.load(Ordering::Relaxed)
    }

    /// Handles the end of the session. If both sides agreed on it, nothing depended on the session, and the
    /// kept envelopes go over the next one. Otherwise everything that depended on it fails.
    pub(crate) fn lost(self: &Arc<Self>, node: &Node, reason: &DownReason) {
        self.pauses.clear();
        if !matches!(reason, DownReason::Idle | DownReason::Shutdown) {
            self.breaks.fetch_add(1, Ordering::Relaxed);
        }
        if *reason == DownReason::Idle && self.moves_on(node) {
            return;
        }
        let epoch = self.route.change(|route| self.end_epoch(route));
        self.fail(node, epoch, &ExitReason::NoConnection);
    }

    /// Dials again if kept envelopes need a session; `false` if that is not possible.
    fn moves_on(self: &Arc<Self>, node: &Node) -> bool {
        self.route.change(|route| {
            let kept = match route.take() {
                Route::Holding(_, kept) if kept.dials() => kept,
                Route::Holding(..) | Route::Up(_) | Route::Down => return true,
                connecting @ Route::Connecting(..) => {
                    *route = connecting;
                    return true;
                }
            };
            let Some(dial) = node.dial(self) else {
                return false;
            };
            *route = Route::Connecting(dial, kept);
            true
        })
    }

    /// Handles the end of a dial. If kept envelopes still wait for this dial, no session with this life of
    /// the node was established, and everything that depended on one fails. A session that came up
    /// otherwise, or a later dial, is left alone.
    pub(crate) fn dialled(self: &Arc<Self>, node: &Node, dial: u64, reason: &ExitReason) {
        self.not_made(node, |waiting| waiting == dial, reason);
    }

    /// As `dialled`, for whichever dial is under way: the program has disconnected this node.
    pub(crate) fn given_up(self: &Arc<Self>, node: &Node) {
        let (peer, its) = (Arc::clone(self), node.clone());
        let give_up = move || peer.not_made(&its, |_| true, &ExitReason::NoConnection);
        if self.telling.is_locked() {
            // Perhaps by this thread: notifying actors wakes tasks, and wakers can run the program's code.
            drop(node.run(async move { give_up() }));
        } else {
            give_up();
        }
    }

    fn not_made(self: &Arc<Self>, node: &Node, is_it: impl Fn(u64) -> bool, reason: &ExitReason) {
        let _next_session_waits = self.telling.lock();
        let over = self.route.change(|route| {
            let waits = matches!(route, Route::Connecting(dial, _) if is_it(*dial));
            waits.then(|| self.end_epoch(route))
        });
        if let Some(epoch) = over {
            self.fail(node, epoch, reason);
        }
    }

    /// Closes the route, and returns the epoch that has ended.
    fn end_epoch(&self, route: &mut Route) -> u64 {
        *route = Route::Down;
        self.flushes.on_session_lost();
        self.epoch.fetch_add(1, Ordering::SeqCst)
    }

    fn fail(self: &Arc<Self>, node: &Node, epoch: u64, reason: &ExitReason) {
        self.fail_slots(node, reason);
        for cell in self.bonded_serials().into_iter().filter_map(|serial| node.cell(serial)) {
            cell.on_loss(node, self, epoch, reason);
        }
    }

    /// Local actors that have or had a link or monitor to an actor of this peer, by serial.
    pub(crate) fn bonded_serials(&self) -> BTreeSet<u64> {
        self.bonded.lock().clone()
    }

    /// Notes that a local actor has a link or monitor to an actor of this peer, and is to be notified of
    /// its loss.
    pub(crate) fn bond(&self, serial: u64) {
        self.bonded.lock().insert(serial);
    }

    pub(crate) fn unbond(&self, serial: u64) {
        self.bonded.lock().remove(&serial);
    }
}
