//! Reports whether an actor has started, and later its exit.

use std::any::Any;
use std::future::{Future, Pending, pending, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::actor::Actor;
use crate::actor::cell::{ActorCell, AnyCell};
use crate::actor::lifecycle::{ExitTiming, StartWait};
use crate::diagnostics::deadlocks;
use crate::error::SpawnError;
use crate::hosting::succession::Writes;
use crate::node::Node;
use crate::node::timers::Timed;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::limits::{ACTOR, Permit};
use crate::scheduling::BoxFuture;
use crate::spawn::SPAWN_TIMEOUT_DEFAULT;
use crate::spawn::outcome::{Answer, SpawnReceiver, SpawnReply};

/// Why an actor has failed to start.
pub(crate) struct FailedStart {
    /// The error for the spawner.
    pub(crate) error: SpawnError,
    /// The actor's exit reason.
    pub(crate) reason: ExitReason,
}

/// Reports an actor's start or failure to start, and its exit. If this is dropped before it has reported an exit, the
/// actor's task was killed.
pub(crate) struct ExitReporter {
    pub(crate) node: Node,
    pub(crate) cell: Arc<dyn AnyCell>,
    /// `None` once the start has succeeded or failed.
    spawn_reply: Option<SpawnReply>,
    /// Counts the actor towards the limit of the peer that spawned it.
    permit: Permit<ACTOR>,
    is_reported: bool,
}

impl ExitReporter {
    pub(crate) fn new(node: Node, cell: Arc<dyn AnyCell>, mut spawn_reply: SpawnReply) -> Self {
        let permit = match &mut spawn_reply.answer {
            Answer::Returned | Answer::Nobody | Answer::Local(_) | Answer::Host(_) => {
                Permit::default()
            }
            Answer::Remote(asker) => std::mem::take(&mut asker.permit),
        };
        Self { node, cell, spawn_reply: Some(spawn_reply), permit, is_reported: false }
    }

    /// Lends the actor's record to its loop. The context cannot do so, because handlers borrow it mutably.
    pub(super) fn typed_cell<A: Actor>(&self) -> &ActorCell<A> {
        let cell: &dyn Any = &*self.cell;
        let Some(cell) = cell.downcast_ref() else { unreachable!("it is this actor's record") };
        cell
    }

    /// See [`SpawnReply::defer`]. Also returns `None` if the actor has already started.
    pub(crate) fn defer(&mut self) -> Option<SpawnReceiver> {
        self.spawn_reply.as_mut()?.defer()
    }

    /// Returns the future of [`Spawn::before_init`](crate::Spawn::before_init), if the spawn has one.
    pub(super) fn admission(&self) -> Option<BoxFuture<'static, bool>> {
        let before_init = self.spawn_reply.as_ref()?.options.before_init.as_ref()?;
        Some((before_init.0)(self.cell.core().pid()))
    }

    /// Waits for `init`. Returns `None` if its timeout expires, or if the spawner gives up.
    ///
    /// If `is_sync`, the first poll either finishes `init` or only begins the wait for a handoff, so the clock is read only
    /// after that poll. Any other `init` may use up part of its timeout in its first poll.
    pub(crate) async fn wait_for<T>(
        &mut self,
        mut init: impl Future<Output = T> + Unpin,
        is_sync: bool,
    ) -> Option<T> {
        let mut timeout = if is_sync { None } else { Some(self.timeout()) };
        poll_fn(|task| {
            if let Poll::Ready(outcome) = Pin::new(&mut init).poll(task) {
                return Poll::Ready(Some(outcome));
            }

            let timeout = timeout.get_or_insert_with(|| self.timeout());
            self.poll_timeout_or_given_up(timeout, task).map(|()| None)
        })
        .await
    }

    fn timeout(&self) -> Timed<Pending<()>> {
        self.node.timeout_from_now(self.time_to_start(), pending())
    }

    fn time_to_start(&self) -> Duration {
        match &self.spawn_reply {
            Some(spawn_reply) => spawn_reply.options.timeout,
            None => SPAWN_TIMEOUT_DEFAULT,
        }
    }

    fn poll_timeout_or_given_up(
        &mut self,
        timeout: &mut Timed<Pending<()>>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        if Pin::new(&mut *timeout).poll(cx).is_ready() {
            let was_queued = self.cell.core().take_start_wait();
            if !was_queued && !self.node.has_delayed_starts(self.time_to_start()) {
                return Poll::Ready(());
            }

            // `init` has spent part of its time in a queue, or in a wait for the data of peers. It gets a new timeout, which
            // the next poll registers.
            *timeout = self.timeout();
            cx.waker().wake_by_ref();
        }
        self.poll_given_up(cx)
    }

    /// Returns `Ready` when a spawner on this node has given up.
    fn poll_given_up(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.spawn_reply {
            Some(spawn_reply) => spawn_reply.poll_given_up(cx),
            None => Poll::Pending,
        }
    }

    /// Completes the start: joins the process groups, and answers the spawner. On an error, the spawn has
    /// failed.
    pub(crate) fn complete_start(&mut self) -> Result<(), SpawnError> {
        if self.spawn_reply.as_ref().is_some_and(SpawnReply::needs_no_answer) {
            self.spawn_reply = None;
            self.cell.core().note_started();
            return Ok(());
        }

        if let Some(spawn_reply) = &self.spawn_reply {
            for group in &spawn_reply.options.names.groups {
                self.node.join(group, self.cell.core().pid())?;
            }
        }

        self.cell.core().note_started();
        if let Some(spawn_reply) = self.spawn_reply.take() {
            spawn_reply.succeed(&self.node, &*self.cell);
        }
        Ok(())
    }

    /// Reports that the start has failed. The spawner is answered once the actor is completely torn down. Returns the
    /// channel for that answer, if the spawner did not have one yet.
    pub(crate) fn fail(&mut self, failed: FailedStart) -> Option<SpawnReceiver> {
        let FailedStart { error, mut reason } = failed;
        let error = deadlocks::explain(&*self.cell, error);
        let later = self.defer();

        if let Some(spawn_reply) = &self.spawn_reply {
            // Callers may have found the actor by its cluster name during `init`, and can retry with the next owner.
            if spawn_reply.options.names.cluster.is_some() {
                self.cell.reject_queued();
            }
            reason = spawn_reply.exit_reason(&error).unwrap_or(reason);
        }

        self.report_once(reason, Some(error), None);
        later
    }

    /// Reports the exit of an actor that has started, once the other nodes have these cache writes.
    pub(crate) fn end(&mut self, reason: ExitReason, writes: Option<Writes>) {
        // As in `report_once`, the permit is released before anybody can see the exit.
        drop(std::mem::take(&mut self.permit));
        if matches!(reason, ExitReason::Normal) && self.node.tear_down_if_plain(&*self.cell) {
            self.is_reported = true;
            self.node.counters().note_exited();
        } else {
            self.report_once(reason, None, writes);
        }
    }

    /// Reports the exit once, and only after the actor's tasks, and the children that exit with it, have stopped.
    fn report_once(
        &mut self,
        reason: ExitReason,
        error: Option<SpawnError>,
        writes: Option<Writes>,
    ) {
        if self.is_reported {
            return;
        }
        self.is_reported = true;

        // Release the permit first, so that a peer which has seen the exit can spawn another actor.
        drop(std::mem::take(&mut self.permit));
        let spawner = self.spawn_reply.take().map(|reply| Spawner { reply, error });
        let has_writes = writes.is_some_and(|writes| writes.flush(&self.node).is_some());
        if self.cell.core().begin_exit(&reason, has_writes) == ExitTiming::Now {
            return report(&self.node, &*self.cell, reason, spawner);
        }

        let node = self.node.clone();
        let cell = Arc::clone(&self.cell);
        let notifier = ExitNotifier { node, cell, reason, spawner };
        self.node.run(async move {
            if let Some(stopped) = notifier.cell.core().take_stopping_tasks() {
                let _ = stopped.await;
            }
            notifier.node.linger(&*notifier.cell).await;
            // This is asked again, because the tasks and the children may have written since.
            if let Some(flush) = writes.and_then(|writes| writes.flush(&notifier.node)) {
                flush.await;
            }
            drop(notifier);
        });
    }
}

