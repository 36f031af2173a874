//! Wakes a supervisor when one of its state machines has work that is due.
//!
//! A running supervisor sets an alarm, which sends it an event. In `init` and `terminate` it does not read its mailbox, so it
//! waits for reports and deadlines directly.

use tokio::time::Instant;

use crate::actor::context::Cx;
use crate::node::timers::saturating_add;
use crate::proto::supervision::{Input, StopInput};
use crate::supervisor::{Supervisor, send_event};

/// The event that the supervisor's alarm has fired.
#[derive(Debug)]
pub(in crate::supervisor) struct Elapsed;

impl Supervisor {
    /// Updates the timers after a step of the state machine, which may have begun or ended a restart delay.
    ///
    /// An actor that drains together with its children waits for a restart that is due soon, so the time of the next restart is
    /// also published for that actor. See [`unit`](mod@super::unit).
    pub(super) fn set_timers(&mut self, cx: &Cx<Self>) {
        self.publish_next_restart();
        self.set_alarm(cx);
    }

    /// Sets the alarm to the next deadline. If the deadline has moved later, the alarm is left to fire early and is set
    /// again then. This avoids resetting it at every exit while many children are stopping.
    pub(in crate::supervisor) fn set_alarm(&mut self, cx: &Cx<Self>) {
        let at = self.deadline();
        let has_moved_later = matches!((at, self.alarm_at), (Some(new), Some(set)) if new > set);
        if at == self.alarm_at || has_moved_later {
            return;
        }

        let me = cx.pid();
        self.alarm_at = at;
        self.alarm.set(cx.node(), at, move || {
            let _ = send_event(me.any(), Elapsed);
        });
    }

    /// Handles the alarm. If more work is due than fits in one batch, the supervisor sends itself another `Elapsed`, so
    /// that the messages that have arrived in the meantime are handled first.
    pub(in crate::supervisor) fn on_alarm(&mut self, cx: &Cx<Self>) {
        self.alarm_at = None;
        self.run_due_work(cx);
        self.set_alarm(cx);
        if self.is_due() {
            let _ = send_event(self.reports.supervisor(), Elapsed);
        }
    }

    /// Handles reports and deadlines until all initial children have started, or the supervisor has shut down.
    pub(in crate::supervisor) async fn wait_until_started(&mut self, cx: &Cx<Self>) {
        while !self.driver.state.is_running() && !self.driver.state.has_stopped() {
            self.wait(cx).await;
        }
    }

    /// Handles reports and deadlines until all children have stopped.
    pub(in crate::supervisor) async fn wait_until_stopped(&mut self, cx: &Cx<Self>) {
        while !self.driver.state.has_stopped() {
            self.wait(cx).await;
        }
    }

    /// Waits for a report or the next deadline, and handles whatever is ready.
    async fn wait(&mut self, cx: &Cx<Self>) {
        match self.deadline() {
            // There is nothing to wait for, but the caller's loop must let other tasks run between batches of work.
            Some(_) if self.is_due() => tokio::task::yield_now().await,
            Some(at) => drop(tokio::time::timeout_at(at, self.reports.wait()).await),
            None => self.reports.wait().await,
        }

        self.handle_reports(cx);
        self.run_due_work(cx);
    }

    /// Performs one batch of the work that is due.
    fn run_due_work(&mut self, cx: &Cx<Self>) {
        let now = self.driver.now();
        if self.driver.state.deadline().is_some_and(|at| at <= now) {
            self.handle_input(Input::Elapsed, cx);
        }
        if self.stops.deadline().is_some_and(|at| at <= now) {
            self.handle_stop_input(StopInput::Elapsed, cx);
        }
        for key in self.election.due(now) {
            self.start_standby_if_due(key, cx);
        }
    }

    fn is_due(&self) -> bool {
        self.deadline().is_some_and(|at| at <= Instant::now())
    }

    /// The earliest deadline of `driver.state`, `stops` and `election`.
    fn deadline(&self) -> Option<Instant> {
        let all = [self.driver.state.deadline(), self.stops.deadline(), self.election.deadline()];
        all.into_iter().flatten().min().map(|at| saturating_add(self.driver.clock_origin, at))
    }
}
