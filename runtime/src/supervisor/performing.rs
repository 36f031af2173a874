//! The driver of `proto::supervision`: it passes inputs on, and performs the outputs.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use super::adopted::Adopted;
use super::child::ChildSpec;
use super::reports::Report;
use super::{Asker, Supervisor, tell};
use crate::actor::context::Cx;
use crate::node::journal::Topic;
use crate::node::timers::moment;
use crate::proto::supervision::{ChildKey, EndCause, Input, Output, Request, RequestId, StopInput};

/// The deadline of the state machine has come.
#[derive(Debug)]
pub(super) struct Elapsed;

impl Supervisor {
    pub(super) fn adopt(&mut self, spec: ChildSpec) -> ChildKey {
        let key = self.state.next_key();
        self.specs.insert(key, Adopted::new(spec));
        key
    }

    /// The child's id, for logs.
    pub(super) fn id_of(&self, key: ChildKey) -> Option<&str> {
        self.specs.get(&key).map(|adopted| adopted.spec.id.as_str())
    }

    /// Adds an entry about a child to the node's journal.
    pub(super) fn note(&self, kind: &'static str, child: &str, why: &dyn fmt::Display) {
        let supervisor = self.reports.supervisor();
        if let Some(node) = supervisor.home().owner() {
            node.journal().note((Topic::Children, kind), &child, Some(supervisor), why);
        }
    }

    pub(super) fn ask(&mut self, what: Request, asker: Asker, cx: &Cx<Self>) {
        self.requests += 1;
        let request = RequestId(self.requests);
        self.asking.insert(request, asker);
        self.decide(Input::Asked(request, what), cx);
    }

    /// Passes one input to the state machine, and performs the outputs.
    pub(super) fn decide(&mut self, input: Input, cx: &Cx<Self>) {
        let about = self.state.child_of(&input);
        let mut outbox = Vec::new();
        self.state.handle(self.started.elapsed(), input, &mut outbox);
        // First, so that the next child that is started can have the place.
        if let Some(key) = about.filter(|key| !self.takes_a_place(*key)) {
            self.give_place_back(key);
        }
        // Before children are stopped: no standby is to wait for a supervisor that gives up.
        self.withdraw_unwanted(about);
        for output in outbox {
            self.perform(output, cx);
        }
        self.set_alarm(cx);
    }

    /// Passes all waiting reports on.
    pub(super) fn take_reports(&mut self, cx: &Cx<Self>) {
        for report in self.reports.take() {
            match report {
                Report::Ended(pid) => self.decide_stop(StopInput::Ended(pid), cx),
                Report::OwnerChanged(key) => {
                    self.turns.note_changed(key);
                    self.take_turn(key, cx);
                }
                Report::Start(mut input) => {
                    let started = if let Input::Started { pid, .. } = &input {
                        Some(pid.clone())
                    } else {
                        None
                    };
                    if let Some(key) = self.state.child_of(&input)
                        && self.take_start_report(key, &mut input, cx)
                    {
                        self.note_start(key, &input, cx);
                        self.decide(input, cx);
                        self.look(key, cx);
                    }
                    if let Some(child) = started {
                        cx.release_exit(&child);
                    }
                }
            }
        }
    }

    /// Waits for reports and deadlines until all initial children are up, or the supervisor has ended.
    pub(super) async fn begin(&mut self, cx: &Cx<Self>) {
        while !self.state.has_begun() && !self.state.has_ended() {
            self.wait(cx).await;
        }
    }

    /// Waits for reports and deadlines until all children have ended.
    pub(super) async fn end(&mut self, cx: &Cx<Self>) {
        while !self.state.has_ended() {
            self.wait(cx).await;
        }
    }

    async fn wait(&mut self, cx: &Cx<Self>) {
        match self.deadline() {
            Some(_) if self.is_due() => tokio::task::yield_now().await,
            Some(at) => drop(tokio::time::timeout_at(at, self.reports.wait()).await),
            None => self.reports.wait().await,
        }
        self.take_reports(cx);
        self.ring(cx);
    }

    /// Handles the alarm: does what is due. If that is very much, the rest waits for another `Elapsed`,
    /// which comes behind the messages that have arrived meanwhile.
    pub(super) fn rang(&mut self, cx: &Cx<Self>) {
        self.rings_at = None;
        self.ring(cx);
        self.set_alarm(cx);
        if self.is_due() {
            let _ = tell(self.reports.supervisor(), Elapsed);
        }
    }

    /// Does what is due, or the first part of it if it is very much.
    fn ring(&mut self, cx: &Cx<Self>) {
        let now = self.started.elapsed();
        let is_due = |deadline: Option<Duration>| deadline.is_some_and(|at| at <= now);
        if is_due(self.state.deadline()) {
            self.decide(Input::Elapsed, cx);
        }
        if is_due(self.stops.deadline()) {
            self.decide_stop(StopInput::Elapsed, cx);
        }
        self.turns.due(now).into_iter().for_each(|key| self.take_turn(key, cx));
    }

    fn is_due(&self) -> bool {
        self.deadline().is_some_and(|at| at <= Instant::now())
    }

    fn perform(&mut self, output: Output, cx: &Cx<Self>) {
        match output {
            Output::Start { key } => self.start_child_task(key, cx),
            Output::Cancel { key, shutdown } => {
                if let Some(cancel) = self.cancels.remove(&key) {
                    let _ = cancel.send(shutdown);
                }
            }
            Output::Stop { key, pid, shutdown } => self.stop_child(key, pid, shutdown, cx),
            Output::Forget { key } => {
                self.withdraw(key);
                self.give_place_back(key);
                if let Some(adopted) = self.specs.remove(&key) {
                    adopted.let_go(cx.pid().any());
                }
            }
            Output::Answer { request, answer } => {
                if let Some(asker) = self.asking.remove(&request) {
                    asker.answer(answer);
                }
            }
            Output::End { reason, cause } => {
                let (node, supervisor) = (cx.node().name(), cx.pid());
                if cause == EndCause::Intensity {
                    tracing::warn!(%node, %supervisor, "supervisor gives up: its children needed more restarts than allowed by `intensity`");
                    self.note(
                        "GaveUp",
                        "",
                        &"the children needed more restarts than allowed by `intensity`",
                    );
                }
                if matches!(cause, EndCause::Asked | EndCause::AutoShutdown) {
                    tracing::debug!(%node, %supervisor, %reason, ?cause, "supervisor exiting");
                } else {
                    tracing::info!(%node, %supervisor, %reason, ?cause, "supervisor exiting");
                }
                self.ended = Some(reason.clone());
                cx.stop(reason);
            }
        }
    }

    fn takes_a_place(&self, key: ChildKey) -> bool {
        self.state.children().get(key).is_some_and(|child| child.life.takes_a_place())
    }

    /// The next deadline of the state machine, the stops and the turns.
    fn deadline(&self) -> Option<Instant> {
        let all = [self.state.deadline(), self.stops.deadline(), self.turns.deadline()];
        all.into_iter().flatten().min().map(|at| moment(self.started, at))
    }

    /// Sets the alarm to the deadline. If the deadline has moved to a later time, the alarm still rings at
    /// the earlier one, and is set anew then: with many stops under way, the deadline moves with each end.
    pub(super) fn set_alarm(&mut self, cx: &Cx<Self>) {
        let (at, me) = (self.deadline(), cx.pid());
        if at.is_some() && self.rings_at.is_some_and(|set| at >= Some(set)) {
            return;
        }
        self.rings_at = at;
        self.alarm.set(cx.node(), at, move || {
            let _ = tell(me.any(), Elapsed);
        });
    }
}
