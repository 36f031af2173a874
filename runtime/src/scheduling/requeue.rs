//! Lets a task yield to other tasks that are about to produce work for it. Builds on `scheduling/coop_budget.rs`.

use std::sync::Arc;

use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::platform::Platform;
use crate::scheduling::coop_budget::Last;

/// Moves one task to the end of its thread's queue, behind all tasks that are ready to run.
///
/// `yield_now` does that too, but first makes tokio look for work on other threads, ask the kernel for events and wake
/// a thread. tokio does none of this for a task that is woken by a task whose budget is used up. This type uses a helper
/// task to do the waking, which stops when this value is dropped.
#[derive(Debug)]
pub struct Requeue {
    steps: Arc<Steps>,
    helper: AbortHandle,
}

#[derive(Debug, Default)]
struct Steps {
    asked: Notify,
    led: Notify,
}

impl Requeue {
    /// Spawns the helper task on the current tokio runtime.
    ///
    /// # Panics
    /// If called outside of a tokio runtime.
    #[must_use]
    pub fn spawn() -> Self {
        Self::spawn_on(&Platform::current())
    }

    /// Spawns the helper task on the given platform.
    #[must_use]
    pub(crate) fn spawn_on(platform: &Platform) -> Self {
        let steps = Arc::<Steps>::default();
        let helped = Arc::clone(&steps);
        let helper = platform.spawn(Box::pin(async move {
            loop {
                Last::new(helped.asked.notified(), || true).await;
                helped.led.notify_one();
            }
        }));
        Self { steps, helper: helper.abort_handle() }
    }

    /// Waits until all tasks that are ready on this thread have run.
    ///
    /// # Cancel safety
    /// If the future is dropped early, the next `wait` may return at once.
    pub async fn wait(&self) {
        self.steps.asked.notify_one();
        self.steps.led.notified().await;
    }
}

impl Drop for Requeue {
    fn drop(&mut self) {
        self.helper.abort();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn requeued_task_runs_after_all_that_were_ready() {
        tokio::spawn(async {
            let requeue = Requeue::spawn();
            let ran = Arc::new(AtomicU32::new(0));
            for round in 1..=100 {
                for _ in 0..3 {
                    let ran = ran.clone();
                    tokio::spawn(async move { ran.fetch_add(1, Ordering::Relaxed) });
                }
                requeue.wait().await;
                assert_eq!(ran.load(Ordering::Relaxed), 3 * round);
            }
        })
        .await
        .unwrap();
    }
}