/// While this exists, the `init` of an actor does not time out on its node.
#[derive(Debug)]
pub struct QueuedStart(Arc<dyn AnyCell>);

impl Node {
    /// Records that a local actor is waiting in a queue that makes progress. If the actor is starting, it gets at least
    /// its whole timeout after the result is dropped. A burst of starts therefore takes longer instead of failing.
    #[must_use]
    pub(crate) fn queue_start(&self, pid: &AnyPid) -> Option<QueuedStart> {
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

impl Drop for ExitReporter {
    #[inline]
    fn drop(&mut self) {
        if !self.is_reported {
            self.report_once(ExitReason::Killed, None, None);
        }
    }
}

/// Reports an actor's exit when it is dropped, so that the exit is reported even if the runtime shuts down.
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

/// A spawner that is still waiting, because the start has failed.
struct Spawner {
    reply: SpawnReply,
    /// `None` if the actor was killed during its start.
    error: Option<SpawnError>,
}

/// Tears the actor down, and then answers the spawner of a failed start.
fn report(node: &Node, cell: &dyn AnyCell, reason: ExitReason, spawner: Option<Spawner>) {
    let has_started = spawner.is_none();
    crate::hosting::finished::settle_finish(cell.core(), &reason, has_started);
    if node.tear_down(cell, cell.core().lane(), reason) {
        node.counters().note_exited();
    }

    let Some(spawner) = spawner else { return };
    let core = cell.core();
    let reason = core.exit_reason().unwrap_or(ExitReason::Killed);
    let error = if core.has_supervisor() && core.is_replaced() {
        SpawnError::InitFailed(core.reason_for_supervisor(&reason))
    } else {
        spawner.error.unwrap_or(SpawnError::InitFailed(reason))
    };
    spawner.reply.fail(error);
}
