//! The driver's side of closing idle sessions: it finds out whether the session is needed, and holds envelopes back
//! while the close is negotiated. `proto::session` decides which messages the two ends exchange.
//!
//! An end needs a session for links, monitors, unanswered calls, paused receivers, unconfirmed long messages and holds.
//! It also needs it while it keeps the peer connected, and if it could not open the session again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Delivery, Session};
use crate::proto::session::{Facts, Input};
use crate::receiver::{Receiver, SessionReceiver};
use crate::wire::{CONTROL_LANE, Idle};

/// The user of a session. Its methods are called without any of the session's locks held.
pub(super) trait User: Send + Sync {
    /// Whether the user needs the session, or has used it since the last call.
    fn needs(&self) -> bool;

    /// Called when the session accepts envelopes again.
    fn resumed(&self);

    /// Called when a busy lane has room for requests again.
    fn fill(&self, lane: u8);
}

impl<R: Receiver> User for Delivery<R> {
    fn needs(&self) -> bool {
        // Always call `is_needed`, because the call resets the receiver's record of recent use.
        let receiver_needs = self.receiver.get().is_none_or(SessionReceiver::is_needed);
        let node = &self.peer.node;
        // An end that could not reopen the session keeps it open.
        receiver_needs || self.hub.book(|book| book.is_kept(node)) || !self.hub.may_connect(node)
    }

    fn resumed(&self) {
        if let Some(receiver) = self.receiver.get() {
            receiver.resumed();
        }
    }

    fn fill(&self, lane: u8) {
        if let Some(receiver) = self.receiver.get() {
            receiver.fill(lane);
        }
    }
}

impl Session {
    /// Sets the user of the session, once.
    pub(super) fn set_user<R: Receiver>(&self, delivery: &Arc<Delivery<R>>) {
        let user = Arc::downgrade(delivery);
        let _ = self.user.set(user);
    }

    /// Handles a message from the peer about closing the idle session.
    pub(super) fn on_idle_message(&self, message: Idle) {
        if matches!(message, Idle::Ask(_) | Idle::Agree(_)) {
            // Freeze before collecting the facts, so that they cover every accepted envelope and no further one
            // follows.
            for lane in self.lanes.iter().skip(1 + usize::from(CONTROL_LANE)) {
                lane.freeze(true);
            }
            self.bulk.freeze(true);
        }
        let facts = self.facts();
        self.handle(Input::IdleHeard(message, facts));
    }

    pub(super) fn check_usage(&self) {
        let facts = self.facts();
        self.handle(Input::Looked(facts));
    }

    pub(super) fn thaw(&self) {
        self.bulk.freeze(false);
        for lane in &self.lanes {
            lane.freeze(false);
        }
        if let Some(user) = self.user() {
            user.resumed();
        }
    }

    pub(super) fn user(&self) -> Option<Arc<dyn User>> {
        self.user.get()?.upgrade()
    }

    fn facts(&self) -> Facts {
        let needs = self.user().is_none_or(|user| user.needs());
        let first_data_lane = 1 + usize::from(CONTROL_LANE);
        Facts {
            needed: needs || !self.bulk.is_empty(),
            sent: self
                .lanes
                .iter()
                .skip(first_data_lane)
                .map(|lane| lane.frames_so_far())
                .collect(),
            delivered: self
                .progress
                .iter()
                .skip(first_data_lane)
                .map(|lane| lane.frames())
                .collect(),
        }
    }
}

impl super::Progress {
    fn frames(&self) -> u32 {
        self.frames.load(Ordering::Acquire)
    }
}
