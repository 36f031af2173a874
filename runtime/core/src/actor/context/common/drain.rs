//! An actor's part in a [drain](crate::life::draining): which of its work counts, and when it may exit.

use std::sync::Arc;

use super::Common;
use crate::actor::info::Info;
use crate::actor::timing::ActorTimers;
use crate::life::activity::Activity;
use crate::life::cell::ActorRecord;
use crate::life::draining::{CheckDrained, DeferredReplies, DrainMarker, recheck_until_exit};
use crate::life::handoff::Handoff;
use crate::life::quiet::Scope;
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

    /// Consumes the events of [`draining`](crate::life::draining), and returns any other event.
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
        if !self.awaits_replies() {
            let reason = self.handoff().and_then(Handoff::drain_reason);
            cell.core().note_closing();
            cell.mailbox().drain(reason.unwrap_or(ExitReason::Shutdown));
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

    /// Reports the work that is left to a round, and keeps its marker until the actor has sent the replies that it owes.
    fn on_marker(&mut self, cell: &dyn ActorRecord, marker: DrainMarker) {
        let DrainMarker::Round { watch, .. } = &marker else { return };
        let Some(watch) = watch.upgrade() else { return };
        if self.timers().is_some() {
            self.deferred().watch = Arc::downgrade(&watch);
        }

        let has_streams = self.has_working_streams() && watch.scope != Scope::Owner;
        if has_streams || (self.has_tasks() && cell.fill().postponed > 0) {
            watch.note_waiting_work();
        }

        let may_reply = watch.scope == Scope::Node || self.has_tasks_or_timers();
        if may_reply && self.owed().is_some() {
            self.deferred().calls.keep(marker);
        }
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
