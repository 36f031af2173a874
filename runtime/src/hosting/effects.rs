//! Collects the side effects of a durable actor's handler, so that they can follow its commit.
//!
//! Such a handler never yields, so a thread-local variable identifies it. The runtime holds tasks, notes timers and
//! events for a rollback, and refuses calls and casts through a `Ref`. Other crates hold their own effects with [`after_commit`].

use std::cell::{Cell, RefCell};
use std::fmt;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;

use tokio::sync::oneshot;

use crate::actor::tasks::TaskRef;
use crate::actor::timers::TimerRef;
use crate::error::CastError;
use crate::node::Node;
use crate::panics::catch_panic;
use crate::reason::ExitReason;
use crate::scheduling::running::current_actor;

thread_local! {
    /// The serial of the actor whose effects are held. It has no destructor, and so is cheap to read.
    static HOLDER: Cell<Option<u64>> = const { Cell::new(None) };
    /// [`HoldingEffects`] empties it, so it needs no destructor, and works while the thread exits.
    static HELD: ManuallyDrop<RefCell<Effects>> = ManuallyDrop::default();
}

/// The side effects of one handler. After a rollback, pass them to `Cx::undo_effects`.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "it holds closures")]
pub struct Effects {
    /// What to do after the commit.
    pub actions: Vec<Box<dyn FnOnce() + Send>>,
    pub(crate) scheduled: Vec<Scheduled>,
    /// Why the handler must be rolled back.
    pub refusal: Option<String>,
}

/// A source of events that a handler has started, and that a rollback cancels.
pub(crate) enum Scheduled {
    Task(TaskRef),
    Timer(TimerRef),
    Continuation,
}

/// Holds the effects of the actor that this thread is running, until it is dropped.
#[derive(Debug)]
pub struct HoldingEffects(PhantomData<*const ()>);

impl HoldingEffects {
    /// Begins to hold effects.
    #[must_use]
    pub fn begin() -> Self {
        HOLDER.set(current_actor());
        Self(PhantomData)
    }

    /// Returns the effects that were held.
    #[must_use]
    pub fn finish(self) -> Effects {
        HELD.with(|held| held.take())
    }
}

impl Drop for HoldingEffects {
    fn drop(&mut self) {
        HOLDER.set(None);
        drop(HELD.with(|held| held.take()));
    }
}

/// Whether this thread is running a handler of a durable actor.
#[must_use]
#[inline]
pub fn holds_effects() -> bool {
    HOLDER.get().is_some_and(|holder| current_actor() == Some(holder))
}

/// Performs an effect after the commit of the running handler, or at once if that is no handler of a durable actor.
pub fn after_commit(effect: impl FnOnce() + Send + 'static) {
    if !holds_effects() {
        return effect();
    }
    HELD.with(|held| held.borrow_mut().actions.push(Box::new(effect)));
}

/// Makes the running handler roll back when it returns, if it is one of a durable actor.
pub fn refuse_commit(why: &dyn fmt::Display) {
    if holds_effects() {
        let why = why.to_string();
        HELD.with(|held| _ = held.borrow_mut().refusal.get_or_insert(why));
    }
}

/// Refuses a message that would leave before the commit, and could not be taken back.
#[cold]
pub(crate) fn refuse_message() -> CastError {
    let why = "a handler of a durable actor must not cast through a `Ref` or start a call: write `cx.send(&to).method(..)` for a durable receiver, and `cx.task(async move { .. })` for another";
    refuse_commit(&why);
    CastError::BadMessage(why.to_owned())
}

pub(crate) fn note_scheduled(scheduled: Scheduled) {
    if holds_effects() {
        HELD.with(|held| held.borrow_mut().scheduled.push(scheduled));
    }
}

/// Runs a handler of this actor type, whose panic must not make the actor exit.
///
/// # Errors
/// `Panic`.
pub fn catch_handler<T>(
    node: &Node,
    actor: &str,
    run: impl FnOnce() -> T,
) -> Result<T, ExitReason> {
    catch_panic(run).inspect_err(|reason| node.platform().note_exit(actor, reason))
}

/// Returns the signal that a new task must wait for, if it has to wait. The signal fails after a rollback.
pub(crate) fn commit_signal(task: TaskRef) -> Option<oneshot::Receiver<()>> {
    let (committed, signal) = holds_effects().then(oneshot::channel)?;
    note_scheduled(Scheduled::Task(task));
    after_commit(move || _ = committed.send(()));
    Some(signal)
}
