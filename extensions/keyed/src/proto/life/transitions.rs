//! How each event changes the phase of a key, and which actions follow from it.

use std::time::Duration;

use starlings_runtime::internal::hosting::Need;
use starlings_runtime::internal::services::START_PAUSE;
use starlings_runtime::{AnyPid, NodeInstance};

use super::{
    Action, Between, Check, Context, End, Event, FAILURES_MAX, Gated, Instance, Life, Link, Pause,
    Phase, RemoteInstance, Removed, Request, Stopping, Target, Unstarted,
};
use crate::proto::window::TICK;
use crate::proto::wire::{Failure, Refusal};

impl<H, C, G> Life<H, C, G> {
    pub(crate) fn handle(&mut self, event: Event<H, C, G>, cx: &mut Context<H, C, G>) {
        match event {
            Event::Requested(request) => self.on_requested(request, cx),
            Event::Prompted => self.resume(cx),
            Event::Reconnected => self.forget_failure(cx.now),
            Event::Created { instance, gate, request } => {
                self.on_created(instance, gate, request, cx);
            }
            Event::Admitted => self.on_admitted(cx),
            Event::Started { id, at } => self.on_started(id, at, cx),
            Event::StopRequested { patience } => self.on_stop_requested(patience, cx),
            Event::Ended { id, end } => self.on_ended(id, end, cx),
            Event::Finished { failures, end } => self.on_finished(failures, end, cx),
            Event::Noted { on, until: Some(until), settling } => {
                self.on_remote_running(on, until, settling);
            }
            Event::Noted { on, until: None, .. } => self.on_remote_exited(&on, cx),
            Event::Elapsed(check) => self.on_elapsed(&check, cx),
        }
    }

