//! Starts children. Each start reports its outcome, and is retried on another node if the chosen node is shutting down.
//!
//! A start begins in a task, because cloning or decoding the child's arguments runs user code, which may be slow. For a
//! local child, that task exits once the child is spawned, and the rest of the start runs `inline`.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::adopted::ChildRecord;
use super::child::ChildStart;
use super::handover::Slot;
use super::performing::record_in_journal;
use super::placement::{Assignment, session_with};
use super::{Supervisor, inline};
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::node::Node;
use crate::node::alarm::Alarm;
use crate::node::timers::saturating_add;
use crate::panics::catch_panic;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, Shutdown};
use crate::reason::ExitReason;

impl Supervisor {
    /// Starts a child on the node that its placement chooses.
    pub(super) fn start_child_task(&mut self, key: ChildKey, cx: &Cx<Self>) {
        self.release_assignment(key);
        match self.check_turn(key, cx).and_then(|()| self.choose_node(key, cx)) {
            Ok(target) => self.start_on_node(key, target, cx),
            Err(error) => self.reports.reporter(key).report(Err(error)),
        }
    }

    /// Examines the report of a start before the state machine receives it. Returns `false` if the report must be
    /// discarded, because the chosen node is leaving and the child is being started on another node instead.
    pub(super) fn screen_start_report(
        &mut self,
        key: ChildKey,
        report: &mut Input,
        cx: &Cx<Self>,
    ) -> bool {
        let is_wanted = self.cancels.remove(&key).is_some();
        if let Input::StartFailed { error, .. } = report
            && self.was_node_unavailable(key, error, cx)
        {
            if is_wanted && self.start_elsewhere(key, error, cx) {
                return false;
            }
            if let Some(record) = self.records.get(&key).filter(|_| self.state.is_restarting(key)) {
                *error = SpawnError::NoPlace { name: record.spec.type_name.to_string() };
            }
        }
        if self.state.is_restarting(key) {
            self.log_failed_restart(key, report);
        }
        true
    }

    /// Removes a child from the count of the node to which it was assigned.
    pub(super) fn release_assignment(&mut self, key: ChildKey) {
        let assignment = self.records.get_mut(&key).and_then(|record| record.assignment.take());
        if let Some(assignment) = assignment {
            self.placements.remove(&assignment.node);
        }
    }

    /// Whether a start failed because its node was already unreachable or is shutting down, as opposed to being lost
    /// during the start.
    fn was_node_unavailable(&self, key: ChildKey, error: &SpawnError, cx: &Cx<Self>) -> bool {
        let Some(assignment) = self.records.get(&key).and_then(|record| record.assignment.as_ref())
        else {
            return false;
        };
        let was_lost =
            || assignment.session.as_ref().is_some_and(|session| cx.node().has_lost(&session.peer));
        *error == SpawnError::ShuttingDown
            || (matches!(error, SpawnError::NoConnection(_)) && !was_lost())
    }

    /// Starts a child on another node, because its node is shutting down or the session with that node is closing. That
    /// session is not tried again, and the attempt does not count as a restart. Returns `false` if no other node is
    /// available.
    fn start_elsewhere(&mut self, key: ChildKey, error: &SpawnError, cx: &Cx<Self>) -> bool {
        let Some(record) = self.records.get(&key) else { return false };
        let Some(Assignment { node: peer, session }) = record.assignment.clone() else {
            return false;
        };
        let answered =
            || session_with(cx.node(), &peer).filter(|_| *error == SpawnError::ShuttingDown);
        let Some(session) = session.or_else(answered) else { return false };
        self.placements.note_leaving(cx.node(), session.clone());
        self.release_assignment(key);
        let Ok(Some(target)) = self.choose_node(key, cx) else { return false };
        let is_newer =
            || cx.node().connected_instance(&peer).is_some_and(|current| current != session.peer);
        let is_other = target != peer || is_newer();
        if !is_other || self.placements.is_leaving(cx.node(), &target) {
            return false;
        }
        tracing::info!(
            node = %cx.node().name(),
            supervisor = %cx.pid(),
            child = self.id_of(key),
            %peer,
            "the child's node is shutting down: starting the child on another node"
        );
        self.start_on_node(key, Some(target), cx);
        true
    }

    /// Chooses the node on which to start a child. Returns `None` for a child without a placement.
    fn choose_node(&self, key: ChildKey, cx: &Cx<Self>) -> Result<Option<NodeId>, SpawnError> {
        let Some(ChildRecord { spec, .. }) = self.records.get(&key) else { return Ok(None) };
        let Some(placement) = &spec.placement else { return Ok(None) };
        placement.find(cx.node(), &spec.type_name, &self.placements).map(Some)
    }

