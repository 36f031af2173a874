//! Runs a future without a task: whoever wakes the future polls it, on their own stack.
//!
//! The start of a local child waits in this way, so that the end of the child's `init` wakes no task. If `init` wakes
//! another task too, tokio would wake a second thread, which takes longer than the whole restart (see `scheduling::coop_budget`).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use tokio::task::coop::unconstrained;

use crate::panics::catch_panic;
use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;

/// Polls `future` now, and again within each wake-up, until it completes or panics.
///
/// Everything that the future waits for must wake it outside of locks. After its first poll, the future must not
/// block, because it then runs in the tasks of others.
///
/// A panic in the first poll propagates to the caller. A later panic is passed to `on_panic`, because it must not
/// unwind into the task that woke the future.
pub(super) fn run(
    future: impl Future<Output = ()> + Send + 'static,
    on_panic: impl Fn(&ExitReason) + Send + 'static,
) {
    let future = async move {
        let mut future = pin!(future);
        let mut is_first = true;
        poll_fn(move |cx| {
            if std::mem::take(&mut is_first) {
                return future.as_mut().poll(cx);
            }
            catch_panic(|| future.as_mut().poll(cx)).unwrap_or_else(|reason| {
                // Logging runs the program's subscriber, which may be what has panicked.
                let _ = catch_panic(|| on_panic(&reason));
                Poll::Ready(())
            })
        })
        .await;
    };

    // The budget belongs to the task that happens to be running, and tokio could not resume this future in that task.
    let future = Box::pin(unconstrained(future));
    Arc::new(Inline(Mutex::new(Stage::Waiting(future)))).wake();
}

struct Inline(Mutex<Stage>);

enum Stage {
    Waiting(BoxFuture<'static, ()>),
    /// A thread has taken the future to poll it, or the future has completed.
    Taken,
    /// The future was woken after it was taken. If it is still pending, the thread that took it polls it again.
    Woken,
}

impl Wake for Inline {
    fn wake(self: Arc<Self>) {
        let Some(mut future) = self.take() else { return };
        let waker = Waker::from(Arc::clone(&self));
        let mut cx = Context::from_waker(&waker);
        while future.as_mut().poll(&mut cx).is_pending() {
            let mut stage = self.0.lock();
            if matches!(*stage, Stage::Taken) {
                *stage = Stage::Waiting(future);
                return;
            }
            *stage = Stage::Taken;
        }
    }
}

impl Inline {
    /// Takes the future. If it is already taken, records the wake-up instead of waiting.
    fn take(&self) -> Option<BoxFuture<'static, ()>> {
        let mut stage = self.0.lock();
        let Stage::Waiting(future) = std::mem::replace(&mut *stage, Stage::Woken) else {
            return None;
        };
        *stage = Stage::Taken;
        Some(future)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot;
    use tokio::task::coop::{consume_budget, has_budget_remaining};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn future_completes_within_the_wake_up_even_if_the_waking_task_has_no_budget() {
        let (send, sent) = oneshot::channel();
        let (finish, mut finished) = oneshot::channel();
        run(async move { finish.send(sent.await.unwrap()).unwrap() }, |_| ());
        while has_budget_remaining() {
            consume_budget().await;
        }
        send.send(7).unwrap();
        assert_eq!(finished.try_recv(), Ok(7));
    }

    #[test]
    fn wake_up_during_a_poll_neither_waits_nor_is_lost() {
        let (finish, mut finished) = oneshot::channel();
        let mut polls = 0;
        let woken_twice = poll_fn(move |cx| {
            polls += 1;
            match polls {
                1 => cx.waker().wake_by_ref(),
                2 => std::thread::scope(|scope| {
                    let waker = cx.waker();
                    scope.spawn(|| waker.wake_by_ref());
                }),
                _ => return Poll::Ready(polls),
            }
            Poll::Pending
        });
        run(async move { finish.send(woken_twice.await).unwrap() }, |_| ());
        assert_eq!(finished.try_recv(), Ok(3));
    }

    #[test]
    fn panic_in_the_first_poll_reaches_the_caller() {
        let outcome = catch_panic(|| run(async { panic!("in the first poll") }, |_| ()));
        assert_eq!(outcome, Err(ExitReason::Panic("in the first poll".to_owned())));
    }

    #[test]
    fn later_panic_is_reported_and_drops_the_future_and_does_not_reach_the_waker() {
        let (send, sent) = oneshot::channel::<u8>();
        let (finish, mut finished) = oneshot::channel();
        let (report, reported) = mpsc::channel();
        let on_panic = move |reason: &ExitReason| report.send(reason.clone()).unwrap();
        run(async move { finish.send(sent.await.unwrap()).unwrap() }, on_panic);
        drop(send);
        assert!(matches!(reported.try_recv(), Ok(ExitReason::Panic(_))));
        assert_eq!(finished.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
