//! What the host of an actor needs to know: its handoff, whether it is busy, and how its drain has ended.

use std::sync::Arc;

use super::Core;
use crate::drain::unit::Drained;
use crate::hosting::handoff::{Busy, Handoff};

impl Core {
    pub(crate) fn set_handoff(&self, handoff: Arc<Handoff>) {
        self.lifecycle.lock().extras.handoff = Some(handoff);
    }

    pub(crate) fn handoff(&self) -> Option<Arc<Handoff>> {
        self.lifecycle.lock().extras.handoff.clone()
    }

    /// Keeps a keyed actor, or the keyed owner of this actor, from being passivated until the result is dropped.
    #[inline]
    pub(crate) fn busy_guard(&self) -> Option<Busy> {
        match self.handoff() {
            Some(handoff) => Some(handoff.busy()),
            None => self.busy_as_member(),
        }
    }

    #[inline]
    pub(crate) fn busy_as_member(&self) -> Option<Busy> {
        if !self.supervision.may_be_in_unit {
            return None;
        }
        Some(self.add_unit_work())
    }

    /// Kept out of line, so that an actor outside of a unit pays only for the test of a flag.
    #[inline(never)]
    fn add_unit_work(&self) -> Busy {
        self.lifecycle.lock().extras.work.add()
    }

    /// Whether a member of a unit has tasks or one-shot timers, or owes replies.
    pub(crate) fn is_busy(&self) -> bool {
        self.handoff().is_some_and(|handoff| handoff.is_busy())
            || !self.lifecycle.lock().extras.work.is_zero()
    }

    /// How the drain of the actor's unit has ended, if there has been one.
    pub(crate) fn drained(&self) -> Option<Drained> {
        self.lifecycle.lock().drained
    }

    pub(crate) fn is_out_of_time(&self) -> bool {
        self.lifecycle.lock().extras.is_out_of_time
    }

    /// Ends a stopping actor's wait for its continuations.
    pub(crate) fn note_out_of_time(&self) {
        self.lifecycle.lock().extras.is_out_of_time = true;
    }

    pub(crate) fn note_drained(&self, outcome: Drained) {
        self.lifecycle.lock().drained = Some(outcome);
    }
}
