//! Tasks of one actor: work that runs beside it, and whose result comes back as an event.
//!
//! A task belongs to its actor: it is cancelled when the actor ends, and a panic in it is a result, not the
//! end of the actor. A task that another thread polls at that moment goes on to its next await point, so the
//! end of the actor is reported only when all its tasks are gone. Source: Elixir's
//! `Task.Supervisor.async_nolink`.

mod request;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
pub(crate) use request::Request;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use crate::actor::Actor;
use crate::actor::info::Info;
use crate::life::cell::AnyCell;
use crate::life::handoff::Busy;
use crate::life::spawn::Spawning;
use crate::life::spawn_reply::PendingChild;
use crate::message::trace::Chain;
use crate::node::Node;
use crate::panics::{catch_panic, caught};
use crate::reason::ExitReason;

/// Identifies a task of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskRef(u64);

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
pub(crate) struct Tasks(OnceLock<Box<Set>>);

struct Set {
    /// Tasks whose result the actor still wants.
    running: Mutex<BTreeMap<TaskRef, Running>>,
    /// Each async task holds a clone; blocking tasks hold none.
    alive: mpsc::Sender<Infallible>,
    /// Closed when all clones are dropped.
    gone: Gone,
}

struct Running {
    task: AbortHandle,
    /// Set if the task is a spawn.
    request: Option<Request>,
    _busy: Option<Busy>,
}

impl Running {
    fn cancel(self) {
        self.task.abort();
        drop(self.request.map(|request| request.close()));
    }
}

/// Closes when no async task of the actor is left.
pub(crate) type Gone = mpsc::Receiver<Infallible>;

/// The entry in the mailbox for a task that has ended.
#[derive(Debug)]
struct Finished {
    task: TaskRef,
    done: Info,
}

impl Tasks {
    pub(crate) fn start<T: Send + fmt::Debug + 'static>(
        &self,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> TaskRef {
        let (task, set, _busy) = (TaskRef(node.next_ref()), self.set(), cell.core().busy());
        // The work is dropped before the clone of `alive`, also if the task never begins.
        let work = (work, set.alive.clone());
        let mut running = set.running.lock();
        let work = node.run(Chain::carry(async move {
            let (work, _alive) = work;
            tell(&*cell, task, caught(work).await);
        }));
        running.insert(task, Running { task: work.abort_handle(), request: None, _busy });
        task
    }

    /// Starts a task that spawns an actor and ends with the reply.
    pub(crate) fn start_spawn<A: Actor>(
        &self,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        spawn: impl FnOnce(Request) -> Spawning<A>,
    ) -> TaskRef {
        let (task, set, _busy) = (TaskRef(node.next_ref()), self.set(), cell.core().busy());
        let request = Request::of::<A>(task);
        let work = (spawn(request.clone()), request.clone(), set.alive.clone());
        let mut running = set.running.lock();
        let work = node.run(Chain::carry(async move {
            let (spawning, request, _alive) = work;
            let outcome = caught(spawning).await;
            // If there is a child, the parent got its reply when the child was born.
            if request.fail() {
                tell(&*cell, task, outcome);
            }
        }));
        running.insert(task, Running { task: work.abort_handle(), request: Some(request), _busy });
        task
    }

    pub(crate) fn start_blocking<T: Send + fmt::Debug + 'static>(
        &self,
        node: &Node,
        cell: Arc<dyn AnyCell>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> TaskRef {
        let (task, _busy) = (TaskRef(node.next_ref()), cell.core().busy());
        let mut running = self.set().running.lock();
        let chain = Chain::current();
        let work = node.platform().spawn_program_blocking(move || {
            let _entered = chain.enter();
            tell(&*cell, task, catch_panic(work));
        });
        running.insert(task, Running { task: work.abort_handle(), request: None, _busy });
        task
    }

    /// Cancels a task; `false` if the actor has seen its result.
    pub(crate) fn cancel(&self, task: TaskRef) -> bool {
        let task = self.0.get().and_then(|set| set.running.lock().remove(&task));
        task.map(Running::cancel).is_some()
    }

    /// Whether the result of a task is still to come.
    pub(crate) fn has_any(&self) -> bool {
        self.0.get().is_some_and(|set| !set.running.lock().is_empty())
    }

    /// Cancels all tasks. Gives what to wait for if one of them still runs.
    pub(crate) fn cancel_all(&mut self) -> Option<Gone> {
        let Set { running, alive, gone } = *self.0.take()?;
        running.into_inner().into_values().for_each(Running::cancel);
        drop(alive);
        (!gone.is_closed()).then_some(gone)
    }

    /// Takes the result of a task, or `None` if the task was cancelled. Any other info comes back.
    pub(crate) fn unwrap_done(&self, info: Info) -> Result<Option<Info>, Info> {
        let Finished { task, done } = info.downcast::<Finished>()?;
        let running = self.0.get().and_then(|set| set.running.lock().remove(&task));
        Ok(running.map(|Running { request, .. }| {
            request.and_then(|request| request.close()).map(PendingChild::claim);
            done
        }))
    }

    fn set(&self) -> &Set {
        self.0.get_or_init(|| {
            let (alive, gone) = mpsc::channel(1);
            Box::new(Set { running: Mutex::default(), alive, gone })
        })
    }
}

fn tell<T: Send + fmt::Debug + 'static>(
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
