//! Tasks and blocking work that belong to a node, but to none of its actors.

use tokio::task::JoinHandle;

use crate::platform::Platform;
use crate::remote::sender::NumberedSenders;

tokio::task_local! {
    /// Set in the tasks of actors and routers, in those of `Node::task`, and in the program's blocking work.
    pub(crate) static NODE_TASK: ();
}

impl Platform {
    /// Like [`Platform::spawn_blocking`], but for user code. User code may call tokio's blocking functions, which panic
    /// on a thread that runs tasks. A simulator therefore runs the work on another thread, and waits for that thread
    /// within one poll.
    #[track_caller]
    pub fn spawn_program_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let work = || NODE_TASK.sync_scope((), work);
        if self.simulator().is_none() {
            return self.spawn_blocking(work);
        }
        let runtime = self.runtime().clone();
        self.spawn_blocking(move || {
            let thread = std::thread::spawn(move || {
                let _entered = runtime.enter();
                // Thread ids differ between runs, so they must not determine the lane of a message.
                let _numbered = NumberedSenders::begin();
                work()
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
