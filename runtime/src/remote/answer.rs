//! Answers from other nodes: where they are put, and how the callers that wait for them are woken.

use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;
use tokio::task::coop::poll_proceed;

use crate::node::timers::Timers;
use crate::panics::wake;

/// Holds one answer for its caller. The caller can take the answer as soon as it is put, even before it is
/// woken.
#[derive(Debug)]
pub(crate) struct Awaited<T>(Mutex<State<T>>);

#[derive(Debug)]
enum State<T> {
    Open(Option<Waker>),
    Ready(T),
    Taken,
}

impl<T> Awaited<T> {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(State::Open(None)))
    }

    /// Puts the answer, and returns the waker of the caller that waits for it.
    pub(crate) fn put(&self, answer: T) -> Option<Waker> {
        let before = std::mem::replace(&mut *self.0.lock(), State::Ready(answer));
        match before {
            State::Open(waker) => waker,
            State::Ready(_) | State::Taken => None,
        }
    }

    /// Takes the answer; ready once.
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<T> {
        let turn = ready!(poll_proceed(cx));
        // Cloned outside of the lock: the waker may belong to the program's own executor.
        let waker = cx.waker().clone();
        let before = {
            let mut state = self.0.lock();
            let next = match &*state {
                State::Open(_) => State::Open(Some(waker)),
                State::Ready(_) | State::Taken => State::Taken,
            };
            std::mem::replace(&mut *state, next)
        };
        match before {
            State::Ready(answer) => {
                turn.made_progress();
                Poll::Ready(answer)
            }
            State::Open(_) | State::Taken => Poll::Pending,
        }
    }

    /// Whether no answer has come.
    pub(crate) fn is_open(&self) -> bool {
        matches!(&*self.0.lock(), State::Open(_))
    }
}

/// The callers whose answers came in one read. If the read holds nothing but answers, they are woken
/// together when this is dropped. Any other envelope may let its receiver block this thread, so the callers
/// are woken before it.
#[derive(Debug)]
pub(crate) struct Askers<'a> {
    timers: &'a Arc<Timers>,
    waiting: Vec<Waker>,
    are_alone: bool,
}

impl<'a> Askers<'a> {
    pub(crate) fn new(timers: &'a Arc<Timers>) -> Self {
        Self { timers, waiting: Vec::new(), are_alone: true }
    }

    /// Adds the caller of an answer that has been put.
    pub(crate) fn add(&mut self, waker: Option<Waker>) {
        if self.are_alone {
            self.waiting.extend(waker);
        } else if let Some(waker) = waker {
            wake(waker);
        }
    }

    /// Wakes the callers so far: something other than an answer is about to be delivered.
    pub(crate) fn part(&mut self) {
        if std::mem::replace(&mut self.are_alone, false) {
            self.waiting.drain(..).for_each(wake);
        }
    }
}

impl Drop for Askers<'_> {
    fn drop(&mut self) {
        let waiting = std::mem::take(&mut self.waiting);
        if waiting.len() > 1 {
            self.timers.wake_together(waiting);
        } else {
            waiting.into_iter().for_each(wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::platform::Platform;
    use tokio::task::yield_now;

    use super::*;
    use crate::woken::Woken;

    /// Goal: a caller that polls finds its answer before anything that was sent after it.
    #[test]
    fn answer_is_there_before_anybody_is_woken_for_it() {
        let (answer, woken) = (Awaited::new(), Arc::<Woken>::default());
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

    #[tokio::test]
    async fn askers_are_woken_together_unless_something_else_came_with_their_answers() {
        let (timers, woken) = (Arc::new(Timers::new(Platform::current())), Arc::<Woken>::default());
        let asker = || Some(Waker::from(Arc::clone(&woken)));
        let read = |answers: usize, others: usize| {
            let mut askers = Askers::new(&timers);
            (0..answers).for_each(|_| askers.add(asker()));
            (0..others).for_each(|_| askers.part());
            askers.add(asker());
        };
        read(0, 0);
        assert_eq!(woken.take(), 1, "a single one");
        read(1, 1);
        assert_eq!(woken.take(), 2, "a cast came too");
        read(1, 0);
        assert_eq!(woken.take(), 0);
        yield_now().await;
        assert_eq!(woken.take(), 2);
    }
}
