//! Decides by the seed which task runs next.
//!
//! tokio still runs the tasks, but each has a waker of this scheduler. A woken task enters the ready set, the seed picks
//! one task of that set, and only then is it woken in tokio. So the order of the wake-ups, which is random for a `watch`
//! channel, has no effect. The tasks of a frozen process are not picked.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt as _;
use starlings_runtime::internal::simulator::{ScheduledTask, TaskOrigin};
use tokio::time::Instant;

use crate::failure::{Event, panic_text};
use crate::random::Random;
use crate::record::{Record, TaskId, TaskName};
use crate::run::Limits;

/// Identifies the test itself, or one incarnation of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessId(usize);

#[derive(Debug)]
pub(crate) struct Scheduler {
    started: Instant,
    limits: Limits,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    random: Random,
    processes: Vec<Process>,
    /// All tasks of the run, by their id.
    tasks: Vec<Task>,
    alive: usize,
    /// The tasks that were woken since the last pick, in an order that must not matter.
    woken: Vec<TaskId>,
    ready: Vec<TaskId>,
    /// The task that was picked, and has not finished its poll yet.
    picked: Option<TaskId>,
    /// Wakes [`Scheduler::dispatch`].
    dispatcher: Option<Waker>,
    /// The time of the last poll, and the number of polls at that time.
    instant: Duration,
    polls_in_instant: u64,
    /// Why the run must stop.
    failure: Option<String>,
    record: Record,
    events: Vec<Event>,
}

#[derive(Debug)]
struct Process {
    name: Arc<str>,
    is_frozen: bool,
    /// The tasks that were picked while the process was frozen.
    held: Vec<TaskId>,
    /// The futures of tasks that were aborted while the process was frozen. Their destructors must wait too.
    aborted: Vec<Aborted>,
}

struct Aborted(#[expect(dead_code, reason = "it is only dropped")] Box<dyn Send>);

impl std::fmt::Debug for Aborted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Aborted")
    }
}

#[derive(Debug)]
struct Task {
    process: ProcessId,
    /// tokio's waker. It is `None` before the first poll, and after the task was dropped.
    waker: Option<Waker>,
    /// Whether the task is in one of the lists `woken`, `ready` and `held`.
    is_listed: bool,
}

impl Scheduler {
    pub(crate) fn new(random: Random, limits: Limits) -> Arc<Self> {
        let state = State {
            random,
            processes: Vec::new(),
            tasks: Vec::new(),
            alive: 0,
            woken: Vec::new(),
            ready: Vec::new(),
            picked: None,
            dispatcher: None,
            instant: Duration::ZERO,
            polls_in_instant: 0,
            failure: None,
            record: Record::default(),
            events: Vec::new(),
        };
        Arc::new(Self { started: Instant::now(), limits, state: Mutex::new(state) })
    }

