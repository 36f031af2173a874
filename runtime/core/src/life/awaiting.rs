//! Finds out which calls an actor awaits.
//!
//! A call does not know its caller. When an actor's code polls a call that is not ready, the call creates a [`Waiting`],
//! and leaves a weak reference to it on the thread. After each poll of the actor, [`observe`] moves those references to
//! the actor's record. A wait ends when its call is dropped, so nothing has to remove it.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use pin_project_lite::pin_project;

use crate::actor::Actor;
use crate::life::activity::Activity;
use crate::life::cell::{ActorCell, AnyCell};
use crate::message::call::tracking::CalledMethod;
use crate::pid::AnyPid;

thread_local! {
    static POLLED: Cell<Polled> = const { Cell::new(Polled { activity: 0, waker: 0 }) };
    /// The waits that have begun in the current poll. A child's `init` may be polled within its parent's poll, and its
    /// waits then follow the parent's.
    static BEGUN: RefCell<Vec<Weak<Wait>>> = const { RefCell::new(Vec::new()) };
    /// The length of `BEGUN`. This is cheaper to read, because it has no destructor.
    static BEGUN_LEN: Cell<usize> = const { Cell::new(0) };
}

/// The actor that a thread is polling: the addresses of its [`Activity`] and of its waker's data, or 0 if there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Polled {
    activity: usize,
    waker: usize,
}

impl Polled {
    #[inline]
    fn of(actor: &Activity, waker: &Waker) -> Self {
        Self { activity: std::ptr::from_ref(actor).addr(), waker: waker.data().addr() }
    }
}

/// A call that an actor awaits.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) callee: Callee,
    pub(crate) method: CalledMethod,
    pub(crate) since: coarsetime::Instant,
}

#[derive(Debug)]
pub(crate) enum Callee {
    Local(Arc<dyn AnyCell>),
    Remote(AnyPid),
    /// A `kind/key` or a cluster name whose pid the caller does not know yet.
    Key(String),
}

/// While this exists, the actor that has created it is shown as awaiting a call.
#[derive(Debug)]
pub(crate) struct Waiting(Arc<Wait>);

impl Waiting {
    /// Returns `None` if this thread is not polling an actor.
    #[inline]
    pub(crate) fn begin(
        method: CalledMethod,
        callee: impl FnOnce() -> Option<Callee>,
    ) -> Option<Self> {
        if !is_in_actor() {
            return None;
        }
        Some(Self::record(method, callee()?))
    }

    /// Whether the actor's record still has this wait. It forgets its waits when a handler returns.
    pub(crate) fn is_recorded(&self) -> bool {
        Arc::weak_count(&self.0) > 0
    }

    fn record(method: CalledMethod, callee: Callee) -> Self {
        let since = coarsetime::Instant::now_without_cache_update();
        let wait = Arc::new(Wait { callee, method, since });
        // The thread may be exiting.
        let _ = BEGUN.try_with(|begun| {
            let mut begun = begun.borrow_mut();
            begun.push(Arc::downgrade(&wait));
            BEGUN_LEN.set(begun.len());
        });
        Self(wait)
    }
}

/// Whether this thread is polling any actor.
#[inline]
pub(crate) fn is_in_actor() -> bool {
    POLLED.get().activity != 0
}

/// Whether this thread is polling this actor.
#[inline]
pub(crate) fn is_polling(actor: &Activity) -> bool {
    POLLED.get().activity == std::ptr::from_ref(actor).addr()
}

/// Whether this thread is polling this actor, and `waker` is that of the actor's task.
pub(crate) fn awaits_directly(actor: &Activity, waker: &Waker) -> bool {
    POLLED.get() == Polled::of(actor, waker)
}

/// Runs one poll of an actor, and records the waits that begin in it.
#[inline]
pub(crate) fn observe<T>(actor: &Activity, waker: &Waker, poll: impl FnOnce() -> T) -> T {
    let outer = POLLED.replace(Polled::of(actor, waker));
    let _observation = Observation { actor, outer, outer_len: BEGUN_LEN.get() };
    poll()
}

/// Ends an [`observe`] when it is dropped.
struct Observation<'a> {
    actor: &'a Activity,
    outer: Polled,
    outer_len: usize,
}

impl Observation<'_> {
    #[inline(never)]
    fn move_waits(&self) {
        BEGUN_LEN.set(self.outer_len);
        let _ = BEGUN
            .try_with(|begun| self.actor.add_waits(begun.borrow_mut().drain(self.outer_len..)));
    }
}

impl Drop for Observation<'_> {
    #[inline]
    fn drop(&mut self) {
        POLLED.set(self.outer);
        if BEGUN_LEN.get() > self.outer_len {
            self.move_waits();
        }
    }
}

pin_project! {
    /// Wraps an actor's future, and [observes](observe) each poll.
    pub(crate) struct Observed<A: Actor, F> {
        cell: Arc<ActorCell<A>>,
        #[pin]
        future: F,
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
        observe(&this.cell.activity, cx.waker(), || this.future.poll(cx))
    }
}
