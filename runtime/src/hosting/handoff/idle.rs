//! Decides whether a keyed actor is idle, so that its host may passivate it.

use std::sync::{Arc, Weak};

use super::{Handoff, State};
use crate::actor::cell::AnyCell;
use crate::drain::unit::IdleCheck;
use crate::node::Node;
use crate::reason::{ExitClass, ExitReason};

/// A guard that is counted while it exists, for example to keep a keyed actor from being passivated.
#[derive(Debug)]
pub(crate) struct Busy(#[expect(dead_code, reason = "its drop counts")] Arc<()>);

/// Counts values of [`Busy`].
#[derive(Default)]
pub(crate) struct BusyCount(Weak<()>);

impl BusyCount {
    pub(crate) const ZERO: Self = Self(Weak::new());

    pub(crate) fn add(&mut self) -> Busy {
        let shared = self.0.upgrade().unwrap_or_default();
        self.0 = Arc::downgrade(&shared);
        Busy(shared)
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// Methods that the service calls.
impl Handoff {
    /// Whether the actor has calls that it has started to handle, but has not answered.
    #[must_use]
    pub fn owes_replies(&self) -> bool {
        !self.state.lock().pending_replies.is_zero()
    }

    /// How many messages the actor has taken. Valid while the actor is running or being torn down.
    #[must_use]
    pub fn taken_messages(&self) -> u64 {
        let actor = self.state.lock().actor();
        actor.map_or(0, |actor| actor.fill().handled)
    }

    /// Returns how many messages the actor has taken, if it is idle. Returns `None` before it has started, while it is
    /// handling a message, while messages or callers wait for it, and while it has tasks or one-shot timers. The same
    /// goes for the local children that it owns.
    #[must_use]
    pub fn handled_at_rest(&self) -> Option<u64> {
        let state = self.state.lock();
        if state.is_busy() {
            return None;
        }
        let actor = state.actor()?;
        drop(state);

        let fill = actor.fill();
        if !fill.is_waiting || fill.postponed > 0 {
            return None;
        }
        if self.check_unit(&actor, IdleCheck::finds_work) == Some(true) {
            return None;
        }
        Some(fill.handled)
    }

    /// Whether an actor that has been at rest for long enough may be passivated. If it owns children on other nodes, those are
    /// asked first, and a later sweep finds their answer.
    #[must_use]
    pub fn confirm_idle(&self) -> bool {
        let Some(actor) = self.state.lock().actor() else { return true };
        self.check_unit(&actor, IdleCheck::confirm).unwrap_or(true)
    }

    /// Runs a check of the actor's owned children, without holding the lock. Returns `None` if it owns none.
    fn check_unit(
        &self,
        actor: &Arc<dyn AnyCell>,
        check: fn(&mut IdleCheck, &Node, &Arc<dyn AnyCell>) -> bool,
    ) -> Option<bool> {
        let node = actor.core().pid().home().owner()?;
        node.supervisor_of_unit(actor.core())?;

        let mut unit = self.state.lock().unit.take().unwrap_or_default();
        let outcome = check(&mut unit, &node, actor);
        self.state.lock().unit = Some(unit);
        Some(outcome)
    }

    /// Makes the actor exit with the reason `Idle` when it is drained.
    pub fn note_idle(&self) {
        let mut state = self.state.lock();
        state.is_idle = true;
        let actor = state.actor();
        drop(state);

        if let Some(actor) = actor {
            actor.core().note_passivated();
        }
    }

    /// Whether the actor has exited with `reason` because it was passivated. Valid while the actor is being torn down.
    #[must_use]
    pub fn was_passivated(&self, reason: &ExitReason) -> bool {
        // Most exits need not take the lock.
        if reason.class() != ExitClass::Passivation {
            return false;
        }

        let actor = self.state.lock().actor();
        actor.is_some_and(|actor| actor.core().is_passivated(reason))
    }
}

/// Methods that the actor calls.
impl Handoff {
    pub(crate) fn busy(&self) -> Busy {
        self.state.lock().work.add()
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.state.lock().is_busy()
    }

    pub(crate) fn add_pending_reply(&self) -> Busy {
        self.state.lock().pending_replies.add()
    }

    /// Returns the reason with which a drain stops the actor, if that differs from the usual one.
    pub(crate) fn drain_reason(&self) -> Option<ExitReason> {
        if self.state.lock().is_idle { Some(passivated()) } else { None }
    }
}

impl State {
    fn is_busy(&self) -> bool {
        !self.pending_replies.is_zero() || !self.work.is_zero()
    }
}

/// The exit reason of a keyed actor that is passivated.
pub(crate) fn passivated() -> ExitReason {
    ExitReason::custom(ExitReason::IDLE, ExitReason::PASSIVATED)
}
