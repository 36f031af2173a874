//! Tracks the actor whose code this thread is running, and defers work until that actor yields.

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

thread_local! {
    /// The serial of the actor whose code this thread is running, or 0 if there is none.
    pub(crate) static ACTOR: Cell<u64> = const { Cell::new(0) };
    /// Like [`ACTOR`], but also set in an actor's tasks, and while a cast that it has left in a queue is delivered.
    pub(crate) static PRINCIPAL: Cell<u64> = const { Cell::new(0) };
    /// Whether that actor is starting inline, on the stack of the task that spawned it.
    static STARTS_INLINE: Cell<bool> = const { Cell::new(false) };
    /// Whether [`AFTER_POLL`] has entries. Unlike that, it has no destructor, and so is cheap to read.
    static HAS_DEFERRED: Cell<bool> = const { Cell::new(false) };
    static AFTER_POLL: RefCell<Vec<Deferred>> = const { RefCell::new(Vec::new()) };
}

/// Returns the serial of the actor whose code this thread is running, if any.
#[inline]
pub(crate) fn current_actor() -> Option<u64> {
    match ACTOR.get() {
        0 => None,
        serial => Some(serial),
    }
}

/// Marks this thread as running the code of an actor, until it is dropped.
struct Entered {
    /// The value of [`ACTOR`] to restore.
    previous: u64,
    _acting: ActingFor,
}

#[inline]
fn enter(serial: u64) -> Entered {
    Entered { previous: ACTOR.replace(serial), _acting: act_for(serial) }
}

/// Restores [`PRINCIPAL`] when it is dropped.
pub(crate) struct ActingFor {
    previous: u64,
}

/// Makes the messages that this thread sends count as the actor's own [changes](crate::actor::changes).
#[inline]
pub(crate) fn act_for(serial: u64) -> ActingFor {
    ActingFor { previous: PRINCIPAL.replace(serial) }
}

impl Drop for ActingFor {
    #[inline]
    fn drop(&mut self) {
        PRINCIPAL.set(self.previous);
    }
}

impl Drop for Entered {
    #[inline]
    fn drop(&mut self) {
        let serial = ACTOR.replace(self.previous);
        if HAS_DEFERRED.get() {
            run_deferred(serial);
        }
    }
}

/// A function that runs when the actor with this serial next yields.
struct Deferred {
    serial: u64,
    act: Box<dyn FnOnce()>,
}

/// Calls `act` when the actor with this serial next yields, or at once if this thread is not running that actor or is
/// exiting.
pub(crate) fn defer_until_yield(serial: u64, act: Box<dyn FnOnce()>) {
    let is_exiting = AFTER_POLL.try_with(|_| ()).is_err();
    if current_actor() != Some(serial) || is_exiting {
        return act();
    }

    let _ = AFTER_POLL.try_with(|all| all.borrow_mut().push(Deferred { serial, act }));
    HAS_DEFERRED.set(true);
}

#[cold]
fn run_deferred(serial: u64) {
    while let Some(Deferred { act, .. }) = pop_deferred(serial) {
        act();
    }
}

/// Takes one function at a time, because that function may defer another.
fn pop_deferred(serial: u64) -> Option<Deferred> {
    let next = AFTER_POLL.try_with(|all| {
        let mut all = all.borrow_mut();
        let next = all.pop_if(|deferred| deferred.serial == serial);
        HAS_DEFERRED.set(!all.is_empty());
        next
    });
    next.ok()?
}

/// Marks this thread as running the start of an actor inline, on the stack of the task that spawned it, until the result is
/// dropped. Anything sent meanwhile counts as sent by that actor.
///
/// Within another inline start, this returns `None`, and the caller leaves the work to a task. Otherwise, a chain of
/// actors that each spawn the next as they start would overflow the stack.
#[inline]
pub(crate) fn begin_inline(serial: u64) -> Option<InlineStart> {
    let is_nested = STARTS_INLINE.replace(true);
    if is_nested {
        return None;
    }
    Some(InlineStart { _entered: enter(serial) })
}

/// Marks an inline start, until it is dropped.
pub(crate) struct InlineStart {
    _entered: Entered,
}

impl Drop for InlineStart {
    fn drop(&mut self) {
        STARTS_INLINE.set(false);
    }
}

pin_project! {
    /// Wraps an actor's future, so that anything sent while it is polled or dropped counts as sent by that actor.
    pub(crate) struct AsActor<F> {
        serial: u64,
        // An `Option`, so that the future can be dropped while the thread is still marked with the actor.
        #[pin]
        future: Option<F>,
    }

    impl<F> PinnedDrop for AsActor<F> {
        fn drop(this: Pin<&mut Self>) {
            let mut this = this.project();
            let _entered = enter(*this.serial);
            this.future.set(None);
        }
    }
}

impl<F> AsActor<F> {
    pub(crate) fn new(serial: u64, future: F) -> Self {
        Self { serial, future: Some(future) }
    }
}

impl<F: Future<Output = ()>> Future for AsActor<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        let _entered = enter(*this.serial);
        match this.future.as_pin_mut() {
            Some(future) => future.poll(cx),
            None => Poll::Ready(()),
        }
    }
}
