//! Reports the birth of an actor, or that there is none, and its end.

use std::future::{Future, Pending, pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use crate::error::SpawnError;
use crate::life::cell::AnyCell;
use crate::life::core::StartWait;
use crate::life::spawn::SPAWN_TIMEOUT_DEFAULT;
use crate::life::spawn_reply::{Answer, Born, SpawnReply};
use crate::node::Node;
use crate::node::registry::SpawnName;
use crate::node::timers::Timed;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::limits::{ACTOR, Permit};

/// Why there is no actor after all, and its exit reason.
pub(crate) type FailedStart = (SpawnError, ExitReason);

/// Reports the actor's birth or failure, and its end. If it is dropped before it has reported an end, the
/// task was killed.
pub(crate) struct Ending {
    pub(super) node: Node,
    pub(super) cell: Arc<dyn AnyCell>,
    spawn_reply: Option<SpawnReply>,
    /// Of the peer that has spawned the actor.
    permit: Permit<ACTOR>,
    is_told: bool,
}

impl Ending {
    pub(crate) fn new(node: Node, cell: Arc<dyn AnyCell>, mut spawn_reply: SpawnReply) -> Self {
        let permit = match &mut spawn_reply.answer {
            Answer::Returned | Answer::Local(_) | Answer::Host(_) => Permit::default(),
            Answer::Remote(asker) => std::mem::take(&mut asker.permit),
        };
        Self { node, cell, spawn_reply: Some(spawn_reply), permit, is_told: false }
    }

    /// See [`SpawnReply::defer`]. `None` too if the actor is born.
    pub(crate) fn defer(&mut self) -> Option<Born> {
        self.spawn_reply.as_mut()?.defer()
    }

    /// Waits for `init`. `None` if its timeout expires, or if the spawner gives up.
    pub(super) async fn wait_for<T>(
        &mut self,
        mut init: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        let mut timeout = self.timeout();
        poll_fn(|task| match Pin::new(&mut init).poll(task) {
            Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
            Poll::Pending => self.poll_too_late(&mut timeout, task).map(|()| None),
        })
        .await
    }

    fn timeout(&self) -> Timed<Pending<()>> {
        let within = self.spawn_reply.as_ref().map_or(SPAWN_TIMEOUT_DEFAULT, |b| b.options.timeout);
        self.node.timeout_from_now(within, pending())
    }

    fn poll_too_late(
        &mut self,
        timeout: &mut Timed<Pending<()>>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        if Pin::new(&mut *timeout).poll(cx).is_ready() {
            if !self.cell.core().take_start_wait() {
                return Poll::Ready(());
            }
            *timeout = self.timeout();
            cx.waker().wake_by_ref();
        }
        self.poll_given_up(cx)
    }

    /// Ready when a spawner on this node has given up.
    fn poll_given_up(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.spawn_reply {
            Some(spawn_reply) => spawn_reply.poll_given_up(cx),
            None => Poll::Pending,
        }
    }

    /// Joins the group and answers the spawner. An error means that there is no child.
    pub(super) fn born(&mut self) -> Result<(), SpawnError> {
        if let Some(group) =
            self.spawn_reply.as_ref().and_then(|spawn_reply| spawn_reply.options.group.as_ref())
        {
            self.node.join(group, self.cell.core().pid())?;
        }
        if let Some(spawn_reply) = self.spawn_reply.take() {
            spawn_reply.succeed(&self.node, &*self.cell);
        }
        Ok(())
    }

    /// There is no child. The spawner is answered when everything of the actor is gone. Gives the channel for that answer,
    /// if the spawner had none.
    pub(crate) fn fail(&mut self, (error, reason): FailedStart) -> Option<Born> {
        let later = self.defer();
        let name = self.spawn_reply.as_ref().and_then(|it| it.options.name.as_ref());
        if name.and_then(SpawnName::in_cluster).is_some() {
            self.cell.turn_away_queued();
        }
        self.tell(reason, Some(error));
        later
    }

    pub(super) fn end(&mut self, reason: ExitReason) {
        self.tell(reason, None);
    }

    /// Reports the end once, and not before all tasks of the actor are gone.
    fn tell(&mut self, reason: ExitReason, error: Option<SpawnError>) {
        if std::mem::replace(&mut self.is_told, true) {
            return;
        }
        // First: a peer that has seen the end finds room.
        drop(std::mem::take(&mut self.permit));
        let spawner = self.spawn_reply.take().map(|spawn_reply| (spawn_reply, error));
        let Some(mut gone) = self.cell.core().take_lingering(&reason) else {
            return report(&self.node, &*self.cell, reason, spawner);
        };
        let (node, cell) = (self.node.clone(), Arc::clone(&self.cell));
        let grave = ExitNotifier { node, cell, reason, spawner };
        self.node.run(async move {
            gone.recv().await;
            drop(grave);
        });
    }
}

/// While this exists, the `init` of an actor does not time out on its node.
#[derive(Debug)]
pub struct QueuedStart(Arc<dyn AnyCell>);

impl Node {
    /// Notes that a local actor waits in a queue that makes progress. If it is starting, it has at least its whole timeout
    /// once the result is dropped. So a burst of starts takes longer, and does not fail.
    #[doc(hidden)]
    #[must_use]
    pub fn queue_start(&self, pid: &AnyPid) -> Option<QueuedStart> {
        let cell = self.cell_of(pid)?;
        cell.core().set_start_wait(StartWait::Queued);
        Some(QueuedStart(cell))
    }
}

impl Drop for QueuedStart {
    fn drop(&mut self) {
        self.0.core().set_start_wait(StartWait::Over);
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.tell(ExitReason::Killed, None);
    }
}

/// Reports an actor's end when it is dropped, so that a runtime that shuts down reports it too.
struct ExitNotifier {
    node: Node,
    cell: Arc<dyn AnyCell>,
    reason: ExitReason,
    spawner: Option<Spawner>,
}

impl Drop for ExitNotifier {
    fn drop(&mut self) {
        let reason = std::mem::replace(&mut self.reason, ExitReason::Normal);
        report(&self.node, &*self.cell, reason, self.spawner.take());
    }
}

/// The spawner that still waits if there is no child, and the error for it.
type Spawner = (SpawnReply, Option<SpawnError>);

fn report(node: &Node, cell: &dyn AnyCell, reason: ExitReason, spawner: Option<Spawner>) {
    if node.tear_down(cell, cell.core().lane(), reason) {
        node.counters().note_exited();
    }
    if let Some((spawn_reply, error)) = spawner {
        let ended = || cell.core().ended().unwrap_or(ExitReason::Killed);
        spawn_reply.fail(error.unwrap_or_else(|| SpawnError::InitFailed(ended())));
    }
}
