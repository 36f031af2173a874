//! Work that continues on the actor's state: a task whose result is a closure, which the message loop runs.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use super::Cx;
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::actor::tasks::{TaskDone, TaskRef};
use crate::actor::{Actor, Result};
use crate::diagnostics::trace::CapturedTrace;
use crate::drain::PendingReplies;
use crate::drain::following::WorkToken;
use crate::drain::work_tracking::Incoming;
use crate::hosting::handoff::Busy;
use crate::panics::caught;
use crate::remote::sender::current_actor;

tokio::task_local! {
    /// The actor whose future or closure of [`Cx::then`] is running.
    static OWNER: Arc<dyn AnyCell>;
}

/// The result of the task that [`Cx::then`] starts. Its types are erased, so actors that have none get no code for it.
pub(crate) struct Continuation {
    resume: Box<Resume>,
    owner: Arc<dyn AnyCell>,
    trace: CapturedTrace,
    token: Option<WorkToken>,
    /// Makes a drain wait until the closure has run, or was cancelled.
    _pending: Arc<PendingReplies>,
    /// Does the same for a passivation.
    _busy: Option<Busy>,
}

/// Takes the actor and its context.
type Resume = dyn FnOnce(&mut dyn Any, &mut dyn Any) -> Result<()> + Send;

impl<A: Actor> Cx<A> {
    /// Runs a future concurrently with this actor, and then calls `resume` with the actor's state and the future's output.
    ///
    /// The actor handles other messages meanwhile, so its state may have changed. Closures run between messages, in the order
    /// in which their futures finish. An error from `resume`, or a panic in either part, makes the actor exit.
    ///
    /// A drain, a handoff and a passivation wait for work that has begun, within their time limits, so use [`Cx::task`] for work
    /// that may never end. Any other exit drops the future and the closure, and so does the loss of the actor's key in a
    /// conflict. The node's reports count each as a loss of the kind `ContinuationDropped`, unless [`Cx::cancel_task`] drops it.
    ///
    /// A drained actor takes no calls meanwhile. A keyed actor or a singleton that moves takes them until a handler calls `then`
    /// again, and the future's calls through a [`Ref`](crate::Ref) fail in time for `resume` to handle the error.
    ///
    /// In a durable actor, the future starts after the handler's commit. `resume` is a transaction of its own, which its error
    /// rolls back without an exit. Neither part is stored, so use a job for work that must survive a crash.
    #[doc(alias("into_actor", "pipeToSelf", "continuation"))]
    pub fn then<T: Send + 'static>(
        &mut self,
        work: impl IntoFuture<Output = T, IntoFuture: Send> + Send + 'static,
        resume: impl FnOnce(&mut A, T, &mut Self) -> Result<()> + Send + 'static,
    ) -> TaskRef {
        let pending = self.common.deferred().continuations.add();
        let busy = self.busy_with_reply();
        // To a drain that is under way, this is a message from the actor to itself.
        self.cell.mailbox.report(Incoming::Local);
        if OWNER.try_with(|_| ()).is_err() {
            self.common.note_new_continuation(&*self.cell);
        }

        let owner: Arc<dyn AnyCell> = self.cell();
        let token = WorkToken::current(owner.core().pid().home());
        let task = self.task(async move {
            let work = WorkToken::scope(token.clone(), async { work.await });
            // The closure outlives a panic, so that a `Reply` in it is not dropped long before the actor exits.
            let output = caught(OWNER.scope(Arc::clone(&owner), work)).await;
            let resume = Box::new(move |actor: &mut dyn Any, cx: &mut dyn Any| {
                let (Some(actor), Some(cx)) = (actor.downcast_mut(), cx.downcast_mut()) else {
                    unreachable!("a task reports to the actor that has started it")
                };
                let output = output?;
                A::__starlings_turn(actor, cx, |actor, cx| resume(actor, output, cx))
            });
            Continuation {
                resume,
                owner,
                trace: CapturedTrace::current(),
                token,
                _pending: pending,
                _busy: busy,
            }
        });
        self.common.started().tasks.mark_continuation(task);
        task
    }
}

impl Continuation {
    /// If a future of [`Cx::then`] is running, returns the actor that waits for it.
    pub(crate) fn waiting_actor() -> Option<Arc<dyn AnyCell>> {
        let owner = OWNER.try_with(Arc::clone).ok()?;
        // The closure runs in the actor's own task.
        if current_actor().is_some() {
            return None;
        }
        Some(owner)
    }

    pub(crate) fn is_in(info: &Info) -> bool {
        info.is::<TaskDone<Self>>()
    }

    /// Runs the continuation that [is in](Self::is_in) an event.
    pub(crate) fn run(info: Info, actor: &mut dyn Any, cx: &mut dyn Any) -> Result<()> {
        let Ok(done) = info.downcast::<TaskDone<Self>>() else {
            unreachable!("the caller has checked the type")
        };
        let continuation = done.result?;
        let _entered = continuation.trace.enter();
        WorkToken::sync_scope(continuation.token, || {
            OWNER.sync_scope(continuation.owner, || (continuation.resume)(actor, cx))
        })
    }
}

impl fmt::Debug for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Continuation")
    }
}