    /// When [`Event::Elapsed`] is due.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let remote = self.remote().map(|remote| match remote.link {
            Link::Down { until } => until.min(remote.until),
            Link::Up | Link::Lost => remote.until,
        });
        let check = self.stopping().map(|stopping| stopping.check_at);
        earlier(earlier(remote, check), self.pause().map(|pause| pause.until))
    }

    fn on_requested(&mut self, request: Request<C>, cx: &mut Context<H, C, G>) {
        if let Some(pid) = self.settling(cx) {
            cx.outbox.push(Action::Answer(request.caller, Ok(Target::Settling(pid))));
        } else if let Some(pause) = self.pause()
            && let Some(failure) = &pause.failure
        {
            cx.outbox.push(Action::Answer(request.caller, Err(Refusal::Start(failure.clone()))));
        } else {
            self.serve(request, cx);
        }
    }

    fn on_created(
        &mut self,
        instance: Instance<H>,
        gate: Option<G>,
        request: Option<Request<C>>,
        cx: &mut Context<H, C, G>,
    ) {
        let unstarted = Unstarted { instance, callers: Vec::new() };
        if let Some(gate) = gate
            && let Some(between) = self.between_mut()
        {
            between.next = Some(Box::new(Gated { unstarted, gate }));
        } else {
            self.phase = Phase::Starting(unstarted);
        }

        self.queue(cx);
        if let Some(request) = request {
            self.serve(request, cx);
        }
    }

    fn on_admitted(&mut self, cx: &mut Context<H, C, G>) {
        // The key may have become blocked while it waited for the window.
        if !self.may_start(cx) {
            return;
        }
        let Some(Removed { instance, callers, gate, .. }) = self.remove_current() else { return };

        if let Some(gate) = gate {
            cx.outbox.push(Action::Start { id: instance.id, gate });
        }
        self.phase = Phase::Starting(Unstarted { instance, callers });
    }

    fn on_started(&mut self, id: u64, at: Duration, cx: &mut Context<H, C, G>) {
        if !self.has_current(id) {
            return;
        }
        let Some(mut removed) = self.remove_current() else { return };

        let answer = match &removed.instance.pid {
            Some(pid) if cx.is_open => Ok(Target::Current(pid.clone())),
            Some(_) | None => Err(Refusal::Later),
        };
        removed.answer(&answer, cx);
        self.phase = Phase::Running { instance: removed.instance, used_at: at, handled: 0 };
    }

    fn on_remote_running(&mut self, on: NodeInstance, until: Duration, settling: Option<u64>) {
        let has_settled = self.remote().is_some_and(|remote| remote.settling.is_none());
        let settling = if has_settled { None } else { settling };
        self.remote = Some(Box::new(RemoteInstance { on, until, settling, link: Link::Up }));
    }

    fn on_remote_exited(&mut self, on: &NodeInstance, cx: &mut Context<H, C, G>) {
        if self.remote().is_some_and(|remote| remote.on == *on) {
            self.remote = None;
            self.resume(cx);
        }
    }

    fn on_stop_requested(&mut self, patience: Duration, cx: &mut Context<H, C, G>) {
        if self.active().is_none() {
            self.discard_next(cx);
            self.set_pause(None);
            return;
        }

        let Some(mut removed) = self.remove_current() else { return };
        removed.answer(&Err(Refusal::Later), cx);
        if let Some(pid) = removed.instance.pid.clone() {
            cx.outbox.push(Action::Drain { pid, patience });
        }

        let stopping = Some(Box::new(Stopping {
            instance: removed.instance,
            is_late: false,
            since: cx.now,
            check_at: cx.now + patience.max(TICK),
            is_overdue: false,
            terminating_since: None,
        }));
        self.phase = Phase::Between(Between { stopping, pause: None, next: None });
    }

    /// An instance that was discarded is not known any more.
    fn on_ended(&mut self, id: u64, end: End, cx: &mut Context<H, C, G>) {
        let is_current = self.has_current(id);
        let removed = if is_current { self.remove_current() } else { self.remove_stopping(id) };
        let Some(mut removed) = removed else { return };

        let refusal = match &end {
            End::FailedStart { failure, .. } | End::Repeated { failure, .. } if cx.is_open => {
                Refusal::Start(failure.clone())
            }
            End::FailedStart { .. }
            | End::OutdatedStart
            | End::Repeated { .. }
            | End::Exit { .. } => Refusal::Later,
        };
        removed.answer(&Err(refusal), cx);

        let failures = removed.instance.failures;
        cx.outbox.push(Action::Collect(removed));
        if is_current {
            cx.outbox.push(Action::Invalidate);
        }
        cx.outbox.push(Action::Finish { failures, end });
    }

    fn on_finished(&mut self, failures: u32, end: End, cx: &mut Context<H, C, G>) {
        // A shard that is leaving needs no pause.
        if !cx.is_open {
            return;
        }

        match end {
            End::FailedStart { failure, counts } => {
                self.begin_pause(Some(failure), failures + u32::from(counts), START_PAUSE, cx);
            }
            End::Repeated { failure, was_used, pause } => {
                let failures = if was_used { 0 } else { failures + 1 };
                self.begin_pause(Some(failure), failures, pause, cx);
            }
            // A sender, the backlog or `keep` would start the next instance at once, and it could exit in the same way.
            End::Exit { was_used: false, is_young } if is_young || cx.has_backlog => {
                self.begin_pause(None, failures + 1, START_PAUSE, cx);
            }
            End::Exit { is_young: true, .. } if cx.is_kept => {
                self.begin_pause(None, 0, START_PAUSE, cx);
            }
            End::OutdatedStart | End::Exit { .. } => self.resume(cx),
        }
    }

    fn begin_pause(
        &mut self,
        failure: Option<Failure>,
        failures: u32,
        time: Duration,
        cx: &mut Context<H, C, G>,
    ) {
        // A successor that is already waiting gives its casts back, so that they wait with the key.
        self.discard_next(cx);

        if failures >= FAILURES_MAX {
            let why: &str = match &failure {
                Some(failure) => &failure.text,
                None => "the actor exits before it handles a message",
            };
            cx.outbox.push(Action::DropBacklog(why.to_owned()));
        }

        let failures = failures % FAILURES_MAX;
        self.set_pause(Some(Pause { until: cx.now + time, failure, failures }));
    }

    /// Lets the callers during a pause wait for the next start, instead of failing as the last one did. A resident's
    /// backoff is too long to wait for.
    fn forget_failure(&mut self, now: Duration) {
        if let Some(pause) = self.between_mut().and_then(|between| between.pause.as_mut())
            && pause.until <= now + START_PAUSE
        {
            pause.failure = None;
        }
    }

    fn on_elapsed(&mut self, check: &Check, cx: &mut Context<H, C, G>) {
        let has_lapsed = self.expire_remote(cx.now);
        if self.pause().is_some_and(|pause| pause.until <= cx.now) {
            // First, so that the new instance takes over the count of failures.
            self.create_if_wanted(cx);
            self.set_pause(None);
            self.queue(cx);
        } else if has_lapsed {
            self.resume(cx);
        }

        if let Some(stopping) = self.stopping_mut()
            && stopping.check_at <= cx.now
        {
            if let Some(action) = stopping.check(cx.now, check) {
                cx.outbox.push(action);
            }
            if stopping.is_late {
                cx.outbox.push(Action::RenewNote);
            }
        }
    }

    /// Stops waiting for a late instance whose note has expired, or whose node has not reconnected. Returns whether it did.
    fn expire_remote(&mut self, now: Duration) -> bool {
        let Some(remote) = &mut self.remote else { return false };
        if remote.until <= now {
            self.remote = None;
            return true;
        }
        if let Link::Down { until } = remote.link
            && until <= now
        {
            remote.link = Link::Lost;
            return true;
        }
        false
    }

    /// Answers a caller, or makes it wait for the current instance, which is created if necessary.
    fn serve(&mut self, request: Request<C>, cx: &mut Context<H, C, G>) {
        let mut pid = self.use_running(cx.now);
        if pid.is_none() && request.need == Need::Mailbox {
            // An instance has its mailbox before `init` has finished.
            pid = self.current().and_then(|instance| instance.pid.clone());
        }

        if let Some(pid) = pid {
            cx.outbox.push(Action::Answer(request.caller, Ok(Target::Current(pid))));
        } else if let Some(callers) = self.callers() {
            callers.push(request.caller);
        } else {
            self.create(Some(request), cx);
        }
    }

    /// Does what is due after something has stopped blocking the key, or has come to need an instance.
    fn resume(&mut self, cx: &mut Context<H, C, G>) {
        if cx.is_open && self.pause().is_none() {
            self.queue(cx);
            self.create_if_wanted(cx);
        }
    }

    fn create_if_wanted(&mut self, cx: &mut Context<H, C, G>) {
        if cx.is_open && (cx.is_kept || cx.has_backlog) && self.current().is_none() {
            self.create(None, cx);
        }
    }

    fn create(&mut self, request: Option<Request<C>>, cx: &mut Context<H, C, G>) {
        // Accepted casts are not dropped for lack of room.
        if cx.is_full && self.census().actors == 0 && !cx.has_backlog {
            cx.outbox.push(Action::RefuseAsFull(request.map(|request| request.caller)));
            return;
        }

        let failures = self.pause().map_or(0, |pause| pause.failures);
        let must_wait = !cx.is_window_free || self.is_blocked(cx);
        cx.outbox.push(Action::Create { failures, must_wait, request });
    }

    fn queue(&mut self, cx: &mut Context<H, C, G>) {
        if self.may_start(cx) {
            cx.outbox.push(Action::Queue);
        }
    }

    fn discard_next(&mut self, cx: &mut Context<H, C, G>) {
        if let Some(mut removed) = self.remove_current() {
            removed.answer(&Err(Refusal::Later), cx);
            cx.outbox.push(Action::Discard(removed));
        }
    }

    fn may_start(&mut self, cx: &Context<H, C, G>) -> bool {
        self.current().is_some() && !self.is_blocked(cx)
    }

    /// Whether another instance may be running, or has just failed.
    fn is_blocked(&mut self, cx: &Context<H, C, G>) -> bool {
        let Some(between) = self.between() else { return true };
        if between.stopping.is_some() || between.pause.is_some() {
            return true;
        }

        let Some(remote) = &mut self.remote else { return false };
        remote.update_link(cx.now, cx.is_connected);
        remote.may_be_running()
    }

    /// Returns the stopping instance, here or on an earlier host, if it still receives the key's messages.
    fn settling(&mut self, cx: &Context<H, C, G>) -> Option<AnyPid> {
        if let Some(stopping) = &self.between()?.stopping
            && !stopping.is_late
        {
            return if cx.is_settling { stopping.instance.pid.clone() } else { None };
        }

        let remote = self.remote.as_mut()?;
        remote.update_link(cx.now, cx.is_connected);
        if !remote.may_be_running() {
            return None;
        }
        let serial = remote.settling?;
        Some(AnyPid::unbound(remote.on.clone(), serial))
    }
}

fn earlier(one: Option<Duration>, other: Option<Duration>) -> Option<Duration> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (only, None) | (None, only) => only,
    }
}
