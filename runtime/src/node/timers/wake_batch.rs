//! Batches the wake-ups of callers whose answers arrived in the same read.
//!
//! Each tokio worker has one slot for a woken task. When a second task is woken, the first moves to the worker's queue,
//! and tokio wakes a sleeping thread for it. With 64 callers, that costs a system call or two per answer, and the woken
//! thread finds only a single task each time. But for tasks that are woken while their worker polls for events, tokio
//! wakes only one thread. This module defers the wake-ups to that moment, which makes calls from 64 callers a third to
//! a half faster.
//!
//! The cost is that a caller may be woken late, after about 60 other ready tasks on the same thread. The answer itself
//! is available at once: a caller that polls finds it before anything that was sent after it.
//!
//! This relies on when tokio wakes a task that yields. If tokio woke such a task at once, calls would be slower, but
//! still correct. The alternative, a separate reader thread, would cost a lone caller a switch between two threads.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Shared, Timers};
use crate::panics::wake;

/// A deferred wake-up that takes longer than this indicates a busy thread.
const LATE: Duration = Duration::from_millis(1);

/// After a late wake-up, batching is suspended for this many times the delay. Even if the threads are always busy,
/// answers are then delayed for at most a tenth of the time.
const SUSPEND_FACTOR: u32 = 10;

/// The longest suspension of batching. A delay can be very long if the whole process was paused.
const SUSPEND_MAX: Duration = Duration::from_secs(10);

/// Tasks that are about to be woken.
#[derive(Debug, Default)]
pub(super) struct DeferredWakes {
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    wakers: Vec<Waker>,
    suspended_until: Option<Instant>,
}

impl Timers {
    /// Wakes these tasks as soon as this thread is idle, or has run about 60 other tasks. If one of those blocks the
    /// thread, these tasks are woken by the next sweep, or by their own timeout if that is short.
    pub(crate) fn wake_batched(&self, wakers: Vec<Waker>) {
        let since = Instant::now();
        {
            let mut waiting = self.shared.deferred.waiting.lock();
            if waiting.suspended_until.is_some_and(|until| since < until) {
                drop(waiting);
                for waker in wakers {
                    wake(waker);
                }
                return;
            }
            waiting.wakers.extend(wakers);
        }
        let waker = Waker::from(Arc::new(WhenIdle { shared: Arc::clone(&self.shared), since }));
        // tokio wakes a yielding task after its thread has polled for events, or immediately outside of a runtime.
        let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
    }
}

impl DeferredWakes {
    pub(super) fn wake_all(&self) {
        let wakers = std::mem::take(&mut self.waiting.lock().wakers);
        for waker in wakers {
            wake(waker);
        }
    }

    fn note_delay(&self, since: Instant) {
        let now = Instant::now();
        let waited = now.saturating_duration_since(since);
        if waited > LATE {
            let suspend_for = waited.saturating_mul(SUSPEND_FACTOR).min(SUSPEND_MAX);
            self.waiting.lock().suspended_until = now.checked_add(suspend_for);
        }
    }
}

/// Wakes all waiting tasks on drop, which happens when tokio wakes this waker, or when the runtime is dropped.
struct WhenIdle {
    shared: Arc<Shared>,
    since: Instant,
}

#[expect(clippy::manual_noop_waker, reason = "waking drops it, which does the work")]
impl Wake for WhenIdle {
    fn wake(self: Arc<Self>) {}
}

impl Drop for WhenIdle {
    fn drop(&mut self) {
        self.shared.deferred.note_delay(self.since);
        self.shared.deferred.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use crate::platform::Platform;
    use tokio::task::yield_now;

    use super::*;
    use crate::node::timers::Deadline;
    use crate::testing::{DEADLINE, Woken};

    /// Requests the wake-up of two tasks. Returns the number of wake-ups so far.
    fn wake_two(woken: &Arc<Woken>, timers: &Timers) -> u32 {
        timers.wake_batched(vec![Waker::from(Arc::clone(woken)); 2]);
        woken.count()
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_are_woken_when_the_thread_has_nothing_else() {
        let timers = Timers::new(Platform::current());
        let woken = Arc::<Woken>::default();
        assert_eq!(wake_two(&woken, &timers), 0);
        yield_now().await;
        assert_eq!(woken.count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_thread_was_busy_tasks_are_woken_at_once_for_ten_times_as_long() {
        let timers = Timers::new(Platform::current());
        let woken = Arc::<Woken>::default();
        assert_eq!(wake_two(&woken, &timers), 0);
        tokio::time::advance(Duration::from_millis(100)).await;
        yield_now().await;
        assert_eq!(woken.count(), 2);
        tokio::time::advance(Duration::from_millis(900)).await;
        assert_eq!(wake_two(&woken, &timers), 4);
        tokio::time::advance(Duration::from_millis(200)).await;
        assert_eq!(wake_two(&woken, &timers), 4);
    }

    /// Goal: a task that blocks its thread does not delay the tasks that wait for that thread.
    /// Method: while tasks are ready, tokio keeps the other thread awake, which then drives the timers.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn tasks_of_a_thread_that_is_blocked_are_woken_by_the_next_sweep() {
        struct Tell(mpsc::SyncSender<()>);

        impl Wake for Tell {
            fn wake(self: Arc<Self>) {
                let _ = self.0.try_send(());
            }
        }

        let timers = Timers::new(Platform::current());
        let mut waits = Deadline::from_first_poll(6 * DEADLINE);
        assert!(waits.poll(&timers, &mut Context::from_waker(Waker::noop())).is_pending());
        let blocked = tokio::spawn(async move {
            for _ in 0..2 {
                tokio::spawn(yield_now());
            }
            let (sender, woken) = mpsc::sync_channel(1);
            timers.wake_batched(vec![Waker::from(Arc::new(Tell(sender)))]);
            woken.recv_timeout(DEADLINE)
        });
        blocked.await.unwrap().expect("the task should be woken while the thread is blocked");
    }

    /// Goal: no task waits forever for a runtime that has shut down.
    #[test]
    fn tasks_are_woken_with_the_end_of_their_runtime_and_outside_of_one() {
        let woken = Arc::<Woken>::default();
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        let timers = Timers::new(runtime.block_on(async { Platform::current() }));
        assert_eq!(runtime.block_on(async { wake_two(&woken, &timers) }), 0);
        assert_eq!(woken.count(), 2);
        assert_eq!(wake_two(&woken, &timers), 4);
    }
}
