//! What a host knows of its ractor actor: whether that has handled the host's message, and why it has exited.

use std::future::poll_fn;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, Waker};

use parking_lot::{Mutex, MutexGuard};
use ractor::{ActorProcessingErr, SpawnErr};
use tokio::sync::Notify;

use super::work::Work;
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
            state: Mutex::new(State { given: Given::Handled, end: None, host: None }),
            changed: Notify::new(),
            work: Arc::default(),
            has_panicked: AtomicBool::new(false),
            is_draining: AtomicBool::new(false),
        })
    }

    pub(super) fn on_given(&self, message: &M) {
        self.state.lock().given = Given::Queued(discriminant(message));
    }

    pub(super) fn on_received(&self, message: &M) {
        let mut state = self.state.lock();
        if matches!(state.given, Given::Queued(variant) if variant == discriminant(message)) {
            state.given = Given::Running;
        }
    }

    /// Called when a hook or a handler has succeeded.
    pub(super) fn on_finished(&self) {
        let mut state = self.state.lock();
        if matches!(state.given, Given::Running) {
            state.given = Given::Handled;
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
        match (self.has_panicked.load(Ordering::Acquire), ExitReason::error(error)) {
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
