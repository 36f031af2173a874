//! An actor's part in a [drain](crate::drain): which of its work counts, and when it may exit.

use std::sync::{Arc, Weak};

use super::Common;
use crate::actor::cell::ActorRecord;
use crate::actor::events::Info;
use crate::actor::lifecycle::Core;
use crate::actor::timers::ActorTimers;
use crate::diagnostics::activity::Activity;
use crate::drain::quiescence::Scope;
use crate::drain::{CheckDrained, DeferredReplies, DrainMarker, recheck_until_exit};
use crate::hosting::handoff::Handoff;
use crate::proto::stop::Finding;
use crate::reason::ExitReason;

impl Common {
    #[inline]
    pub(super) fn owed(&self) -> Option<&DeferredReplies> {
        self.extras.as_ref()?.deferred.as_deref()
    }

    /// Makes a draining actor check whether it may exit, after a task or a stream has ended. The check is queued instead of
    /// run at once, because the handler of that event may start another task.
    pub(super) fn queue_drain_check(&self, cell: &dyn ActorRecord) {
        if self.owed().is_some_and(|owed| owed.is_awaited) {
            cell.mailbox().push_info(Info::new(CheckDrained));
        }
    }

    /// Whether the actor owes replies that a task, a stream or a timer may send. An exit does not wait for those that
    /// only a new message could complete.
    pub(super) fn awaits_replies(&self) -> bool {
        let Some(owed) = self.owed() else { return false };
        let has_streams = if self.node.is_leaving() {
            self.has_working_streams()
        } else {
            owed.streams.has_any() && self.has_background_work()
        };
        (owed.calls.has_any() || has_streams) && self.has_tasks_or_timers()
    }

    /// Consumes the events of [`draining`](crate::drain), and returns any other event.
    pub(super) fn consume_drain_event(
        &mut self,
        cell: &dyn ActorRecord,
        info: Info,
    ) -> Option<Info> {
        if !info.is::<CheckDrained>() {
            return match info.downcast::<DrainMarker>() {
                Ok(mark) => {
                    self.on_marker(cell, mark);
                    None
                }
                Err(other) => Some(other),
            };
        }
        if let Some(extras) = &mut *self.extras {
            extras.is_exiting |=
                extras.handoff.as_ref().is_some_and(|handoff| handoff.is_settling());
        }

        // An instance that is too slow to hand over is killed, so an endless stream would cost it its state.
        if self.has_ready_items() && !self.handoff().is_some_and(Handoff::is_asked_to_exit) {
            cell.mailbox().push_info(Info::new(CheckDrained));
        } else if !self.awaits_replies() {
            if self.settles_for_continuations() && !cell.core().is_exiting() {
                self.check_after_continuations(cell);
                return None;
            }

            cell.core().note_closing();
            self.exit_after_continuations(cell);
            if let Some(handoff) = self.handoff() {
                handoff.end_settling(&self.node);
            }
        } else if !std::mem::replace(&mut self.deferred().is_awaited, true) {
            let cell = self.node.cell(cell.core().pid().serial())?;
            let DeferredReplies { calls, streams, .. } = self.deferred();
            calls.keep(DrainMarker::Drain(Arc::downgrade(&cell)));
            if streams.has_any() {
                streams.keep(DrainMarker::Drain(Arc::downgrade(&cell)));
                self.node.run(recheck_until_exit(cell));
            }
        }
        None
    }

    /// Shuts the mailbox, and lets the actor exit once it has neither messages nor continuations.
    fn exit_after_continuations(&mut self, cell: &dyn ActorRecord) {
        if cell.mailbox().shut() {
            // The messages that arrived while the actor settled may start continuations.
            cell.mailbox().push_info(Info::new(CheckDrained));
        } else if self.has_continuations() {
            self.check_after_continuations(cell);
        } else {
            let reason = self.handoff().and_then(Handoff::drain_reason);
            cell.mailbox().drain(reason.unwrap_or(ExitReason::Shutdown));
        }
    }

    /// Queues a check for when the current continuations have ended, instead of one after each task.
    fn check_after_continuations(&mut self, cell: &dyn ActorRecord) {
        let Some(cell) = self.node.cell(cell.core().pid().serial()) else { return };
        let owed = self.deferred();
        owed.is_awaited = false;
        owed.awaits_continuations = true;
        owed.continuations.keep(DrainMarker::Drain(Arc::downgrade(&cell)));
    }

