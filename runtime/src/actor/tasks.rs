//! The tasks of one actor: work that runs concurrently with it, and whose result comes back as an event.
//!
//! A task belongs to its actor, and is cancelled when the actor exits. A panic in a task becomes the task's result, and
//! does not crash the actor. If another thread is polling a task when it is cancelled, the task continues to its next
//! await point, so the actor's exit is reported only when all of its tasks have stopped. Source: Elixir's
//! `Task.Supervisor.async_nolink`.

pub(crate) mod continuations;
mod request;
#[cfg(feature = "streams")]
mod streams;

use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
pub(crate) use request::Request;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::actor::Actor;
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::diagnostics::trace::CapturedTrace;
use crate::hosting::effects;
use crate::hosting::handoff::Busy;
use crate::node::Node;
use crate::node::tasks::NODE_TASK;
use crate::ordered::OrdMap;
use crate::panics::{catch_panic, caught};
use crate::reason::ExitReason;
use crate::scheduling::running::{ForActor, act_for};
use crate::spawn::Spawning;

/// Identifies a task of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskRef(u64);

impl TaskRef {
    pub(crate) fn new(node: &Node) -> Self {
        Self(node.next_ref())
    }
}

/// The event that reports that a background task has finished. It is sent once for each task, unless the task was
/// cancelled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskDone<T> {
    /// The task that finished.
    pub task: TaskRef,
    /// The task's output, or the error `Panic` if the task panicked.
    pub result: Result<T, ExitReason>,
}

/// The running tasks of one actor. Most actors have none.
#[derive(Default)]
pub(crate) struct Tasks(OnceLock<Box<TaskSet>>);

struct TaskSet {
    /// Tasks whose result the actor still wants.
    running: Mutex<OrdMap<TaskRef, Running>>,
    /// Each async task holds a clone; blocking tasks hold none.
    alive: mpsc::Sender<Infallible>,
    /// Closes when all clones of `alive` are dropped.
    stopped: TasksStopped,
    /// These do not make an actor busy, because a stream may never end.
    #[cfg(feature = "streams")]
    streams: streams::Streams,
}

struct Running {
    task: AbortHandle,
    /// Set if the task is a spawn.
    request: Option<Request>,
    /// Whether `Cx::then` has started the task.
    is_continuation: bool,
    _busy: Option<Busy>,
}

impl Running {
    const fn new(task: AbortHandle, request: Option<Request>, busy: Option<Busy>) -> Self {
        Self { task, request, is_continuation: false, _busy: busy }
    }

    fn cancel(self) {
        self.task.abort();
        if let Some(request) = self.request {
            drop(request.close());
        }
    }
}

/// Closes when no async task of the actor is left.
pub(crate) type TasksStopped = mpsc::Receiver<Infallible>;

/// The mailbox entry for a task that has finished.
#[derive(Debug)]
struct Finished {
    task: TaskRef,
    done: Info,
}

/// The mailbox entry for a stream that may have an item.
#[derive(Debug)]
#[cfg_attr(not(feature = "streams"), expect(dead_code, reason = "a watch still names the type"))]
pub(crate) struct StreamMarker {
    task: TaskRef,
    /// Whether the marker ends its batch. Only such a marker queues another batch.
    is_last: bool,
}

impl Tasks {
    pub(crate) fn start<T: Send + fmt::Debug + 'static>(
        &self,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> TaskRef {
        let task = TaskRef::new(node);
        self.start_as(task, node, cell, work, send_result);
        task
    }

