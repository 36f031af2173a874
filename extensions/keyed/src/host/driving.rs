//! Drives the [lives](crate::proto::life) of a host's keys: reports events with their context, performs the
//! actions, and sets one timer for the earliest deadline.
//!
//! When a late actor has settled, its note is sent again to say so, and its shard gets another edition. A host never goes
//! back from the next instance to the settling one, and stops referring to a node that it has seen disconnected.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::hosting::{Handoff, Need, NodeForHosting, RelayedCall};
use starlings_runtime::internal::services::{CapturedTrace, NodeForServices, Recipient};
use starlings_runtime::{Cx, DeadLetterReason, NodeInstance, Reply};

use super::starting::Gate;
use super::table::{Life, Stage};
use super::troubles::Trouble;
use super::{Found, Host, Opened};
use crate::proto::life::{self, Check, Context, End, Request, Target};
use crate::proto::{Refusal, Shard};

type Event = life::Event<Arc<Handoff>, Caller, Gate>;
pub(super) type Removed = life::Removed<Arc<Handoff>, Caller, Gate>;
pub(super) type Action = life::Action<Arc<Handoff>, Caller, Gate>;

/// The longest time for which senders use a pid without asking again. It is half of the idle time if that is less.
const LEASE_MAX: Duration = Duration::from_secs(60);

/// The lease on the pid of a settling instance. It is short, because the loss of that instance's node changes no route.
const SETTLING_LEASE: Duration = Duration::from_millis(250);

/// A sender that waits for a pid, by the call that it has made.
pub(super) enum Caller {
    Open(Reply<Result<Opened, Refusal>>),
    Relay(RelayedCall, Reply<()>, CapturedTrace),
}

/// The timer for the earliest deadline has expired.
#[derive(Debug)]
pub(super) struct Due;

impl Caller {
    fn is_given_up(&self) -> bool {
        match self {
            Self::Open(reply) => reply.is_given_up(),
            Self::Relay(_, reply, _) => reply.is_given_up(),
        }
    }
}

impl Host {
    /// Handles a request for the pid of a key. A running key takes one lookup, and needs no context.
    pub(super) fn request(&mut self, key: &str, request: Request<Caller>, cx: &Cx<Self>) {
        let Some(shard) = self.open_shard_of(key) else {
            return self.answer(request.caller, Err(Refusal::Later));
        };

        if let Some(refusal) = self.check_resident(shard, key, cx) {
            return self.answer(request.caller, Err(refusal));
        }

        let awaits_start = request.need == Need::Started;
        if let Some(life) = self.table.shard_mut(shard).lives.get_mut(key) {
            if let Some(pid) = life.use_running(self.service.now()) {
                return self.answer(request.caller, Ok(Target::Current(pid)));
            }
            if let Some(callers) =
                life.callers().filter(|callers| callers.len() == callers.capacity())
            {
                callers.retain(|caller| !caller.is_given_up());
            }
            self.report(shard, &key.into(), Event::Requested(request), cx);
        } else if self.is_full() {
            self.report(shard, &key.into(), Event::Requested(request), cx);
        } else {
            self.start_vacant(shard, &key.into(), request, cx);
        }

        if awaits_start {
            self.starts.await_newest();
        }
    }

    /// Starts the instance of a key that has no life, on a host with room.
    ///
    /// This skips `Event::Requested`: without a predecessor, a pause or a note, that event always leads to `Action::Create`.
    /// If neither the instance nor the caller has to wait, it also skips `Event::Created`, whose only action is the answer.
    fn start_vacant(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        request: Request<Caller>,
        cx: &Cx<Self>,
    ) {
        let (instance, gate) = self.create(shard, key, 0, !self.starts.is_free());
        if gate.is_none()
            && request.need == Need::Mailbox
            && let Some(pid) = instance.pid.clone()
        {
            self.table.update(shard, key, |life| *life = Life::starting(instance));
            self.answer(request.caller, Ok(Target::Current(pid)));
        } else {
            self.report(shard, key, Event::Created { instance, gate, request: Some(request) }, cx);
        }
        self.check_skew(shard, key, cx.node());
    }

    pub(super) const fn is_full(&self) -> bool {
        self.table.census.actors >= self.rules.actors_max
    }

    /// Passes an event to the life of a key, and performs the actions.
    pub(super) fn report(&mut self, shard: Shard, key: &Arc<str>, event: Event, cx: &Cx<Self>) {
        let node = cx.node();
        let is_connected = |on: &NodeInstance| {
            on == node.instance() || node.connected_instance(&on.node).as_ref() == Some(on)
        };
        let is_kept = self.table.shard(shard).kept.contains(key);
        let mut context = Context {
            now: self.service.now(),
            is_open: self.table.stage(shard) == Stage::Open,
            is_kept,
            // Casts do not start a resident.
            has_backlog: self.table.has_backlog(shard, key)
                && (is_kept || self.residents.is_none()),
            is_full: self.is_full(),
            is_window_free: self.starts.is_free(),
            is_settling: false,
            is_connected: false,
            outbox: std::mem::take(&mut self.spare_outbox),
        };
        let may_settle = self.residents.is_none() || !self.is_stopping_for_good(shard, key);
        self.table.update(shard, key, |life| {
            context.is_settling =
                may_settle && life.stopping().is_some_and(|it| it.instance.handoff.is_settling());
            context.is_connected = life.remote().is_some_and(|it| is_connected(&it.on));
            life.handle(event, &mut context);
        });

        for action in context.outbox.drain(..) {
            self.perform(shard, key, action, cx);
        }
        self.spare_outbox = context.outbox;
        self.set_alarm(cx);
    }

