//! The parts of a lifecycle that are allocated only for the actors that need them.

use std::sync::Arc;

use tokio::time::Instant;

use super::replaced::LostNames;
use super::{Core, ExitWaiter, Lifecycle};
use crate::actor::restart_state::LentSlot;
use crate::actor::tasks::TasksStopped;
use crate::hosting::handoff::{BusyCount, Handoff};
use crate::lazy::{LazyBox, Unset};
use crate::spawn::Options;

/// The parts of the lifecycle that a plain actor does not have.
#[derive(Default)]
pub(super) struct Extras {
    pub(super) exit_waiters: Vec<ExitWaiter>,
    /// The length of `exit_waiters` after the last sweep.
    pub(super) swept_len: usize,
    /// The actor's cancelled tasks that have not stopped yet.
    pub(super) stopping_tasks: Option<TasksStopped>,
    /// What an actor with a key or a cluster name passes on to its successor.
    pub(super) handoff: Option<Arc<Handoff>>,
    pub(super) slot: Option<LentSlot>,
    /// The tasks, one-shot timers and deferred replies of a member of a unit.
    pub(super) work: BusyCount,
    /// When a stop with a time limit ceases to wait for continuations.
    pub(super) finish_by: Option<Instant>,
    pub(super) lost_names: Option<Box<LostNames>>,
}

impl Unset for Extras {
    const UNSET: &'static Self = &Self {
        exit_waiters: Vec::new(),
        swept_len: 0,
        stopping_tasks: None,
        handoff: None,
        slot: None,
        work: BusyCount::ZERO,
        finish_by: None,
        lost_names: None,
    };
}

impl Extras {
    /// Keeps the slot that a supervisor may lend, in which the actor leaves state for its next instance.
    #[inline]
    pub(super) fn for_spawn(options: &Options) -> LazyBox<Self> {
        let mut extras = LazyBox::<Self>::default();
        if let Some(slot) = &options.slot {
            extras.get_or_allocate().slot = Some(slot.clone());
        }
        extras
    }
}

impl Lifecycle {
    /// Tasks and exit waiters are recorded in `extras`, so an actor that has never allocated `extras` has none.
    #[inline]
    pub(super) fn may_have_tasks_or_waiters(&self) -> bool {
        self.extras.is_allocated()
    }
}

impl Core {
    /// Records the tasks that must stop before the exit is reported.
    pub(crate) fn set_stopping_tasks(&self, stopped: TasksStopped) {
        self.lifecycle.lock().extras.stopping_tasks = Some(stopped);
    }

    pub(crate) fn take_stopping_tasks(&self) -> Option<TasksStopped> {
        self.lifecycle.lock().extras.if_allocated()?.stopping_tasks.take()
    }

    /// The slot in which the actor leaves state for its next instance, if its supervisor provides one.
    pub(crate) fn slot(&self) -> Option<LentSlot> {
        self.lifecycle.lock().extras.slot.clone()
    }
}