    /// The virtual time since the run began.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn add_process(&self, name: &str) -> ProcessId {
        let processes = &mut self.state.lock().processes;
        processes.push(Process {
            name: name.into(),
            is_frozen: false,
            held: Vec::new(),
            aborted: Vec::new(),
        });
        ProcessId(processes.len() - 1)
    }

    pub(crate) fn add_task(self: &Arc<Self>, process: ProcessId, origin: TaskOrigin) -> TaskHandle {
        let mut state = self.state.lock();
        let owner =
            state.processes.get(process.0).map(|it| Arc::clone(&it.name)).unwrap_or_default();
        let id = state.record.add_task(TaskName { owner, origin });
        state.tasks.push(Task { process, waker: None, is_listed: false });
        state.alive += 1;
        let waker = Waker::from(Arc::new(TaskWaker { scheduler: Arc::downgrade(self), id }));
        TaskHandle { scheduler: Arc::clone(self), id, waker }
    }

    /// Stops running the tasks of a process, or runs them again.
    pub(crate) fn set_frozen(&self, process: ProcessId, is_frozen: bool) {
        let mut state = self.state.lock();
        let Some(process) = state.processes.get_mut(process.0) else { return };
        process.is_frozen = is_frozen;
        if !is_frozen {
            let held = std::mem::take(&mut process.held);
            let aborted = std::mem::take(&mut process.aborted);
            state.woken.extend(held);
            state.wake_dispatcher();
            // Destructors wake tasks.
            drop(state);
            drop(aborted);
        }
    }

    /// Lets all tasks be dropped, at the end of the run.
    pub(crate) fn release_all(&self) {
        let processes = self.state.lock().processes.len();
        for process in 0..processes {
            self.set_frozen(ProcessId(process), false);
        }
    }

    /// The number of tasks that were added and not yet dropped.
    pub(crate) fn alive(&self) -> usize {
        self.state.lock().alive
    }

    /// Picks a task whenever none is picked. Returns only if the run must stop, with the reason.
    ///
    /// A task picks the next one by itself. This is for tasks that a timer wakes: they are all in the set by the time this
    /// runs.
    pub(crate) async fn dispatch(&self) -> String {
        poll_fn(|context| {
            let mut state = self.state.lock();
            if let Some(failure) = &state.failure {
                return Poll::Ready(failure.clone());
            }
            state.dispatcher = Some(context.waker().clone());
            if state.picked.is_none() {
                state.pick_next();
            }
            Poll::Pending
        })
        .await
    }

    /// Why the run must stop, if it must.
    pub(crate) fn failure(&self) -> Option<String> {
        self.state.lock().failure.clone()
    }

    /// Adds a line to the report of a failure.
    pub(crate) fn note(&self, text: String) {
        self.state.lock().events.push(Event { at: self.elapsed(), text });
    }

    /// Notes a panic that the runtime has caught, which fails the run unless the test expects it.
    pub(crate) fn note_actor_panic(&self, process: ProcessId, actor: &str, message: &str) {
        let node = self.state.lock().processes.get(process.0).map(|it| Arc::clone(&it.name));
        let text = format!(
            "{}: the actor {actor} or its task panicked: {message}",
            node.unwrap_or_default()
        );
        if !self.limits.allows_actor_panics {
            self.state
                .lock()
                .fail(format!("{text}\nIf the test expects this, call `allow_actor_panics`."));
        }
        // The runtime reports a panic when it catches it, and again when the actor has exited.
        let is_repeated =
            self.state.lock().events.last().is_some_and(|last| last.text.ends_with(message));
        if !is_repeated {
            self.note(text);
        }
    }

    pub(crate) fn take_events(&self) -> Vec<Event> {
        std::mem::take(&mut self.state.lock().events)
    }

    pub(crate) fn take_record(&self) -> Record {
        std::mem::take(&mut self.state.lock().record)
    }

    /// Called when tokio polls a task. Returns whether that task is the picked one.
    fn begin_poll(&self, id: TaskId, waker: &Waker) -> bool {
        let mut state = self.state.lock();
        let Some(task) = state.tasks.get_mut(id) else { return false };
        match &mut task.waker {
            Some(known) => known.clone_from(waker),
            None => {
                task.waker = Some(waker.clone());
                state.wake(id);
            }
        }
        if state.picked != Some(id) {
            return false;
        }
        let now = self.elapsed();
        state.record.add_poll(now, id);
        if std::mem::replace(&mut state.instant, now) != now {
            state.polls_in_instant = 0;
        }
        state.polls_in_instant += 1;
        if state.polls_in_instant > self.limits.polls_per_instant {
            let failure = format!(
                "tasks were polled {} times while no virtual time passed. Time advances only when all tasks wait, so \
                 add a `sleep` to a loop that never waits, or raise `max_polls_per_instant`.\n{}",
                self.limits.polls_per_instant,
                state.record.busiest_tasks()
            );
            state.fail(failure);
        }
        true
    }
}