    pub(super) fn on_due(&mut self, cx: &Cx<Self>) {
        let (now, node, shutdown) = (self.service.now(), cx.node(), self.rules.shutdown);
        let is_draining = node.is_leaving() && !node.is_closing();
        while let Some((at, shard, key)) = self.table.deadlines.first().cloned()
            && at <= now
        {
            let stopping = self.table.life(shard, &key).and_then(Life::stopping);
            let handoff = stopping.map(|it| &*it.instance.handoff);
            let must_end_since = if self.is_stopping_for_good(shard, &key) {
                Some(Duration::ZERO)
            } else {
                self.stop.as_ref().map(|stop| stop.asked_at)
            };
            let check = Check {
                shutdown,
                patience: self.patience(),
                must_end_since,
                may_kill: node.time_to_kill().is_none_or(|left| left <= shutdown),
                is_terminating: handoff.is_some_and(Handoff::is_terminating),
                is_awaited: is_draining && handoff.is_some_and(Handoff::owes_replies),
            };
            self.report(shard, &key, Event::Elapsed(check), cx);
        }
        self.alarm = None;
        self.set_alarm(cx);
    }

    /// Makes senders ask again for the pids of a shard.
    pub(super) fn invalidate_pids(&self, shard: Shard) {
        self.service.apply(|state, now, outbox| state.void_pids(now, (&self.kind, shard), outbox));
    }

    /// How long an instance may go on with its mailbox. Under a deadline, half of the time is left for `terminate` and for
    /// the transfer of its state.
    pub(super) fn patience(&self) -> Duration {
        self.service.node().grace_period(self.rules.shutdown)
    }

    fn set_alarm(&mut self, cx: &Cx<Self>) {
        if let Some(&(at, ..)) = self.table.deadlines.first()
            && self.alarm.as_ref().is_none_or(|(set_for, _)| at < *set_for)
        {
            self.alarm = Some((at, cx.timeout(at.saturating_sub(self.service.now()), Due)));
        }
    }

    fn perform(&mut self, shard: Shard, key: &Arc<str>, action: Action, cx: &Cx<Self>) {
        let node = cx.node();
        let mut note = |trouble, why: &str| self.troubles.note(trouble, 1, (Some(key), &why), node);
        match action {
            Action::Answer(caller, answer) => self.answer(caller, answer),
            // The caller asks again with `open`, which is counted.
            Action::RefuseAsFull(Some(Caller::Relay(_, reply, _))) => RelayedCall::refuse(reply),
            Action::RefuseAsFull(caller) => {
                let why = "this keyed actor type has reached `max_actors` on this node: add nodes, shorten `idle`, or raise the limit";
                note(Trouble::NoRoom, why);
                if let Some(caller) = caller {
                    self.answer(caller, Err(Refusal::Full));
                }
            }
            Action::Create { failures, must_wait, request } => {
                let (instance, gate) = self.create(shard, key, failures, must_wait);
                self.report(shard, key, Event::Created { instance, gate, request }, cx);
                self.check_skew(shard, key, node);
            }
            Action::Queue => self.queue_start(key, cx),
            Action::Start { id, gate } => {
                let current = self.table.life(shard, key).and_then(Life::current);
                let outcome = match current.map(|instance| Arc::clone(&instance.handoff)) {
                    Some(handoff) => self.begin_tenure(key, id, &handoff),
                    None => Ok(()),
                };
                self.starts.open(id, gate, outcome);
            }
            Action::Drain { pid, patience } => node.drain_hosted(&pid, patience),
            Action::Interrupt(pid) => {
                node.stop_hosted(&pid);
                let why = "the actor stops after its current message, and its remaining messages go to its next instance";
                note(Trouble::Overrun, why);
            }
            Action::KillStuck(pid) => {
                node.kill(&pid);
                let why =
                    "its state is not handed off: raise `shutdown` if the actor needs more time";
                note(Trouble::Kill, why);
            }
            Action::Discard(removed) => self.kill(shard, key, &removed),
            Action::Collect(removed) => self.collect(shard, key, &removed),
            Action::Invalidate => self.invalidate_pids(shard),
            Action::Finish { failures, end } => {
                if let End::FailedStart { failure, .. } = &end {
                    note(Trouble::FailedStart, &failure.text);
                }
                // The event decides about the next instance, and a shard that is leaving starts none.
                if self.table.stage(shard) == Stage::Open {
                    self.report(shard, key, Event::Finished { failures, end }, cx);
                }
                if self.table.shard(shard).census.draining == 0 {
                    self.release(shard);
                }
                self.on_stop_finished(cx);
            }
            Action::DropBacklog(why) => {
                let to = Recipient { kind: Some(&self.rules.kind), name: key };
                let reason = DeadLetterReason::CannotStart(why);
                for chunk in self.table.take_backlog(shard, key) {
                    node.drop_backlog(to, &chunk, &reason);
                }
            }
            Action::RenewNote => self.send_note(shard, key),
        }
    }

    fn answer(&self, caller: Caller, answer: Result<Target, Refusal>) {
        let opened = |target| {
            let (on, lease, pid) = match target {
                Target::Current(pid) => (None, LEASE_MAX.min(self.rules.idle / 2), pid),
                Target::Settling(pid) => (Some(pid.instance().clone()), SETTLING_LEASE, pid),
            };
            let lease_ms = u32::try_from(lease.as_millis()).unwrap_or(u32::MAX);
            Opened { found: Found { serial: pid.serial(), lease_ms }, on }
        };
        match (caller, answer) {
            (Caller::Open(reply), answer) => reply.send(answer.map(opened)),
            (Caller::Relay(call, reply, trace), Ok(Target::Current(pid))) => {
                trace.in_scope(|| call.deliver(self.service.node(), &pid, reply));
            }
            (Caller::Relay(_, reply, _), _) => RelayedCall::refuse(reply),
        }
    }
}
