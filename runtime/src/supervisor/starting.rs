//! The starts of children: each is a task that reports, and moves to another node if the chosen one shuts
//! down.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use tokio::sync::oneshot;

use super::Supervisor;
use super::adopted::Adopted;
use super::child::ChildStart;
use super::handover::Slot;
use super::placement::{Place, session_with};
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::identity::NodeId;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, Shutdown};
use crate::reason::ExitReason;

impl Supervisor {
    /// Starts a child on the node that its placement chooses.
    pub(super) fn start_child_task(&mut self, key: ChildKey, cx: &Cx<Self>) {
        self.give_place_back(key);
        match self.check_turn(key, cx).and_then(|()| self.find_place(key, cx)) {
            Ok(place) => self.start_at(key, place, cx),
            Err(error) => self.reports.of(key).started(Err(error)),
        }
    }

    /// Takes the report of a start. Returns `false` if the child is being started on another node instead,
    /// because the first one is leaving.
    pub(super) fn take_start_report(
        &mut self,
        key: ChildKey,
        report: &mut Input,
        cx: &Cx<Self>,
    ) -> bool {
        let is_wanted = self.cancels.remove(&key).is_some();
        if let Input::StartFailed { error, .. } = report
            && self.was_not_begun(key, error, cx)
        {
            if is_wanted && self.start_elsewhere(key, error, cx) {
                return false;
            }
            if let Some(adopted) = self.specs.get(&key).filter(|_| self.state.is_restarting(key)) {
                *error = SpawnError::NoPlace { name: adopted.spec.type_name.to_string() };
            }
        }
        if self.state.is_restarting(key) {
            self.log_restart(key, report);
        }
        true
    }

    /// Frees the place that a child had.
    pub(super) fn give_place_back(&mut self, key: ChildKey) {
        let place = self.specs.get_mut(&key).and_then(|adopted| adopted.place.take());
        if let Some(place) = place {
            self.placed.remove(&place.node);
        }
    }

    /// Whether a start failed because its node was out of reach before, or has shut down.
    fn was_not_begun(&self, key: ChildKey, error: &SpawnError, cx: &Cx<Self>) -> bool {
        let Some(place) = self.specs.get(&key).and_then(|it| it.place.as_ref()) else {
            return false;
        };
        let broke = || place.session.as_ref().is_some_and(|(life, _)| cx.node().has_lost(life));
        *error == SpawnError::ShuttingDown
            || (matches!(error, SpawnError::NoConnection(_)) && !broke())
    }

    /// Places a child again if its node is shutting down, or the session with it is ending. That session is not
    /// tried again, and the attempt does not count as a restart. `false` if there is no other place.
    fn start_elsewhere(&mut self, key: ChildKey, error: &SpawnError, cx: &Cx<Self>) -> bool {
        let Some(adopted) = self.specs.get(&key) else { return false };
        let Some(Place { node: peer, session }) = adopted.place.clone() else { return false };
        let answered =
            || session_with(cx.node(), &peer).filter(|_| *error == SpawnError::ShuttingDown);
        let Some(session) = session.or_else(answered) else { return false };
        self.placed.note_leaving(cx.node(), session.clone());
        self.give_place_back(key);
        let Ok(Some(place)) = self.find_place(key, cx) else { return false };
        let is_newer = || cx.node().connected_instance(&peer).is_some_and(|now| now != session.0);
        let is_other = place != peer || is_newer();
        if !is_other || self.placed.is_leaving(cx.node(), &place) {
            return false;
        }
        tracing::info!(
            node = %cx.node().name(),
            supervisor = %cx.pid(),
            child = self.id_of(key),
            %peer,
            "the child's node is shutting down: starting the child on another node"
        );
        self.start_at(key, Some(place), cx);
        true
    }

    /// The node to start a child on; `None` for a child without a placement.
    fn find_place(&self, key: ChildKey, cx: &Cx<Self>) -> Result<Option<NodeId>, SpawnError> {
        let Some(Adopted { spec, .. }) = self.specs.get(&key) else { return Ok(None) };
        let Some(placement) = &spec.placement else { return Ok(None) };
        placement.find(cx.node(), &spec.type_name, &self.placed).map(Some)
    }

    fn start_at(&mut self, key: ChildKey, place: Option<NodeId>, cx: &Cx<Self>) {
        let reporter = self.reports.of(key);
        let Some(adopted) = self.specs.get_mut(&key) else { return };
        let child_start = ChildStart {
            node: cx.node().clone(),
            place: place.clone(),
            options: adopted.spec.options(cx.pid().into(), adopted.slot.as_ref().map(Slot::lend)),
        };
        if let Some(node) = place {
            self.placed.add(node.clone());
            let session = session_with(cx.node(), &node);
            adopted.place = Some(Place { node, session });
        }
        let (cancel, cancelled) = oneshot::channel();
        self.cancels.insert(key, cancel);
        let start = Arc::clone(&adopted.spec.start);
        cx.node().run(async move {
            // Dropping the future kills a child that was given up, so it is dropped before the report.
            let outcome = start_unless(async move { start(child_start).await }, cancelled).await;
            reporter.started(outcome);
        });
    }

    fn log_restart(&self, key: ChildKey, report: &Input) {
        let (supervisor, child) = (self.reports.supervisor(), self.id_of(key));
        let node = supervisor.node();
        match report {
            Input::Started { pid, .. } => {
                tracing::info!(%node, %supervisor, child, %pid, "child restarted");
                self.note("Restarted", child.unwrap_or_default(), &"");
            }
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
                self.note("NotStarted", child.unwrap_or_default(), error);
            }
            Input::Begin(_)
            | Input::Asked(..)
            | Input::Exited { .. }
            | Input::Stopped { .. }
            | Input::Drained { .. }
            | Input::InheritedCrash { .. }
            | Input::Freed { .. }
            | Input::Elapsed
            | Input::End(_) => {}
        }
    }
}

/// Starts a child. Gives up if the supervisor is gone, or if the start is cancelled and then takes longer
/// than the child's shutdown time.
async fn start_unless(
    start: impl Future<Output = Result<AnyPid, SpawnError>>,
    cancelled: oneshot::Receiver<Shutdown>,
) -> Result<AnyPid, SpawnError> {
    let given_up = async {
        match cancelled.await {
            Ok(Shutdown::Brutal) | Err(_) => {}
            Ok(Shutdown::After(time)) => tokio::time::sleep(time).await,
            Ok(Shutdown::Infinity) => std::future::pending().await,
        }
    };
    let (mut start, mut given_up) = (pin!(start), pin!(given_up));
    poll_fn(|cx| {
        if let Poll::Ready(outcome) = start.as_mut().poll(cx) {
            return Poll::Ready(outcome);
        }
        let failed = |()| Err(SpawnError::InitFailed(ExitReason::Killed));
        given_up.as_mut().poll(cx).map(failed)
    })
    .await
}
