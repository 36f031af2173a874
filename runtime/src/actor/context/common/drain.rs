//! An actor's part in a [drain](crate::drain): which of its work counts, and when it may exit.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::Common;
use crate::actor::activity::Activity;
use crate::actor::cell::ActorRecord;
use crate::actor::events::Info;
use crate::actor::lifecycle::Core;
use crate::actor::tasks::StreamMarker;
use crate::actor::timers::ActorTimers;
use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::diagnostics::problems::Problem;
use crate::drain::quiescence::Scope;
use crate::drain::{CheckDrained, DeferredReplies, DrainMarker, recheck_until_exit};
use crate::hosting::handoff::Handoff;
use crate::node::timers::{TimerAction, saturating_add};
use crate::proto::retry::RECHECK_INTERVAL;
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

    /// Consumes the events of [`drain`](crate::drain), and returns any other event.
    pub(super) fn consume_drain_event(
        &mut self,
        cell: &dyn ActorRecord,
        info: Info,
    ) -> Option<Info> {
        if info.is::<CheckDrained>() {
            self.check_drained(cell);
            return None;
        }

        match info.downcast::<DrainMarker>() {
            Ok(DrainMarker::ReviewReplies) => {
                self.deferred().is_review_due = false;
                self.review_replies(cell);
                None
            }
            Ok(mark) => {
                self.on_marker(cell, mark);
                None
            }
            Err(other) => Some(other),
        }
    }

    /// Lets a draining actor exit, or arranges the next check if it still has work.
    fn check_drained(&mut self, cell: &dyn ActorRecord) {
        if let Some(extras) = &mut *self.extras
            && extras.handoff.as_deref().is_some_and(Handoff::is_settling)
        {
            extras.is_exiting = true;
        }

        if self.owes_calls() {
            self.review_replies(cell);
        }

        if self.has_ready_items() && !self.holds_streams() && Instant::now() < self.end_of_reading()
        {
            cell.mailbox().push_info(Info::new(CheckDrained));
        } else if self.awaits_replies() {
            self.check_after_replies(cell);
        } else if self.settles_for_continuations() && !cell.core().is_exiting() {
            self.check_after_continuations(cell);
        } else {
            cell.core().note_closing();
            self.exit_after_continuations(cell);
            if let Some(handoff) = self.handoff() {
                handoff.end_settling(&self.node);
            }
        }
    }

    fn owes_calls(&self) -> bool {
        self.owed().is_some_and(|owed| owed.calls.has_any())
    }

    /// Stops waiting for the replies whose callers have given up, unless a task or a continuation may still be doing their work.
    /// Nothing reports when a caller gives up, so the review repeats while any reply is owed.
    fn review_replies(&mut self, cell: &dyn ActorRecord) {
        if !self.has_tasks() && !self.has_continuations() {
            self.deferred().release_abandoned();
        }

        let owes_calls = self.owes_calls();
        if let Some(activity) = cell.activity() {
            activity.note_owed_replies(owes_calls);
        }

        if owes_calls
            && !self.deferred().is_review_due
            && let Some(cell) = self.node.cell(cell.core().pid().serial())
        {
            self.deferred().is_review_due = true;
            let review = move || cell.push_info(Info::new(DrainMarker::ReviewReplies));
            self.node
                .set_timer(Instant::now() + RECHECK_INTERVAL, TimerAction::Run(Box::new(review)));
        }
    }

    /// When a draining actor stops waiting for the ready items of its streams. The first call fixes that time.
    fn end_of_reading(&mut self) -> Instant {
        let end = saturating_add(Instant::now(), self.reading_time());
        *self.deferred().reads_items_until.get_or_insert(end)
    }

    /// A stream may stay ready for ever, while callers wait for the successor of an actor that moves. So such an actor reads
    /// for only half of its time. Any other drain is ended by whoever has asked for it.
    fn reading_time(&self) -> Duration {
        let Some(handoff) = self.handoff() else { return Duration::MAX };
        let Some(mut time) = handoff.work_time_left() else { return Duration::MAX };

        // A singleton has the time of its node's whole drain, which its callers would not outlast.
        if handoff.recipient().kind.is_none() {
            time = time.min(CALL_TIMEOUT_DEFAULT);
        }
        time.min(self.node.work_time_left()) / 2
    }

    /// Queues a check for when the replies that the actor owes have been sent, unless the drain is waiting for them already.
    fn check_after_replies(&mut self, cell: &dyn ActorRecord) {
        if self.deferred().is_awaited {
            return;
        }

        let Some(cell) = self.node.cell(cell.core().pid().serial()) else { return };
        let owed = self.deferred();
        owed.is_awaited = true;
        owed.calls.keep(DrainMarker::Drain(Arc::downgrade(&cell)));
        if owed.streams.has_any() {
            owed.streams.keep(DrainMarker::Drain(Arc::downgrade(&cell)));
            self.node.run(recheck_until_exit(cell));
        }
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

    /// Called when a handler starts a continuation.
    pub(crate) fn note_new_continuation(&mut self, cell: &dyn ActorRecord) {
        let is_settling = self.extras.as_ref().is_some_and(|extras| extras.is_exiting);
        let owed = self.deferred();
        if owed.awaits_continuations {
            owed.hold.on_passed_on(Duration::MAX);
        }

        // Steady traffic must not keep the mailbox of a settling actor open.
        if is_settling && !owed.has_late_continuation {
            owed.has_late_continuation = true;
            cell.mailbox().push_info(Info::new(CheckDrained));
        }
    }

    pub(crate) fn has_continuations(&self) -> bool {
        self.owed().is_some_and(|owed| owed.continuations.has_any())
    }

    /// Reports the continuations that an exiting actor drops, and the backlogs of streams that a drain has not finished.
    pub(super) fn report_cut_off(&self, core: &Core) {
        let tasks = &self.started().tasks;
        let continuations = tasks.count_continuations();
        if continuations > 0 {
            let problem = Problem::loss("ContinuationDropped", core.type_name(), &"")
                .described("the actor exited before the closures of `cx.then` had run");
            self.node.report_problem(problem.of(core.pid()).times(continuations as u64));
            if self.was_draining() {
                tracing::warn!(node = %self.node.name(), pid = %core.pid(), kind = core.type_name(), "an actor stopped before its `cx.then` had finished: if it ran out of time, allow more for the stop, or run endless work with `cx.task`");
            }
        }

        let backlogs = tasks.count_backlogs();
        if backlogs > 0 && (self.was_draining() || core.drained().is_some()) {
            let problem = Problem::loss("StreamCutOff", core.type_name(), &"")
                .described("the actor stopped while it was reading the backlogs of these streams");
            self.node.report_problem(problem.of(core.pid()).times(backlogs as u64));
            tracing::warn!(node = %self.node.name(), pid = %core.pid(), kind = core.type_name(), "an actor stopped while it was reading the backlog of a `cx.stream`: allow more time for the stop, or use `cx.send_every` for periodic work");
        }
    }

    fn was_draining(&self) -> bool {
        let has_waited = self.owed().is_some_and(|owed| {
            owed.is_awaited || owed.awaits_continuations || owed.reads_items_until.is_some()
        });
        has_waited
            || self.handoff().is_some_and(Handoff::is_asked_to_exit)
            || self.node.is_draining()
    }

    /// Whether a drain asks for timers to be held back, and no caller or reader may be waiting for one.
    #[inline]
    pub(super) fn holds_timers(&self, cell: &dyn ActorRecord) -> bool {
        let Some(owed) = self.owed() else { return false };
        let is_asked =
            owed.hold.is_active() || owed.watch.upgrade().is_some_and(|watch| watch.holds_timers());
        is_asked
            && !cell.activity().is_some_and(Activity::is_built_in)
            && !owed.calls.has_any()
            && !self.has_working_streams()
            && cell.fill().postponed == 0
    }

    /// Whether a drained actor stays only for its continuations, while its events keep starting new ones. It had read all ready
    /// items before, so it need not take those that have arrived since.
    fn holds_streams(&self) -> bool {
        self.owed().is_some_and(|owed| owed.hold.is_active())
    }

    /// Delays the event of a timer or of a held stream, and returns any other event.
    #[cold]
    pub(super) fn hold_back(&self, cell: &dyn ActorRecord, info: Info) -> Option<Info> {
        if info.is::<StreamMarker>() && self.holds_streams() {
            let cell = self.node.cell(cell.core().pid().serial())?;
            let requeue = TimerAction::Run(Box::new(move || cell.push_info(info)));
            self.node.set_timer(Instant::now() + RECHECK_INTERVAL, requeue);
            return None;
        }

        let is_held = self.timers().is_some_and(|timers| timers.hold_back(&info));
        if is_held { None } else { Some(info) }
    }

    /// Reports the work outside of the mailbox to a watch, and keeps its marker until the actor has sent the replies that it owes.
    fn on_marker(&mut self, cell: &dyn ActorRecord, mut mark: DrainMarker) {
        let DrainMarker::Round(marker) = &mut mark else { return };
        let Some(marker) = Arc::get_mut(marker) else { return };
        if marker.scope != Scope::Idle && self.started.get().is_some() {
            self.deferred().watch = Weak::clone(&marker.watch);
        }

        if marker.scope != Scope::Idle && self.owes_calls() {
            self.review_replies(cell);
        }

        let may_reply = marker.scope == Scope::Node || self.has_tasks_or_timers();
        let awaits_replies = may_reply && self.owes_calls();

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
