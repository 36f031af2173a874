//! Starts children. Each start reports its outcome, and is repeated on another node if the chosen node is unfit.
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

use super::child::ChildStart;
use super::child_record::ChildRecord;
use super::driver::record_in_journal;
use super::placement::{Assignment, SessionId, session_with};
use super::restart_state::Slot;
use super::{Supervisor, failures, inline};
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::node::Node;
use crate::node::alarm::Alarm;
use crate::node::timers::saturating_add;
use crate::panics::catch_panic;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, LOST_NODE_WAIT, Shutdown};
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

    /// Handles the outcome of a start.
    pub(super) fn on_start_report(&mut self, key: ChildKey, mut report: Input, cx: &Cx<Self>) {
        let is_wanted = self.cancels.remove(&key).is_some();
        let is_own_attempt = !self.state.is_requested(key);
        if let Input::StartFailed { error, .. } = &mut report {
            if is_wanted && self.start_elsewhere(key, error, cx) {
                return;
            }
            // The supervisor waits for another node, but not for its own, and not while its own is shutting down.
            if let Some(record) = self.records.get(&key).filter(|it| it.spec.is_placed())
                && is_own_attempt
            {
                let name = record.spec.type_name.to_string();
                match (&*error, cx.node().is_leaving()) {
                    (SpawnError::ShuttingDown, false) => *error = SpawnError::NoPlace { name },
                    (SpawnError::NoPlace { .. } | SpawnError::NoConnection(_), true) => {
                        *error = SpawnError::ShuttingDown;
                    }
                    _ => {}
                }
            }
            // Only a taken cluster name makes a singleton a standby.
            let cluster_name = self.records.get(&key).and_then(|it| it.spec.name_in_cluster());
            if is_own_attempt
                && matches!((&*error, cluster_name), (SpawnError::NameTaken(taken), Some(name)) if taken != name)
            {
                *error = SpawnError::InitFailed(ExitReason::error(&*error));
            }
            // The child has lost its name while its `init` was loading the saved state.
            if let (SpawnError::InitFailed(reason), Some(name)) = (&*error, cluster_name)
                && reason.kind() == ExitReason::REPLACED
            {
                *error = SpawnError::NameTaken(name.to_owned());
            }
            if self.runs_once_elsewhere(key, error, cx) {
                report = Input::Ignored { key };
            }
        }
        self.note_start(key, &report, cx);
        let failure = self.note_outcome(key, &report, cx);
        self.handle_input(report, cx);
        if let Some(failure) = failure {
            self.log_failure(key, &failure, cx);
        }
        self.check_name(key, cx);
    }

    /// Removes a child from the count of the node to which it was assigned.
    pub(super) fn release_assignment(&mut self, key: ChildKey) {
        let assignment = self.records.get_mut(&key).and_then(|record| record.assignment.take());
        if let Some(assignment) = assignment {
            self.placements.remove(&assignment.node);
        }
    }

    /// Repeats a failed start on another node at once, without counting it, and returns whether it has done so.
    ///
    /// It does so if the node is shutting down or its session is closing, and never tries that session again. It also does so
    /// if an initial child fails, until that child has failed on each node that its placement chooses.
    fn start_elsewhere(&mut self, key: ChildKey, error: &SpawnError, cx: &Cx<Self>) -> bool {
        let node = cx.node();
        let Some(record) = self.records.get_mut(&key).filter(|it| it.spec.is_placed()) else {
            return false;
        };
        let Some(Assignment { node: peer, session }) = record.assignment.clone() else {
            return false;
        };
        let is_closing = |session: &SessionId| !node.has_lost(&session.peer);
        let leaving = if *error == SpawnError::ShuttingDown {
            session.or_else(|| session_with(node, &peer))
        } else if let SpawnError::NoConnection(_) = error {
            session.filter(is_closing)
        } else if matches!(error, SpawnError::NameTaken(name) if record.spec.name_in_cluster() == Some(name))
        {
            return false;
        } else {
            failures::note_failed(
                node,
                &record.spec.type_name,
                &peer,
                self.state.is_requested(key),
            );
            if !self.state.is_initializing() {
                return false;
            }
            record.setbacks.get_or_insert_default().tried.push(peer.clone());
            None
        };
        if let Some(session) = &leaving {
            self.placements.note_leaving(node, session.clone());
        } else if matches!(error, SpawnError::ShuttingDown | SpawnError::NoConnection(_)) {
            return false;
        }
        self.release_assignment(key);
        let Ok(Some(target)) = self.choose_node(key, cx) else { return false };
        let is_newer =
            |left: &SessionId| node.connected_instance(&peer).is_some_and(|it| it != left.peer);
        let setbacks = self.records.get(&key).and_then(|record| record.setbacks.as_ref());
        if (target == peer && !leaving.as_ref().is_some_and(is_newer))
            || setbacks.is_some_and(|it| it.tried.contains(&target))
            || self.placements.is_leaving(node, &target)
        {
            return false;
        }
        let child = self.id_of(key);
        let (supervisor, node) = (cx.pid(), node.name());
        if leaving.is_some() {
            tracing::info!(%node, %supervisor, child, %peer, "the child's node is shutting down: starting the child on another node");
        } else {
            tracing::warn!(%node, %supervisor, child, %peer, %error, "child failed to start: trying another node");
        }
        self.start_on_node(key, Some(target), cx);
        true
    }

    /// Chooses the node on which to start a child. Returns `None` for a child without a placement.
    fn choose_node(&mut self, key: ChildKey, cx: &Cx<Self>) -> Result<Option<NodeId>, SpawnError> {
        let Some(ChildRecord { spec, setbacks, .. }) = self.records.get_mut(&key) else {
            return Ok(None);
        };
        let Some(placement) = &spec.placement else { return Ok(None) };
        let found = placement.find(cx.node(), &spec.type_name, &self.placements);
        let found = found.unwrap_or_else(|panic| {
            setbacks.get_or_insert_default().panic = Some(panic);
            None
        });
        found.map(Some).ok_or_else(|| SpawnError::NoPlace { name: spec.type_name.to_string() })
    }

    fn start_on_node(&mut self, key: ChildKey, target: Option<NodeId>, cx: &Cx<Self>) {
        let reporter = self.reports.reporter(key);
        let runs_once = self.can_finish(key)
            && (self.state.is_initializing() || self.state.must_wait_for_turn(key));
        let Some(record) = self.records.get_mut(&key) else { return };
        let restarted_id = self.state.is_restarting(key).then(|| record.spec.id.clone());
        let lost = record.lost_instance();
        let is_local = lost.is_none() && target.as_ref().is_none_or(|it| it == cx.node().name());
        let mut child_start = ChildStart {
            node: cx.node().clone(),
            target: target.clone(),
            options: record.spec.options(cx.pid().into(), record.slot.as_ref().map(Slot::lend)),
            is_restart: restarted_id.is_some()
                || (self.rules.is_restart && self.state.is_initializing()),
        };
        child_start.options.runs_once = runs_once;
        if let Some(node) = target {
            self.placements.add(node.clone());
            record.reserve_name_on(&node, cx.node(), self.reports.supervisor());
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
            let start = async move {
                if let Some(pid) = lost {
                    Box::pin(wait_for_lost_instances(&child_start.node, vec![pid])).await;
                }
                start(child_start).await
            };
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
}

/// Waits for instances whose sessions were lost, because they may still be stopping. An instance is not waited for if its
/// node cannot be reached within the time that a reset connection takes to return.
pub(super) async fn wait_for_lost_instances(node: &Node, pids: Vec<AnyPid>) {
    let reconnecting = async {
        for pid in pids.iter().filter(|pid| node.may_return(pid.instance())) {
            let _ = node.reach(pid.node()).await;
        }
    };
    node.timeout(LOST_NODE_WAIT, reconnecting).await;
    for pid in &pids {
        node.wait_if_exiting(pid).await;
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
