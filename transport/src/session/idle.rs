//! How a session that may be closed as idle learns whether it is needed, and how it holds envelopes back
//! meanwhile. `proto::session` decides what the two ends say.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Delivery, Session};
use crate::proto::session::{Facts, Input};
use crate::receiver::{Receiver, SessionReceiver};
use crate::wire::{CONTROL_LANE, Idle};

/// The user of a session. Called without a lock of the session.
pub(super) trait User: Send + Sync {
    /// Whether the user needs the session, or has used it since the last call.
    fn needs(&self) -> bool;

    /// Envelopes are accepted again.
    fn resumed(&self);
}

impl<R: Receiver> User for Delivery<R> {
    fn needs(&self) -> bool {
        // Called in any case: the call resets the receiver's note of having used the session.
        let receiver_needs = self.receiver.get().is_none_or(SessionReceiver::is_needed);
        let node = &self.peer.node;
        // An end that cannot open the session again keeps it.
        receiver_needs || self.hub.book(|book| book.is_kept(node)) || !self.hub.may_connect(node)
    }

    fn resumed(&self) {
        if let Some(receiver) = self.receiver.get() {
            receiver.resumed();
        }
    }
}

impl Session {
    /// Sets the user of the session, once.
    pub(super) fn set_user<R: Receiver>(&self, delivery: &Arc<Delivery<R>>) {
        let user = Arc::downgrade(delivery);
        let _ = self.user.set(user);
    }

    /// Handles what the peer says about closing an idle session.
    pub(super) fn hear_idle(&self, said: Idle) {
        if matches!(said, Idle::Ask(_) | Idle::Agree(_)) {
            // Before the facts are collected: they cover every envelope accepted until now, and none follows.
            self.lanes
                .iter()
                .skip(1 + usize::from(CONTROL_LANE))
                .for_each(|lane| lane.freeze(true));
            self.bulk.freeze(true);
        }
        let facts = self.facts();
        self.handle(Input::IdleHeard(said, facts));
    }

    pub(super) fn look(&self) {
        let facts = self.facts();
        self.handle(Input::Looked(facts));
    }

    pub(super) fn thaw(&self) {
        self.bulk.freeze(false);
        self.lanes.iter().for_each(|lane| lane.freeze(false));
        if let Some(user) = self.user() {
            user.resumed();
        }
    }

    fn user(&self) -> Option<Arc<dyn User>> {
        self.user.get()?.upgrade()
    }

    fn facts(&self) -> Facts {
        let needs = self.user().is_none_or(|user| user.needs());
        let others = 1 + usize::from(CONTROL_LANE);
        Facts {
            needed: needs || !self.bulk.is_empty(),
            sent: self.lanes.iter().skip(others).map(|lane| lane.frames_so_far()).collect(),
            delivered: self.progress.iter().skip(others).map(|lane| lane.frames()).collect(),
        }
    }
}

impl super::Progress {
    fn frames(&self) -> u32 {
        self.frames.load(Ordering::Acquire)
    }
}
