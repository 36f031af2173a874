//! The time between the end of an actor's own code and its exit, in which it waits for its tasks and its
//! [children](crate::actor::child_exits).

use super::{Core, ExitState, NotifyAt};
use crate::actor::tasks::TasksStopped;
use crate::proto::links::Children;
use crate::proto::supervision::Shutdown;
use crate::reason::ExitReason;

impl Core {
    /// Records the tasks that must stop before the exit is reported.
    pub(crate) fn set_stopping_tasks(&self, stopped: TasksStopped) {
        self.lifecycle.lock().extras.stopping_tasks = Some(stopped);
    }

    pub(crate) fn take_stopping_tasks(&self) -> Option<TasksStopped> {
        self.lifecycle.lock().extras.if_set()?.stopping_tasks.take()
    }

    /// Changes the record of the actor's children. Returns `None` if the actor takes no more children.
    pub(crate) fn with_children<T>(&self, change: impl FnOnce(&mut Children) -> T) -> Option<T> {
        self.with_bonds(|bonds| {
            (!bonds.family.is_closed).then(|| change(&mut bonds.family.children))
        })
        .ok()?
    }

    /// Called when the actor's own code has ended. Returns whether its exit must wait for tasks or children. If so, `reason`
    /// is fixed as the exit reason unless one is already decided, so that later signals cannot change it.
    pub(crate) fn must_delay_exit(&self, reason: &ExitReason) -> bool {
        let lifecycle = &mut *self.lifecycle.lock();
        let family = lifecycle.bonds.as_mut().map(|bonds| &mut bonds.family);
        if lifecycle.extras.stopping_tasks.is_none()
            && family.as_ref().is_none_or(|family| family.children.is_empty())
        {
            if let Some(family) = family {
                family.is_closed = true;
            }
            return false;
        }
        if matches!(lifecycle.exit_state, ExitState::Running) {
            lifecycle.exit_state = ExitState::Decided(reason.clone().into());
        }
        true
    }

    /// Returns the exit reason and the children of an actor whose exit was delayed, unless it has no children.
    pub(crate) fn begin_lingering(&self) -> Option<(ExitReason, Children)> {
        let lifecycle = &mut *self.lifecycle.lock();
        let ExitState::Decided(reason) = &lifecycle.exit_state else { return None };
        let family = &mut lifecycle.bonds.as_mut()?.family;
        family.is_closed = true;
        let children = Some(std::mem::take(&mut family.children)).filter(|it| !it.is_empty())?;
        let reason = reason.to_reason().bounded();
        lifecycle.exit_state =
            ExitState::Lingering { reason: reason.clone().into(), has_released_callers: false };
        Some((reason, children))
    }

    /// The exit reason of an actor that is only waiting for its children.
    pub(crate) fn lingering_reason(&self) -> Option<ExitReason> {
        match &self.lifecycle.lock().exit_state {
            ExitState::Lingering { reason, .. } => Some(reason.to_reason()),
            ExitState::Running | ExitState::Decided(_) | ExitState::Exited(_) => None,
        }
    }

    /// Fails the calls that a lingering actor has left unanswered. Returns `false` if the actor is not lingering, or has
    /// done so before.
    pub(crate) fn release_callers(&self) -> bool {
        let mut lifecycle = self.lifecycle.lock();
        let ExitState::Lingering { reason, has_released_callers: is_done @ false } =
            &mut lifecycle.exit_state
        else {
            return false;
        };
        *is_done = true;
        let reason = reason.to_reason();
        let waiters = lifecycle.take_waiters(NotifyAt::Unanswerable);
        drop(lifecycle);
        for waiter in waiters {
            (waiter.notify)(&reason);
        }
        true
    }

    /// The actor's shutdown time, if a supervisor started it and it has not exited.
    pub(crate) fn shutdown(&self) -> Option<Shutdown> {
        self.read_bonds(|bonds| bonds.family.shutdown)?
    }

    /// Whether the actor's code has ended, or will end at its next await point.
    pub(crate) fn is_doomed(&self) -> bool {
        !matches!(self.lifecycle.lock().exit_state, ExitState::Running)
    }

    /// Whether the actor's code and its tasks have ended.
    pub(crate) fn has_stopped(&self) -> bool {
        matches!(
            self.lifecycle.lock().exit_state,
            ExitState::Lingering { .. } | ExitState::Exited(_)
        )
    }
}
