//! Storing the answers from other nodes, and waking the callers that wait for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use tokio::task::coop::poll_proceed;

use crate::node::timers::Timers;
use crate::panics::wake;

/// Holds one answer for its caller. The caller can take the answer as soon as it is stored, even before being woken.
#[derive(Debug)]
pub(crate) struct AnswerCell<T> {
    state: Mutex<State<T>>,
    /// Whether `state` is `Open`. It changes under the lock, and can be read without it.
    is_open: AtomicBool,
}

#[derive(Debug)]
enum State<T> {
    Open(Option<Waker>),
    Ready(T),
    Taken,
}

impl<T> AnswerCell<T> {
    pub(crate) fn new() -> Self {
        Self { state: Mutex::new(State::Open(None)), is_open: true.into() }
    }

    /// Stores the answer, and returns the waker of the caller that waits for it.
    pub(crate) fn put(&self, answer: T) -> Option<Waker> {
        let mut state = self.state.lock();
        let before = std::mem::replace(&mut *state, State::Ready(answer));
        self.is_open.store(false, Ordering::Release);
        drop(state);

        match before {
            State::Open(waker) => waker,
            State::Ready(_) | State::Taken => None,
        }
    }

    /// Takes the answer. This returns `Ready` only once.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<T> {
        let budget = ready!(poll_proceed(cx));

        // Clone outside of the lock, because the waker may belong to the program's own executor. A cell never opens
        // again, so there is a waker whenever the lock shows an open cell.
        let waker = if self.is_open() { Some(cx.waker().clone()) } else { None };
        let before = {
            let mut state = self.state.lock();
            let next = match &*state {
                State::Open(_) => State::Open(waker),
                State::Ready(_) | State::Taken => State::Taken,
            };
            std::mem::replace(&mut *state, next)
        };

        match before {
            State::Ready(answer) => {
                budget.made_progress();
                Poll::Ready(answer)
            }
            State::Open(_) | State::Taken => Poll::Pending,
        }
    }

    /// Whether the answer has yet to arrive.
    pub(crate) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }
}

/// The callers whose answers arrived in one read. If the read contains only answers, the callers are woken together
/// when this is dropped. Delivering any other envelope may block this thread, so the callers are woken before that.
#[derive(Debug)]
pub(crate) struct WakeBatch<'a> {
    timers: &'a Arc<Timers>,
    waiting: Vec<Waker>,
    is_batching: bool,
}

impl<'a> WakeBatch<'a> {
    pub(crate) fn new(timers: &'a Arc<Timers>) -> Self {
        Self { timers, waiting: Vec::new(), is_batching: true }
    }

    /// Adds the caller of an answer that has just been stored.
    pub(crate) fn add(&mut self, waker: Option<Waker>) {
        if self.is_batching {
            self.waiting.extend(waker);
        } else if let Some(waker) = waker {
            wake(waker);
        }
    }

    /// Wakes the callers collected so far, and stops batching. Call this before delivering anything other than an
    /// answer.
    #[inline]
    pub(crate) fn stop_batching(&mut self) {
        self.is_batching = false;
        if !self.waiting.is_empty() {
            self.wake_each();
        }
    }

    fn wake_each(&mut self) {
        for waker in self.waiting.drain(..) {
            wake(waker);
        }
    }
}

impl Drop for WakeBatch<'_> {
    fn drop(&mut self) {
        if self.waiting.len() > 1 {
            self.timers.wake_batched(std::mem::take(&mut self.waiting));
        } else {
            self.stop_batching();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::platform::Platform;
    use tokio::task::yield_now;

    use super::*;
    use crate::testing::Woken;

    /// Goal: a caller that polls finds its answer before anything that was sent after it.
    #[test]
    fn answer_is_there_before_anybody_is_woken_for_it() {
        let answer = AnswerCell::new();
        let woken = Arc::<Woken>::default();
        let waker = Waker::from(Arc::clone(&woken));
        assert!(answer.poll(&mut Context::from_waker(&waker)).is_pending());
        assert!(answer.is_open());
        let to_wake = answer.put(7);
        assert!(to_wake.is_some() && !answer.is_open());
        let mut looks = Context::from_waker(Waker::noop());
        assert_eq!(answer.poll(&mut looks), Poll::Ready(7));
        assert!(answer.poll(&mut looks).is_pending());
        assert_eq!(woken.count(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn askers_are_woken_together_unless_something_else_came_with_their_answers() {
        let timers = Arc::new(Timers::new(Platform::current()));
        let woken = Arc::<Woken>::default();
        let asker = || Some(Waker::from(Arc::clone(&woken)));
        let read = |answers: usize, others: usize| {
            let mut wakes = WakeBatch::new(&timers);
            (0..answers).for_each(|_| wakes.add(asker()));
            (0..others).for_each(|_| wakes.stop_batching());
            wakes.add(asker());
        };
        read(0, 0);
        assert_eq!(woken.take(), 1, "a single caller is woken immediately");
        read(1, 1);
        assert_eq!(woken.take(), 2, "callers are woken immediately if a cast arrived too");
        read(1, 0);
        assert_eq!(woken.take(), 0);
        yield_now().await;
        assert_eq!(woken.take(), 2);
    }
}