impl State {
    fn wake(&mut self, id: TaskId) {
        let Some(task) = self.tasks.get_mut(id) else { return };
        if !task.is_listed {
            task.is_listed = true;
            self.woken.push(id);
            self.wake_dispatcher();
        }
    }

    fn wake_dispatcher(&mut self) {
        if self.picked.is_none()
            && let Some(dispatcher) = self.dispatcher.take()
        {
            dispatcher.wake();
        }
    }

    fn fail(&mut self, failure: String) {
        self.failure.get_or_insert(failure);
        if let Some(dispatcher) = self.dispatcher.take() {
            dispatcher.wake();
        }
    }

    /// Picks a random ready task, if there is one.
    fn pick_next(&mut self) {
        self.picked = None;
        // Tasks that are aborted together are dropped in any order, so it is chance whether one of them wakes another.
        self.woken.retain(|id| self.tasks.get(*id).is_some_and(|task| task.waker.is_some()));
        self.woken.sort_unstable();
        self.ready.append(&mut self.woken);
        while self.failure.is_none() && !self.ready.is_empty() {
            let id = self.ready.swap_remove(self.random.random_range(0..self.ready.len()));
            let Some(task) = self.tasks.get_mut(id) else { continue };
            let Some(waker) = &task.waker else { continue };
            match self.processes.get_mut(task.process.0) {
                Some(process) if process.is_frozen => process.held.push(id),
                _ => {
                    task.is_listed = false;
                    self.picked = Some(id);
                    return waker.wake_by_ref();
                }
            }
        }
    }
}

/// The scheduler's side of a task. Dropping it removes the task.
#[derive(Debug)]
pub(crate) struct TaskHandle {
    scheduler: Arc<Scheduler>,
    id: TaskId,
    waker: Waker,
}

impl TaskHandle {
    /// Runs code of this task. If it panics, the run fails.
    fn watch(&self, code: impl FnOnce()) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(code)) {
            let mut state = self.scheduler.state.lock();
            let failure =
                format!("{} panicked: {}", state.record.name(self.id), panic_text(&*panic));
            state.fail(failure);
            drop(state);
            resume_unwind(panic);
        }
    }

    /// Runs a future as this task.
    pub(crate) async fn run<F: Future>(mut self, mut future: std::pin::Pin<Box<F>>) -> F::Output {
        poll_fn(|context| {
            let mut outcome = Poll::Pending;
            self.poll(context, &mut |context| outcome = future.as_mut().poll(context));
            outcome
        })
        .await
    }
}

impl ScheduledTask for TaskHandle {
    fn poll(&mut self, context: &mut Context<'_>, poll: &mut dyn FnMut(&mut Context<'_>)) {
        if !self.scheduler.begin_poll(self.id, context.waker()) {
            return;
        }
        self.watch(|| poll(&mut Context::from_waker(&self.waker)));
        self.scheduler.state.lock().pick_next();
    }

    fn dispose(&mut self, future: Box<dyn Send>) {
        let mut guard = self.scheduler.state.lock();
        let state = &mut *guard;
        let process =
            state.tasks.get(self.id).and_then(|task| state.processes.get_mut(task.process.0));
        match process.filter(|process| process.is_frozen) {
            Some(process) => process.aborted.push(Aborted(future)),
            None => {
                drop(guard);
                self.watch(|| drop(future));
            }
        }
    }
}

impl Drop for TaskHandle {
    fn drop(&mut self) {
        let mut state = self.scheduler.state.lock();
        state.alive -= 1;
        let waker = state.tasks.get_mut(self.id).and_then(|task| task.waker.take());
        // The task was aborted after it had been picked.
        if state.picked == Some(self.id) {
            state.pick_next();
        }
        drop(state);
        drop(waker);
    }
}

struct TaskWaker {
    scheduler: Weak<Scheduler>,
    id: TaskId,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if let Some(scheduler) = self.scheduler.upgrade() {
            scheduler.state.lock().wake(self.id);
        }
    }
}
