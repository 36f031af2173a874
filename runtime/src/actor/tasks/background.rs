//! The future of one of an actor's tasks, and the switch with which the actor cancels it.
//!
//! The future runs in the node's pool (`node/task_pool.rs`), whose tokio tasks outlive it, so it cannot be aborted.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::sync::oneshot;

use super::{Alive, TaskRef};
use crate::actor::cell::ActorRecord;
use crate::diagnostics::trace::CapturedTrace;
use crate::panics::{catch_panic, caught};
use crate::reason::ExitReason;
use crate::scheduling::running::act_for;

/// Cancels a task at its next await point.
#[derive(Default)]
pub(super) struct Switch {
    is_cancelled: AtomicBool,
    /// Set before the task first looks at `is_cancelled`.
    waker: Mutex<Option<Waker>>,
}

impl Switch {
    pub(super) fn cancel(self: &Arc<Self>) {
        self.is_cancelled.store(true, Ordering::Release);
        self.wake();
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    /// Does nothing once the task has ended, because its waker may be another actor's by then.
    pub(super) fn wake(self: &Arc<Self>) {
        if Arc::strong_count(self) > 1
            && let Some(waker) = &*self.waker.lock()
        {
            waker.wake_by_ref();
        }
    }
}

/// The part of a task that does not depend on its types.
pub(super) struct Origin {
    pub(super) task: TaskRef,
    pub(super) owner: Arc<dyn ActorRecord>,
    pub(super) switch: Arc<Switch>,
    pub(super) has_waker: bool,
    /// The commit that a durable actor's task still waits for.
    pub(super) committed: Option<oneshot::Receiver<()>>,
    pub(super) trace: CapturedTrace,
    pub(super) _alive: Alive,
}

impl Origin {
    /// Returns whether the work may run. If not, it must be dropped.
    fn poll_allowed(&mut self, task: &mut Context<'_>) -> Poll<bool> {
        if !self.has_waker {
            self.has_waker = true;
            *self.switch.waker.lock() = Some(task.waker().clone());
        }
        if self.switch.is_cancelled() {
            return Poll::Ready(false);
        }

        let Some(committed) = &mut self.committed else { return Poll::Ready(true) };
        let is_committed = ready!(Pin::new(committed).poll(task)).is_ok();
        self.committed = None;
        Poll::Ready(is_committed)
    }
}

pin_project! {
    /// Runs `work`, and passes its result to `report`. An async block would store the work several times.
    pub(super) struct Background<F, R> {
        #[pin]
        work: Option<F>,
        report: Option<R>,
        // The last field, so that the actor's exit waits until the others are dropped.
        origin: Origin,
    }
}

impl<F, R> Background<F, R> {
    pub(super) const fn new(origin: Origin, work: F, report: R) -> Self {
        Self { work: Some(work), report: Some(report), origin }
    }
}

impl<F, R> Future for Background<F, R>
where
    F: Future,
    R: FnOnce(&Arc<dyn ActorRecord>, TaskRef, Result<F::Output, ExitReason>),
{
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        if !ready!(this.origin.poll_allowed(task)) {
            return Poll::Ready(());
        }

        let Origin { task: task_ref, owner, trace, .. } = this.origin;
        let _entered = (trace.enter(), act_for(owner.core().pid().serial()));
        let Some(work) = this.work.as_mut().as_pin_mut() else { return Poll::Ready(()) };
        let result = ready!(Pin::new(&mut caught(work)).poll(task));

        // The actor must find everything released that the work has held.
        let result = catch_panic(|| this.work.set(None)).and(result);
        if let Some(report) = this.report.take() {
            report(owner, *task_ref, result);
        }
        Poll::Ready(())
    }
}
