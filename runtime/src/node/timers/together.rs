//! Wakes tasks together whose answers came together.
//!
//! tokio has one slot for a woken task in each thread. When the next task is woken, the first one moves to
//! the thread's queue, and tokio wakes a sleeping thread for it. With 64 callers that is a system call or
//! two for each answer, and a thread that finds a single task each time. For tasks that are woken while
//! their thread polls for events, tokio wakes only one thread. So callers whose answers came in one read
//! are woken at that moment, which makes calls of 64 callers a third to a half faster.
//!
//! The price: a caller may be woken later than its answer came, after some 60 ready tasks of the same
//! thread. The answer itself is available at once: a caller that polls finds it before anything that was
//! sent after it.
//!
//! This relies on the moment at which tokio wakes a task that yields. If tokio woke it at once, calls would
//! be slower, but still correct. A separate thread that reads would cost a single caller the switch between
//! two threads.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Shared, Timers};
use crate::panics::wake;

/// A task that waited longer than this waited for a thread that was busy.
const LATE: Duration = Duration::from_millis(1);

/// After such a wait, tasks are woken at once for this many times its length. Count. So where threads are
/// always busy, answers wait for them for a tenth of the time at most.
const CAREFUL_FOR: u32 = 10;

/// The limit of that period, as the whole process may have been suspended.
const CAREFUL_MAX: Duration = Duration::from_secs(10);

/// Tasks that are about to be woken.
#[derive(Debug, Default)]
pub(super) struct Together(Mutex<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    wakers: Vec<Waker>,
    careful_until: Option<Instant>,
}

impl Timers {
    /// Wakes these tasks as soon as this thread has nothing else to do, or has run some 60 others. If one
    /// of those blocks the thread, the next sweep wakes these tasks, or the end of their own timeout if
    /// that is short.
    pub(crate) fn wake_together(&self, wakers: Vec<Waker>) {
        let since = Instant::now();
        {
            let mut waiting = self.shared.together.0.lock();
            if waiting.careful_until.is_some_and(|until| since < until) {
                drop(waiting);
                return wakers.into_iter().for_each(wake);
            }
            waiting.wakers.extend(wakers);
        }
        let waker = Waker::from(Arc::new(WhenIdle { shared: Arc::clone(&self.shared), since }));
        // tokio wakes a task that yields once its thread has polled for events, and at once outside of a
        // runtime.
        let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
    }
}

impl Together {
    pub(super) fn wake_all(&self) {
        let wakers = std::mem::take(&mut self.0.lock().wakers);
        wakers.into_iter().for_each(wake);
    }

    fn waited(&self, since: Instant) {
        let now = Instant::now();
        let waited = now.saturating_duration_since(since);
        if waited > LATE {
            let careful_for = waited.saturating_mul(CAREFUL_FOR).min(CAREFUL_MAX);
            self.0.lock().careful_until = now.checked_add(careful_for);
        }
    }
}

/// Its drop wakes all waiting tasks: after tokio woke this waker, or with the end of the runtime.
struct WhenIdle {
    shared: Arc<Shared>,
    since: Instant,
}

impl Wake for WhenIdle {
    fn wake(self: Arc<Self>) {}
}

impl Drop for WhenIdle {
    fn drop(&mut self) {
        self.shared.together.waited(self.since);
        self.shared.together.wake_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use crate::platform::Platform;
    use tokio::task::yield_now;

    use super::*;
    use crate::node::timers::Deadline;
    use crate::woken::Woken;

    /// Has two tasks woken. Returns the number of wake-ups so far.
    fn wake_two(woken: &Arc<Woken>, timers: &Timers) -> u32 {
        timers.wake_together(vec![Waker::from(Arc::clone(woken)); 2]);
        woken.count()
    }

    #[tokio::test]
    async fn tasks_are_woken_when_the_thread_has_nothing_else() {
        let (timers, woken) = (Timers::new(Platform::current()), Arc::<Woken>::default());
        assert_eq!(wake_two(&woken, &timers), 0);
        yield_now().await;
        assert_eq!(woken.count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_thread_was_busy_tasks_are_woken_at_once_for_ten_times_as_long() {
        let (timers, woken) = (Timers::new(Platform::current()), Arc::<Woken>::default());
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
        let mut waits = Deadline::patient(Duration::from_secs(60));
        assert!(waits.poll(&timers, &mut Context::from_waker(Waker::noop())).is_pending());
        let blocked = tokio::spawn(async move {
            for _ in 0..2 {
                tokio::spawn(yield_now());
            }
            let (sender, woken) = mpsc::sync_channel(1);
            timers.wake_together(vec![Waker::from(Arc::new(Tell(sender)))]);
            woken.recv_timeout(Duration::from_secs(10))
        });
        blocked.await.unwrap().expect("it is woken while the thread is blocked");
    }

    /// Goal: no task waits for ever for a runtime that is gone.
    #[test]
    fn tasks_are_woken_with_the_end_of_their_runtime_and_outside_of_one() {
        let woken = Arc::<Woken>::default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let timers = Timers::new(runtime.block_on(async { Platform::current() }));
        assert_eq!(runtime.block_on(async { wake_two(&woken, &timers) }), 0);
        assert_eq!(woken.count(), 2);
        assert_eq!(wake_two(&woken, &timers), 4);
    }
}
