//! Work that continues on the actor's state: a task whose result is a closure, which the message loop runs.

pub(super) mod finishing;

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use super::Cx;
use crate::actor::cell::{ActorRecord, AnyCell};
use crate::actor::events::Info;
use crate::actor::tasks::continuations::Order;
use crate::actor::tasks::continuations::look_ahead::Scanner;
use crate::actor::tasks::{Kind, TaskRef};
use crate::actor::{Actor, Result};
use crate::diagnostics::trace::CapturedTrace;
use crate::drain::PendingReplies;
use crate::drain::following::WorkToken;
use crate::drain::work_tracking::Incoming;
use crate::hosting::handoff::Busy;
use crate::panics::caught;
use crate::scheduling::running::current_actor;

tokio::task_local! {
    /// The actor whose future or closure of [`Cx::then`] is running.
    static OWNER: Arc<dyn AnyCell>;
}

/// A closure of [`Cx::then`], with the output of its future. Its types are erased, so actors that have none get no code for it.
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

/// # Awaiting without blocking the mailbox
impl<A: Actor> Cx<A> {
    /// Runs a future concurrently with this actor, and then calls `resume` with the actor's state and the future's output.
    ///
    /// The actor handles other messages meanwhile, so its state may have changed. An error from `resume`, or a panic in either
    /// part, makes the actor exit.
    ///
    /// # Ordering
    ///
    /// `resume` runs after the last cast or event that was queued when the future finished, and after everything ahead of that.
    /// So if another actor sends casts and then replies, the closure that receives the reply sees the effects of those casts.
    /// `resume` overtakes only the calls behind that point, so an actor that is overloaded with calls still finishes those that
    /// it has begun. However, a single cast or event, even a timer's tick, makes it wait for all the calls ahead of that. To
    /// overtake casts and events too, use [`Cx::then_ahead`].
    ///
    /// Closures run in the order in which their futures have finished, and a chain of them does not hold up the queued calls.
    /// A postponed message precedes a closure if its guard holds, and does not delay the closure otherwise.
    ///
    /// # Stopping
    ///
    /// Both parts count as the rest of their handler, so a stop, a drain, a handoff, a passivation and the loss of a key or a name
    /// all let them finish before `terminate`. Use [`Cx::task`] for work that may never end. A stopping actor may refuse messages,
    /// so the future must not call its own actor. If the actor stops without handling its queued messages, the closure runs
    /// without them. In the last tenth of a drain's time, it overtakes them.
    ///
    /// The wait ends after nine tenths of the stop's time limit, which defaults to the actor's `shutdown` time, or 5 s. The calls
    /// that the future is awaiting fail with `Timeout`. If it is still pending, both parts are dropped. A crash, a kill and
    /// [`Cx::stop`] drop them at once. The node's reports count each drop as a loss of the kind `ContinuationDropped`.
    ///
    /// # Durable actors
    ///
    /// In a durable actor, the future starts after the handler's commit. `resume` is a transaction of its own, which its error
    /// rolls back without an exit. Neither part is stored, so use a job for work that must survive a crash. If another
    /// instance has taken over the state, the commit fails, and is reported as a [dead letter](crate::Node::dead_letters).
    #[doc(alias("into_actor", "pipeToSelf", "continuation"))]
    pub fn then<T: Send + 'static>(
        &mut self,
        work: impl IntoFuture<Output = T, IntoFuture: Send> + Send + 'static,
        resume: impl FnOnce(&mut A, T, &mut Self) -> Result<()> + Send + 'static,
    ) -> TaskRef {
        self.start_continuation(Order::Kept, work, resume)
    }

    /// Like [`Cx::then`], but `resume` overtakes all queued messages and events.
    ///
    /// Use this in an actor under a flood of casts, if the closure must not wait for the backlog. The closure may then see a
    /// reply before the casts that the replying actor had sent earlier, and before those that the future itself has sent.
    ///
    /// Between two messages, the actor runs the closures that are ready at that moment, in the order in which their futures have
    /// finished. So a chain of closures does not hold up the messages. These closures also overtake the waiting ones of `then`.
    pub fn then_ahead<T: Send + 'static>(
        &mut self,
        work: impl IntoFuture<Output = T, IntoFuture: Send> + Send + 'static,
        resume: impl FnOnce(&mut A, T, &mut Self) -> Result<()> + Send + 'static,
    ) -> TaskRef {
        self.start_continuation(Order::Ahead, work, resume)
    }

    fn start_continuation<T: Send + 'static>(
        &mut self,
        order: Order,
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

        let token = WorkToken::current(self.cell.core().pid().home());
        let shared = self.common.share_continuations(Scanner::of::<A>());
        let work =
            shared.until_expired(WorkToken::scope(token.clone(), run_for(self.cell(), work)));

        // The closure outlives a panic, so that a `Reply` in it is not dropped long before the actor exits.
        let report =
            move |owner: &Arc<dyn ActorRecord>, task, result: Result<Option<Result<T>>>| {
                if let Some(output) = result.transpose() {
                    let continuation = Continuation {
                        resume: erase(resume, output.flatten()),
                        owner: Arc::clone(owner) as _,
                        trace: CapturedTrace::current(),
                        token,
                        _pending: pending,
                        _busy: busy,
                    };
                    shared.push(order, task, continuation, owner.mailbox());
                } else {
                    drop(pending);
                }
                shared.progressed.notify_one();
            };
        let tasks = &self.common.started().tasks;
        tasks.start_as(Kind::Continuation, &self.common.node, self.cell(), work, report)
    }
}

/// Runs the future of one of `owner`'s continuations, and catches its panic.
fn run_for<T>(
    owner: Arc<dyn AnyCell>,
    work: impl IntoFuture<Output = T, IntoFuture: Send> + Send,
) -> impl Future<Output = Result<T>> + Send {
    caught(OWNER.scope(owner, async { work.await }))
}

fn erase<A: Actor, T: Send + 'static>(
    resume: impl FnOnce(&mut A, T, &mut Cx<A>) -> Result<()> + Send + 'static,
    output: Result<T>,
) -> Box<Resume> {
    Box::new(move |actor, cx| {
        let (Some(actor), Some(cx)) = (actor.downcast_mut(), cx.downcast_mut::<Cx<A>>()) else {
            unreachable!("a task reports to the actor that has started it")
        };
        let output = output?;

        if let Some(gate) = cx.any_gate() {
            gate.note_continuation();
        }
        cx.activity().note_own_change();
        A::__starlings_turn(actor, cx, |actor, cx| resume(actor, output, cx))
    })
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
        info.is::<Self>()
    }

    /// Runs the continuation that [is in](Self::is_in) an event.
    pub(crate) fn run(info: Info, actor: &mut dyn Any, cx: &mut dyn Any) -> Result<()> {
        let Ok(continuation) = info.downcast::<Self>() else {
            unreachable!("the caller has checked the type")
        };
        continuation.resume(actor, cx)
    }

    fn resume(self, actor: &mut dyn Any, cx: &mut dyn Any) -> Result<()> {
        let _entered = self.trace.enter();
        WorkToken::sync_scope(self.token, || {
            OWNER.sync_scope(self.owner, || (self.resume)(actor, cx))
        })
    }
}

impl fmt::Debug for Continuation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Continuation")
    }
}
