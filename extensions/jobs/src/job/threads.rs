//! The threads of tokio's blocking pool that run the blocking work of one worker.
//!
//! Waking a thread costs more than a short job does, so a thread that has finished one piece of work takes the next.
//!
//! Invariant: while work is waiting, a further thread has been called, so no work waits for other work.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use starlings_runtime::internal::services::Platform;

pub(crate) struct Threads {
    platform: Platform,
    backlog: Mutex<Backlog>,
}

#[derive(Default)]
struct Backlog {
    waiting: VecDeque<Box<dyn FnOnce() + Send>>,
    /// Whether a thread has been called, and has not begun yet.
    is_called: bool,
}

impl Threads {
    pub(crate) fn new(platform: Platform) -> Arc<Self> {
        Arc::new(Self { platform, backlog: Mutex::default() })
    }

    /// `work` must not panic.
    pub(super) fn run(self: &Arc<Self>, work: Box<dyn FnOnce() + Send>) {
        let mut backlog = self.backlog.lock();
        backlog.waiting.push_back(work);
        self.call_thread(backlog);
    }

    fn call_thread(self: &Arc<Self>, mut backlog: MutexGuard<'_, Backlog>) {
        if !backlog.waiting.is_empty() && !std::mem::replace(&mut backlog.is_called, true) {
            drop(backlog);
            let threads = Arc::clone(self);
            self.platform.spawn_program_blocking(move || threads.serve());
        }
    }

    fn serve(self: &Arc<Self>) {
        let mut backlog = self.backlog.lock();
        backlog.is_called = false;
        while let Some(work) = backlog.waiting.pop_front() {
            self.call_thread(backlog);
            work();
            backlog = self.backlog.lock();
        }
    }
}

impl std::fmt::Debug for Threads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Threads").finish_non_exhaustive()
    }
}
