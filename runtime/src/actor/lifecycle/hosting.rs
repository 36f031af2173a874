//! What the host of an actor needs to know: its handoff, whether it is busy, and how its drain has ended.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Core, Milestone};
use crate::drain::time_before_terminate;
use crate::drain::unit::Drained;
use crate::hosting::handoff::{Busy, Handoff};
use crate::node::timers::saturating_add;
use crate::proto::supervision::Shutdown;

impl Core {
    pub(crate) fn set_handoff(&self, handoff: Arc<Handoff>) {
        self.lifecycle.lock().extras.handoff = Some(handoff);
    }

    pub(crate) fn handoff(&self) -> Option<Arc<Handoff>> {
        self.lifecycle.lock().extras.handoff.clone()
    }

    pub(crate) fn note_name_claim(&self) {
        self.milestones.record(Milestone::ClaimedName);
    }

    #[inline]
    pub(crate) fn has_claimed_name(&self) -> bool {
        self.milestones.has(Milestone::ClaimedName)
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

    pub(crate) fn finish_by(&self) -> Option<Instant> {
        self.lifecycle.lock().extras.finish_by
    }

    /// Records how much time the actor has to stop, so that its continuations leave some for `terminate`. The earliest limit holds.
    pub(crate) fn limit_stop(&self, within: Duration) {
        let end = saturating_add(Instant::now(), time_before_terminate(within));
        let mut lifecycle = self.lifecycle.lock();
        if lifecycle.extras.finish_by.is_none_or(|known| end < known) {
            lifecycle.extras.finish_by = Some(end);
        }
    }

    /// Limits a stop to the child's `shutdown` time, unless it has a limit. A supervisor on another node cannot set one.
    pub(crate) fn limit_stop_by_default(&self) {
        if let Some(Shutdown::After(time)) = self.shutdown_time()
            && self.finish_by().is_none()
        {
            self.limit_stop(time);
        }
    }

    pub(crate) fn note_drained(&self, outcome: Drained) {
        self.lifecycle.lock().drained = Some(outcome);
    }
}
