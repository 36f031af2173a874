//! The tasks and the blocking work of a node.

use tokio::task::JoinHandle;

use super::Node;
use crate::platform::Platform;
use crate::remote::sender::NumberedSenders;
use crate::scheduling::BoxFuture;

tokio::task_local! {
    /// Set in the tasks of actors and routers, in those of `Node::task`, and in the program's blocking work.
    ///
    /// A [pooled task](Node::pooled_task) has its number here, because its tokio id is also that of earlier and later ones.
    pub(crate) static NODE_TASK: Option<u64>;
}

/// A simulator gets a new task each time, because it schedules and counts tokio's tasks. The futures are the same.
impl Node {
    /// Runs an actor of the type with this name in the node's [pool of tasks](super::task_pool).
    pub(super) fn spawn_in_pool(&self, type_name: &'static str, actor: BoxFuture<'static, ()>) {
        match self.platform().simulator() {
            Some(_) => self.platform().spawn_actor(type_name, actor),
            None => self.0.task_pool.spawn_actor(type_name, actor),
        }
    }

    /// Like [`Node::task`], but cheaper, for work that nobody joins or aborts. `number` must come from `next_ref`.
    #[track_caller]
    pub(crate) fn pooled_task(&self, number: u64, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed_work(Box::pin(NODE_TASK.scope(Some(number), work)));
    }

    #[track_caller]
    fn spawn_boxed_work(&self, work: BoxFuture<'static, ()>) {
        match self.platform().simulator() {
            Some(_) => drop(self.platform().spawn(work)),
            None => self.0.task_pool.spawn_work(work),
        }
    }

    /// Ends the tasks that wait for an actor.
    pub(crate) fn close_task_pool(&self) {
        self.0.task_pool.close();
    }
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
        let work = || NODE_TASK.sync_scope(None, work);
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
