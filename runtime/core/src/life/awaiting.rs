//! Finds out which calls an actor awaits.
//!
//! A call does not know its caller. When an actor's code polls a call that is not ready, the call creates a [`Waiting`],
//! and leaves a weak reference to it on the thread. After each poll of the actor, [`collect`] moves those references to
//! the actor's record. A wait ends when its call is dropped, so nothing has to remove it.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

use crate::actor::Actor;
use crate::life::activity::Activity;
use crate::life::cell::{ActorCell, AnyCell};
use crate::message::call::tracking::CalledMethod;
use crate::pid::AnyPid;
use crate::remote::sender::current_actor;

thread_local! {
    /// The waits that have begun in the current poll, each with the serial of its actor. A child's `init` may be polled
    /// within its parent's poll.
    static BEGUN: RefCell<Vec<(u64, Weak<Wait>)>> = const { RefCell::new(Vec::new()) };
    /// Whether `BEGUN` has entries. This is cheaper to read, because it has no destructor.
    static HAS_BEGUN: Cell<bool> = const { Cell::new(false) };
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
pub(crate) struct Waiting {
    _wait: Arc<Wait>,
}

impl Waiting {
    /// Returns `None` if this thread is not running an actor's code.
    pub(crate) fn begin(
        method: CalledMethod,
        callee: impl FnOnce() -> Option<Callee>,
    ) -> Option<Self> {
        let actor = current_actor()?;
        let since = coarsetime::Instant::now_without_cache_update();
        let wait = Arc::new(Wait { callee: callee()?, method, since });
        // The thread may be exiting.
        BEGUN.try_with(|begun| begun.borrow_mut().push((actor, Arc::downgrade(&wait)))).ok()?;
        HAS_BEGUN.set(true);
        Some(Self { _wait: wait })
    }
}

/// Moves the waits that have begun in the poll of an actor that has just ended to that actor's record.
#[inline]
pub(crate) fn collect<A: Actor>(actor: &ActorCell<A>) {
    if HAS_BEGUN.get() {
        move_waits(actor.core().pid().serial(), &actor.activity);
    }
}

#[inline(never)]
fn move_waits(serial: u64, activity: &Activity) {
    let _ = BEGUN.try_with(|begun| {
        let mut begun = begun.borrow_mut();
        activity
            .add_waits(begun.extract_if(.., |(actor, _)| *actor == serial).map(|(_, wait)| wait));
        begun.retain(|(_, wait)| wait.strong_count() > 0);
        HAS_BEGUN.set(!begun.is_empty());
    });
}

pin_project! {
    /// Wraps an actor's future, and [collects](collect) its waits after each poll.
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

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let polled = this.future.poll(cx);
        collect(this.cell);
        polled
    }
}