    /// Like [`Tasks::start`], for work that needs to know its own `TaskRef`. `report` receives its result.
    pub(crate) fn start_as<T: Send + 'static>(
        &self,
        task: TaskRef,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        work: impl Future<Output = T> + Send + 'static,
        report: impl FnOnce(&dyn AnyCell, TaskRef, Result<T, ExitReason>) + Send + 'static,
    ) {
        let set = self.set();
        let busy = cell.core().busy_guard();
        // The tuple drops the work before the clone of `alive`, even if the task never starts.
        let work = (work, set.alive.clone());
        let committed = effects::commit_signal(task);
        let mut running = set.running.lock();
        let work = node.task(CapturedTrace::carry(async move {
            let (work, _alive) = work;
            if let Some(committed) = committed
                && committed.await.is_err()
            {
                return;
            }
            let serial = cell.core().pid().serial();
            let work = NODE_TASK.scope((), ForActor { serial, future: work });
            report(&*cell, task, caught(work).await);
        }));
        running.insert(task, Running::new(work.abort_handle(), None, busy));
    }

    /// Starts a task that spawns an actor, and whose result is the reply to the spawn.
    pub(crate) fn start_spawn<A: Actor>(
        &self,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        spawn: impl FnOnce(Request) -> Spawning<A>,
    ) -> TaskRef {
        let task = TaskRef::new(node);
        let set = self.set();
        let busy = cell.core().busy_guard();
        let request = Request::of::<A>(task);
        let work = (spawn(request.clone()), request.clone(), set.alive.clone());
        let mut running = set.running.lock();
        let work = node.task(CapturedTrace::carry(async move {
            let (spawning, request, _alive) = work;
            let outcome = caught(spawning).await;
            // If the spawn succeeded, the parent already received its reply when the child started.
            if request.fail() {
                send_result(&*cell, task, outcome);
            }
        }));
        running.insert(task, Running::new(work.abort_handle(), Some(request), busy));
        task
    }

    pub(crate) fn start_blocking<T: Send + fmt::Debug + 'static>(
        &self,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> TaskRef {
        if effects::holds_effects() {
            let own = node.clone();
            return self.start(node, cell, async move {
                let done = own.platform().spawn_program_blocking(work).await;
                done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
            });
        }
        let task = TaskRef::new(node);
        let busy = cell.core().busy_guard();
        let mut running = self.set().running.lock();
        let chain = CapturedTrace::current();
        let work = node.platform().spawn_program_blocking(move || {
            let _entered = (chain.enter(), act_for(cell.core().pid().serial()));
            send_result(&*cell, task, catch_panic(work));
        });
        running.insert(task, Running::new(work.abort_handle(), None, busy));
        task
    }

    /// Cancels a task. Returns `false` if the actor has already seen its result.
    pub(crate) fn cancel(&self, task: TaskRef) -> bool {
        #[cfg(feature = "streams")]
        if self.0.get().is_some_and(|set| set.streams.cancel(task)) {
            return true;
        }
        let task = self.0.get().and_then(|set| set.running.lock().remove(&task));
        task.map(Running::cancel).is_some()
    }

    /// Whether the result of a task, or the end of a stream, is still to come.
    pub(crate) fn has_any(&self) -> bool {
        #[cfg(feature = "streams")]
        if self.0.get().is_some_and(|set| set.streams.has_any()) {
            return true;
        }
        self.0.get().is_some_and(|set| !set.running.lock().is_empty())
    }

    /// Whether a stream may have an item that the actor has not taken.
    pub(crate) fn has_ready_items(&self) -> bool {
        #[cfg(feature = "streams")]
        if let Some(set) = self.0.get() {
            return set.streams.has_ready();
        }
        false
    }

    /// Counts the streams whose backlog the actor is reading.
    pub(crate) fn count_backlogs(&self) -> usize {
        #[cfg(feature = "streams")]
        if let Some(set) = self.0.get() {
            return set.streams.count_backlogs();
        }
        0
    }

    /// Forgets the task of a closure that is about to run. Returns `false` if it was cancelled.
    pub(crate) fn finish_continuation(&self, task: TaskRef) -> bool {
        self.set().running.lock().remove(&task).is_some()
    }

    pub(crate) fn mark_continuation(&self, task: TaskRef) {
        if let Some(running) = self.set().running.lock().get_mut(&task) {
            running.is_continuation = true;
        }
    }

    /// Counts the closures of `Cx::then` that have neither begun nor been cancelled.
    pub(crate) fn count_continuations(&self) -> usize {
        let Some(set) = self.0.get() else { return 0 };
        set.running.lock().values().filter(|running| running.is_continuation).count()
    }

    /// Cancels all tasks. If any is still running, returns a channel that closes when all have stopped.
    pub(crate) fn cancel_all(&mut self) -> Option<TasksStopped> {
        let TaskSet { running, alive, stopped, .. } = *self.0.take()?;
        for task in running.into_inner().into_values() {
            task.cancel();
        }
        drop(alive);
        (!stopped.is_closed()).then_some(stopped)
    }

    /// Unwraps the result of a task, or returns `None` if the task was cancelled. Any other event is returned as the
    /// error.
    pub(crate) fn unwrap_done(&self, info: Info) -> Result<Option<Info>, Info> {
        let Finished { task, done } = info.downcast::<Finished>()?;
        let running = self.0.get().and_then(|set| set.running.lock().remove(&task));
        Ok(running.map(|Running { request, .. }| {
            if let Some(child) = request.and_then(|request| request.close()) {
                child.claim();
            }
            done
        }))
    }

    fn set(&self) -> &TaskSet {
        self.0.get_or_init(|| {
            let (alive, stopped) = mpsc::channel(1);
            Box::new(TaskSet {
                running: Mutex::default(),
                alive,
                stopped,
                #[cfg(feature = "streams")]
                streams: streams::Streams::default(),
            })
        })
    }
}

fn send_result<T: Send + fmt::Debug + 'static>(
    cell: &dyn AnyCell,
    task: TaskRef,
    result: Result<T, ExitReason>,
) {
    if let Err(reason) = &result
        && let Some(node) = cell.core().pid().home().owner()
    {
        node.platform().note_exit(cell.core().type_name(), reason);
    }
    cell.push_info(Info::new(Finished { task, done: Info::new(TaskDone { task, result }) }));
}

impl fmt::Debug for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tasks")
            .field("running", &self.0.get().map(|set| set.running.lock().len()))
            .finish()
    }
}
