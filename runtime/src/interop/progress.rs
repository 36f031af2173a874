//! What a host knows of its ractor actor: whether that has handled the host's message, and why it has exited.
//!
//! The actor's *own* handlers are those that the host has not caused, such as those of its timers and its casts to itself.

use std::future::poll_fn;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use ractor::{ActorProcessingErr, SpawnErr};
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Span;

use super::work::Work;
use crate::actor::returned::BoxedError as _;
use crate::diagnostics::handler_runs::{GuestRuns, HasGuestRuns};
use crate::diagnostics::trace::{self, CapturedTrace};
use crate::reason::ExitReason;

/// The state that a host shares with the wrapper around its ractor actor, and with the keeper.
pub(super) struct Progress<M> {
    state: Mutex<State<M>>,
    changed: Notify,
    pub(super) work: Arc<Work>,
    /// ractor reports panics and errors in the same way.
    pub(super) has_panicked: AtomicBool,
    /// Whether the host has called ractor's `drain`, which refuses the actor's casts to itself.
    pub(super) is_draining: AtomicBool,
}

pub(super) struct State<M> {
    pub(super) given: Given<M>,
    pub(super) end: Option<ExitReason>,
    /// Wakes the host, which waits for every message.
    host: Option<Waker>,
    /// The trace of the given message, until its handler begins.
    trace: Option<Box<GivenTrace>>,
    own: OwnHandlers,
}

/// The trace and the span in which the host has given a message.
pub(super) struct GivenTrace {
    pub(super) context: CapturedTrace,
    pub(super) span: Span,
}

#[derive(Default)]
struct OwnHandlers {
    finished: u64,
    is_running: bool,
    /// When one last began or finished.
    changed_at: Option<Instant>,
}

/// The latest message that the host has given to ractor.
pub(super) enum Given<M> {
    /// ractor's messages cannot carry a mark, so the host knows its own only by the variant.
    Queued(Discriminant<M>),
    Running,
    Handled,
}

impl<M> Progress<M> {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                given: Given::Handled,
                end: None,
                host: None,
                trace: None,
                own: OwnHandlers::default(),
            }),
            changed: Notify::new(),
            work: Arc::default(),
            has_panicked: AtomicBool::new(false),
            is_draining: AtomicBool::new(false),
        })
    }

    pub(super) fn on_given(&self, message: &M) {
        if trace::is_wanted() {
            self.keep_trace();
        }
        self.state.lock().given = Given::Queued(discriminant(message));
    }

    #[cold]
    fn keep_trace(&self) {
        let trace = GivenTrace { context: CapturedTrace::current(), span: Span::current() };
        // Closing a span runs the program's subscriber, so an unused one is dropped outside of the lock.
        let _unused = self.state.lock().trace.replace(Box::new(trace));
    }

    /// Called when the handler of a message begins. Returns the trace in which it must run, if any.
    pub(super) fn on_received(&self, message: &M) -> Option<Box<GivenTrace>> {
        let mut state = self.state.lock();
        if matches!(state.given, Given::Queued(variant) if variant == discriminant(message)) {
            state.given = Given::Running;
            return state.trace.take();
        }

        state.own.begin();
        None
    }

    /// Called when a hook or the handler of a supervision event begins, for which the host does not wait.
    pub(super) fn on_own_begun(&self) {
        self.state.lock().own.begin();
    }

    /// Called when a hook or a handler has succeeded.
    pub(super) fn on_finished(&self) {
        let mut state = self.state.lock();
        if matches!(state.given, Given::Running) {
            state.given = Given::Handled;
        } else if state.own.is_running {
            state.own.finish();
        }
        self.work.finish();
        self.announce(state);
    }

    pub(super) fn on_exited(&self, reason: ExitReason) {
        let mut state = self.state.lock();
        state.end = Some(reason);
        self.announce(state);
    }

    fn announce(&self, mut state: MutexGuard<'_, State<M>>) {
        let host = state.host.take();
        drop(state);

        if let Some(host) = host {
            host.wake();
        }
        self.changed.notify_waiters();
    }

    pub(super) fn has_exited(&self) -> bool {
        self.state.lock().end.is_some()
    }

    pub(super) fn is_queued(&self) -> bool {
        matches!(self.state.lock().given, Given::Queued(_))
    }

    /// Waits until `check` returns a value. It is called after each handler, and after the exit.
    pub(super) async fn until<T>(&self, check: impl Fn(&State<M>) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            let found = check(&self.state.lock());
            if let Some(found) = found {
                return found;
            }
            changed.await;
        }
    }

    /// Like [`Progress::until`], but cheaper. Only one task can wait in this way.
    pub(super) fn until_as_host<T>(
        &self,
        check: impl Fn(&State<M>) -> Option<T>,
    ) -> impl Future<Output = T> {
        poll_fn(move |task| {
            let mut state = self.state.lock();
            if let Some(found) = check(&state) {
                return Poll::Ready(found);
            }
            state.host = Some(task.waker().clone());
            Poll::Pending
        })
    }

    /// Returns the exit reason of an actor that ractor reports as failed.
    pub(super) fn reason_of(&self, error: &ActorProcessingErr) -> ExitReason {
        match (self.has_panicked.load(Ordering::Acquire), error.to_reason()) {
            (true, ExitReason::Error(message)) => ExitReason::Panic(message),
            (_, reason) => reason,
        }
    }

    /// Returns the exit reason of an actor that did not start.
    pub(super) fn reason_of_start(&self, error: SpawnErr) -> ExitReason {
        match error {
            SpawnErr::StartupFailed(error) => self.reason_of(&error),
            error @ (SpawnErr::ActorAlreadyStarted | SpawnErr::ActorAlreadyRegistered(_)) => {
                ExitReason::error(error)
            }
        }
    }
}

impl<M> HasGuestRuns for Progress<M> {
    fn runs(&self) -> GuestRuns {
        let State { given, own, .. } = &*self.state.lock();
        GuestRuns {
            finished: own.finished,
            unchanged_for: own.changed_at.map(|changed_at| changed_at.elapsed()),
            is_awaited: !matches!(given, Given::Handled),
        }
    }
}

impl OwnHandlers {
    fn begin(&mut self) {
        self.is_running = true;
        self.changed_at = Some(Instant::now());
    }

    fn finish(&mut self) {
        self.finished += 1;
        self.is_running = false;
        self.changed_at = Some(Instant::now());
    }
}