    fn start_on_node(&mut self, key: ChildKey, target: Option<NodeId>, cx: &Cx<Self>) {
        let reporter = self.reports.reporter(key);
        let Some(record) = self.records.get_mut(&key) else { return };
        let restarted_id = self.state.is_restarting(key).then(|| record.spec.id.clone());
        let is_local = target.as_ref().is_none_or(|target| target == cx.node().name());
        let child_start = ChildStart {
            node: cx.node().clone(),
            target: target.clone(),
            options: record.spec.options(cx.pid().into(), record.slot.as_ref().map(Slot::lend)),
        };
        if let Some(node) = target {
            self.placements.add(node.clone());
            let session = session_with(cx.node(), &node);
            record.assignment = Some(Assignment { node, session });
        }
        let (cancel, cancelled) = oneshot::channel();
        self.cancels.insert(key, cancel);
        let start = Arc::clone(&record.spec.start);
        let node = cx.node().clone();
        let starting = async move {
            // Dropping the future kills a child whose start was abandoned, so the future must be dropped before the
            // report.
            let start = async move { start(child_start).await };
            let outcome = start_unless_cancelled(&node, start, cancelled).await;
            // The start logs its own success, because the supervisor may read the report much later.
            if let (Ok(pid), Some(child)) = (&outcome, &restarted_id) {
                log_restart(&node, reporter.supervisor(), child, pid);
            }
            reporter.report(outcome);
        };
        if is_local {
            let (node, supervisor) = (cx.node().clone(), self.reports.supervisor().clone());
            let on_panic = move |reason: &ExitReason| report_panic(&node, &supervisor, reason);
            cx.node().run(async move { inline::run(starting, on_panic) });
        } else {
            cx.node().run(starting);
        }
    }

    fn log_failed_restart(&self, key: ChildKey, report: &Input) {
        let supervisor = self.reports.supervisor();
        let child = self.id_of(key);
        let node = supervisor.node();
        match report {
            Input::Ignored { .. } => {
                tracing::info!(%node, %supervisor, child, "child declined to restart: its `init` exited with `Normal`");
            }
            Input::StartFailed { error, .. }
                if self.state.children().get(key).is_some_and(|child| child.expects(error)) =>
            {
                tracing::debug!(%node, %supervisor, child, %error, "child is still waiting to start");
            }
            Input::StartFailed { error, .. } => {
                tracing::warn!(%node, %supervisor, child, %error, "child failed to restart");
                record_in_journal(supervisor, "NotStarted", child.unwrap_or_default(), error);
            }
            Input::Init(_)
            | Input::Requested(..)
            | Input::Started { .. }
            | Input::Exited { .. }
            | Input::Stopped { .. }
            | Input::Drained { .. }
            | Input::InheritedCrash { .. }
            | Input::NameFreed { .. }
            | Input::Elapsed
            | Input::Terminate(_) => {}
        }
    }
}

/// Reports a panic that was caught during a start.
fn report_panic(node: &Node, supervisor: &AnyPid, reason: &ExitReason) {
    node.platform().note_exit(std::any::type_name::<Supervisor>(), reason);
    tracing::warn!(node = %node.name(), %supervisor, %reason, "caught a panic while starting a child");
}

/// Logging runs the program's subscriber. Its panic must not unwind, because the start would then be reported as failed
/// although the child runs.
fn log_restart(node: &Node, supervisor: &AnyPid, child: &str, pid: &AnyPid) {
    let logged = catch_panic(|| {
        record_in_journal(supervisor, "Restarted", child, &"");
        tracing::info!(node = %supervisor.node(), %supervisor, child, %pid, "child restarted");
    });
    if let Err(reason) = logged {
        let _ = catch_panic(|| report_panic(node, supervisor, &reason));
    }
}

/// Runs a child's start. Abandons the start if the supervisor is gone, or if the start is cancelled and then takes
/// longer than the child's shutdown time.
async fn start_unless_cancelled(
    node: &Node,
    start: impl Future<Output = Result<AnyPid, SpawnError>>,
    cancelled: oneshot::Receiver<Shutdown>,
) -> Result<AnyPid, SpawnError> {
    let given_up = async {
        match cancelled.await {
            Ok(Shutdown::Brutal) | Err(_) => {}
            Ok(Shutdown::After(time)) => sleep(node, time).await,
            Ok(Shutdown::Infinity) => std::future::pending().await,
        }
    };
    let mut start = pin!(start);
    let mut given_up = pin!(given_up);
    poll_fn(|cx| {
        if let Poll::Ready(outcome) = start.as_mut().poll(cx) {
            return Poll::Ready(outcome);
        }
        let failed = |()| Err(SpawnError::InitFailed(ExitReason::Killed));
        given_up.as_mut().poll(cx).map(failed)
    })
    .await
}

/// Sleeps, and is woken by a task of the node. With tokio's `sleep`, an `inline` future would continue inside tokio's
/// timer driver, even while the runtime shuts down.
async fn sleep(node: &Node, time: Duration) {
    let (ring, rung) = oneshot::channel::<()>();
    let alarm = Alarm::default();
    alarm.set(node, Some(saturating_add(Instant::now(), time)), move || drop(ring));
    let _ = rung.await;
}
