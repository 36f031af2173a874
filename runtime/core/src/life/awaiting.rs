//! Finds out which call an actor awaits.
//!
//! A call does not know its caller. When an actor's code polls a call that is not ready, the call leaves a [`Wait`] on
//! the thread. After each poll of the actor's task, [`Observed`] moves that wait to the actor's record, or clears the
//! record. The wait is therefore never older than the last poll. If a handler awaits several calls, it is the call that
//! was polled last.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

use crate::actor::Actor;
use crate::life::cell::{ActorCell, AnyCell};
use crate::message::call::tracking::CalledMethod;
use crate::pid::AnyPid;

thread_local! {
    /// The address of the record of the actor whose task this thread is polling, or 0.
    static POLLED: Cell<usize> = const { Cell::new(0) };
    /// Whether `WAIT` is set. This is cheaper to read, because it has no destructor.
    static HAS_WAIT: Cell<bool> = const { Cell::new(false) };
    static WAIT: RefCell<Option<Wait>> = const { RefCell::new(None) };
}

/// A call that an actor awaits.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    pub(crate) callee: Callee,
    pub(crate) method: CalledMethod,
    pub(crate) since: coarsetime::Instant,
    /// The address of the call's future, which tells it apart from other calls of the same handler.
    pub(crate) call: usize,
}

#[derive(Debug, Clone)]
pub(crate) enum Callee {
    Local(Arc<dyn AnyCell>),
    Remote(AnyPid),
    /// A keyed actor whose pid the caller does not know yet, as `kind/key`.
    Key(Arc<str>),
}

/// Whether this thread is polling an actor's task.
#[inline]
pub(crate) fn is_in_actor() -> bool {
    POLLED.get() != 0
}

/// Whether this thread is polling the task of this actor.
pub(crate) fn is_polling(cell: &dyn AnyCell) -> bool {
    POLLED.get() == std::ptr::from_ref(cell).addr()
}

/// Records that the actor whose task is being polled awaits a call.
pub(crate) fn note_wait(wait: Wait) {
    HAS_WAIT.set(true);
    // The thread may be exiting.
    drop(WAIT.try_with(|slot| slot.replace(Some(wait))));
}

/// Records that a call was dropped, so that nobody awaits it.
#[inline]
pub(crate) fn forget_wait(call: usize) {
    if HAS_WAIT.get() {
        drop(WAIT.try_with(|slot| slot.borrow_mut().take_if(|wait| wait.call == call)));
    }
}

#[inline]
fn take_wait() -> Option<Wait> {
    if !HAS_WAIT.get() {
        return None;
    }
    HAS_WAIT.set(false);
    WAIT.try_with(RefCell::take).ok().flatten()
}

pin_project! {
    /// Wraps an actor's future, and records the call that it awaits after each poll.
    pub(crate) struct Observed<A: Actor, F> {
        cell: Arc<ActorCell<A>>,
        #[pin]
        future: F,
    }

    impl<A: Actor, F> PinnedDrop for Observed<A, F> {
        /// The records of two actors that await each other refer to each other, and would never be freed.
        fn drop(this: Pin<&mut Self>) {
            this.cell.activity.set_wait(None);
        }
    }
}

impl<A: Actor, F> Observed<A, F> {
    pub(crate) fn new(cell: Arc<ActorCell<A>>, future: F) -> Self {
        Self { cell, future }
    }
}

impl<A: Actor, F: Future> Future for Observed<A, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = Entered(POLLED.replace(Arc::as_ptr(this.cell).addr()));
        let polled = this.future.poll(cx);
        this.cell.activity.set_wait(take_wait());
        polled
    }
}

/// Restores [`POLLED`] when it is dropped.
struct Entered(usize);

impl Drop for Entered {
    #[inline]
    fn drop(&mut self) {
        POLLED.set(self.0);
    }
}