    fn settles_for_continuations(&self) -> bool {
        self.owed().is_some_and(|owed| owed.continuations.has_any() && !owed.has_late_continuation)
            && self.handoff().is_some_and(Handoff::is_settling)
    }

    /// Called when a handler starts a continuation. Steady traffic must not keep the mailbox of a settling actor open.
    pub(crate) fn note_new_continuation(&mut self, cell: &dyn ActorRecord) {
        if self.extras.as_ref().is_some_and(|extras| extras.is_exiting)
            && !std::mem::replace(&mut self.deferred().has_late_continuation, true)
        {
            cell.mailbox().push_info(Info::new(CheckDrained));
        }
    }

    pub(super) fn has_continuations(&self) -> bool {
        self.owed().is_some_and(|owed| owed.continuations.has_any())
    }

    /// Warns if the actor exits with continuations although it was being drained.
    pub(super) fn log_cut_off(&self, core: &Core) {
        let has_waited = |owed: &DeferredReplies| owed.is_awaited || owed.awaits_continuations;
        if self.has_continuations()
            && (self.owed().is_some_and(has_waited)
                || self.handoff().is_some_and(Handoff::is_asked_to_exit)
                || self.node.is_draining())
        {
            tracing::warn!(node = %self.node.name(), pid = %core.pid(), kind = core.type_name(), "an actor stopped before its `cx.then` had finished: if it ran out of time, allow more for the stop, or run endless work with `cx.task`");
        }
    }

    /// Holds back a due timer if a drain asks for that, and no caller or reader may be waiting for the timer.
    pub(super) fn holds_back(&self, cell: &dyn ActorRecord, info: &Info) -> bool {
        let Some(owed) = self.owed() else { return false };
        owed.watch.upgrade().is_some_and(|watch| watch.holds_timers())
            && !cell.activity().is_some_and(Activity::is_built_in)
            && !owed.calls.has_any()
            && !self.has_working_streams()
            && cell.fill().postponed == 0
            && self.timers().is_some_and(|timers| timers.hold_back(info))
    }

    /// Reports the work outside of the mailbox to a watch, and keeps its marker until the actor has sent the replies that it owes.
    fn on_marker(&mut self, cell: &dyn ActorRecord, mut mark: DrainMarker) {
        let DrainMarker::Round(marker) = &mut mark else { return };
        let Some(marker) = Arc::get_mut(marker) else { return };
        if marker.scope != Scope::Idle && self.timers().is_some() {
            self.deferred().watch = Weak::clone(&marker.watch);
        }

        let may_reply = marker.scope == Scope::Node || self.has_tasks_or_timers();
        let awaits_replies = may_reply && self.owed().is_some_and(|owed| owed.calls.has_any());

        if self.is_occupied(cell, marker.scope) {
            marker.finding = Finding::Occupied;
        } else if awaits_replies || self.has_continuations() {
            marker.finding = Finding::Replied;
        }

        if self.has_continuations() {
            self.deferred().continuations.keep(mark.clone());
        }
        if awaits_replies {
            self.deferred().calls.keep(mark);
        }
    }

    fn is_occupied(&self, cell: &dyn ActorRecord, scope: Scope) -> bool {
        let has_postponed = cell.fill().postponed > 0;
        (self.has_working_streams() && scope != Scope::Owner)
            || self.has_ready_items()
            || (has_postponed && self.has_tasks())
            || (scope == Scope::Idle && (has_postponed || cell.core().is_busy()))
    }

    fn has_ready_items(&self) -> bool {
        self.started.get().is_some_and(|started| started.tasks.has_ready_items())
    }

    fn has_working_streams(&self) -> bool {
        self.owed().is_some_and(|owed| {
            owed.streams.has_any() && owed.has_working_streams(self.has_background_work())
        })
    }

    /// A periodic timer is not work, because it never ends.
    fn has_background_work(&self) -> bool {
        self.has_tasks() || self.timers().is_some_and(ActorTimers::has_one_shot)
    }

    fn has_tasks_or_timers(&self) -> bool {
        self.has_tasks() || self.timers().is_some_and(ActorTimers::has_any)
    }

    fn has_tasks(&self) -> bool {
        self.started.get().is_some_and(|started| started.tasks.has_any())
    }

    fn timers(&self) -> Option<&ActorTimers> {
        Some(self.started.get()?.timers.get()?)
    }
}
