//! The tasks of one actor: work that runs concurrently with it, and whose result comes back as an event.
//!
//! A task belongs to its actor, and is cancelled when the actor exits. A panic in a task becomes the task's result, and
//! does not crash the actor. If another thread is polling a task when it is cancelled, the task continues to its next
//! await point, so the actor's exit is reported only when all of its tasks have stopped. Source: Elixir's
//! `Task.Supervisor.async_nolink`.

mod background;
pub(crate) mod continuations;
mod request;
#[cfg(feature = "streams")]
mod streams;

use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, OnceLock};

use background::{Background, Origin, Switch};
use parking_lot::Mutex;
pub(crate) use request::Request;
use tokio::sync::oneshot;

use crate::actor::Actor;
use crate::actor::cell::{ActorRecord, AnyCell};
use crate::actor::events::Info;
use crate::diagnostics::trace::CapturedTrace;
use crate::hosting::effects;
use crate::hosting::handoff::Busy;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::panics::catch_panic;
use crate::reason::ExitReason;
use crate::scheduling::running::act_for;
use crate::spawn::Spawning;

/// Identifies a task of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskRef(u64);

impl TaskRef {
    fn new(node: &Node) -> Self {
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

#[derive(Default)]
struct TaskSet {
    /// Tasks whose result the actor still wants.
    running: Mutex<OrdMap<TaskRef, Running>>,
    /// Each async task holds a clone; blocking tasks hold none.
    alive: Alive,
    /// These do not make an actor busy, because a stream may never end.
    #[cfg(feature = "streams")]
    streams: streams::Streams,
}

struct Running {
    switch: Arc<Switch>,
    kind: Kind,
    _busy: Option<Busy>,
}

/// What has started a task.
pub(crate) enum Kind {
    Task,
    /// `Cx::then`.
    Continuation,
    Spawn(Request),
}

/// An exiting actor puts the sender of its [`TasksStopped`] here, so that the last of its tasks drops it.
type Alive = Arc<OnceLock<oneshot::Sender<Infallible>>>;

/// Closes when no async task of the actor is left.
pub(crate) type TasksStopped = oneshot::Receiver<Infallible>;

impl Running {
    fn cancel(self) {
        self.switch.cancel();
        if let Kind::Spawn(request) = self.kind {
            drop(request.close());
        }
    }

    const fn is_continuation(&self) -> bool {
        matches!(self.kind, Kind::Continuation)
    }
}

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
        owner: Arc<dyn ActorRecord>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> TaskRef {
        self.start_as(Kind::Task, node, owner, work, send_result)
    }

    /// Like [`Tasks::start`], but `report` receives the result.
    pub(crate) fn start_as<T>(
        &self,
        kind: Kind,
        node: &Node,
        owner: Arc<dyn ActorRecord>,
        work: impl Future<Output = T> + Send + 'static,
        report: impl FnOnce(&Arc<dyn ActorRecord>, TaskRef, Result<T, ExitReason>) + Send + 'static,
    ) -> TaskRef {
        let task = TaskRef::new(node);
        let committed = effects::commit_signal(task);
        let origin = Origin { committed, ..self.add_async(task, kind, owner) };
        node.pooled_task(task.0, Background::new(origin, work, report));
        task
    }

    /// Starts a task that spawns an actor, and whose result is the reply to the spawn.
    pub(crate) fn start_spawn<A: Actor>(
        &self,
        node: &Node,
        owner: Arc<dyn ActorRecord>,
        spawn: impl FnOnce(Request) -> Spawning<A>,
    ) -> TaskRef {
        let task = TaskRef::new(node);
        let request = Request::of::<A>(task);
        let origin = self.add_async(task, Kind::Spawn(request.clone()), owner);
        let spawning = spawn(request.clone());

        // If the spawn succeeds, the parent receives its reply when the child starts.
        let report = move |owner: &Arc<dyn ActorRecord>, task, outcome| {
            if request.fail() {
                send_result(owner, task, outcome);
            }
        };
        node.pooled_task(task.0, Background::new(origin, spawning, report));
        task
    }

    pub(crate) fn start_blocking<T: Send + fmt::Debug + 'static>(
        &self,
        node: &Node,
        owner: Arc<dyn ActorRecord>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> TaskRef {
        if effects::holds_effects() {
            let own = node.clone();
            return self.start(node, owner, async move {
                let done = own.platform().spawn_program_blocking(work).await;
                done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
            });
        }

        let task = TaskRef::new(node);
        let switch = self.add(task, Kind::Task, &*owner);
        let chain = CapturedTrace::current();
        node.platform().spawn_program_blocking(move || {
            if !switch.is_cancelled() {
                let _entered = (chain.enter(), act_for(owner.core().pid().serial()));
                send_result(&owner, task, catch_panic(work));
            }
        });
        task
    }

    /// Lists a task that is about to start.
    fn add(&self, task: TaskRef, kind: Kind, owner: &dyn AnyCell) -> Arc<Switch> {
        let switch = Arc::<Switch>::default();
        let running =
            Running { switch: Arc::clone(&switch), kind, _busy: owner.core().busy_guard() };
        self.set().running.lock().insert(task, running);
        switch
    }

    /// Like [`Tasks::add`], for a task that the actor's exit waits for.
    fn add_async(&self, task: TaskRef, kind: Kind, owner: Arc<dyn ActorRecord>) -> Origin {
        Origin {
            task,
            switch: self.add(task, kind, &*owner),
            owner,
            has_waker: false,
            committed: None,
            trace: CapturedTrace::current(),
            _alive: Arc::clone(&self.set().alive),
        }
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

    /// Has the futures of `Cx::then` polled again.
    pub(crate) fn wake_continuations(&self) {
        let running = self.set().running.lock();
        running.values().filter(|it| it.is_continuation()).for_each(|it| it.switch.wake());
    }

    /// Counts the closures of `Cx::then` that have neither begun nor been cancelled.
    pub(crate) fn count_continuations(&self) -> usize {
        let Some(set) = self.0.get() else { return 0 };
        set.running.lock().values().filter(|running| running.is_continuation()).count()
    }

    /// Cancels all tasks. If any is still running, returns a channel that closes when all have stopped.
    pub(crate) fn cancel_all(&mut self) -> Option<TasksStopped> {
        let TaskSet { running, mut alive, .. } = *self.0.take()?;
        for task in running.into_inner().into_values() {
            task.cancel();
        }

        let have_all_stopped = Arc::get_mut(&mut alive).is_some();
        (!have_all_stopped).then(|| {
            let (sender, stopped) = oneshot::channel();
            alive.get_or_init(|| sender);
            stopped
        })
    }

    /// Unwraps the result of a task, or returns `None` if the task was cancelled. Any other event is returned as the
    /// error.
    pub(crate) fn unwrap_done(&self, info: Info) -> Result<Option<Info>, Info> {
        let Finished { task, done } = info.downcast::<Finished>()?;
        let running = self.0.get().and_then(|set| set.running.lock().remove(&task));
        Ok(running.map(|Running { kind, .. }| {
            if let Kind::Spawn(request) = kind
                && let Some(child) = request.close()
            {
                child.claim();
            }
            done
        }))
    }

    fn set(&self) -> &TaskSet {
        self.0.get_or_init(Box::default)
    }
}

fn send_result<T: Send + fmt::Debug + 'static>(
    cell: &Arc<dyn ActorRecord>,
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
