//! The wrapper around a hosted ractor actor, which tells the host when a handler begins, finishes or panics.

use std::any::type_name;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef, MessagingErr, RactorErr, SupervisionEvent};
use tracing::Instrument as _;

use super::directory::Entry;
use super::progress::{GivenTrace, Progress};
use super::roster::{self, Listed};
use crate::actor::cell::ActorRecord;
use crate::diagnostics::problems::Loss;
use crate::node::Node;

/// How long `post_stop` may take if an `owning_ref` waits for it. Whoever else stops a host has a time limit of its own.
const OWNED_POST_STOP_MAX: Duration = Duration::from_secs(30);

/// Passes every call on to `actor`.
pub(super) struct Watched<T: Actor> {
    actor: T,
    node: Node,
    host: Arc<dyn ActorRecord>,
    progress: Arc<Progress<T::Msg>>,
    keeper: ActorRef<()>,
    entry: OnceLock<Entry>,
    _listed: Listed,
}

/// Enters an actor into the directory. That must precede `pre_start`, which may put `myself` into a message.
pub(super) type Register<M> = Box<dyn FnOnce(&ActorRef<M>) -> Entry + Send>;

pub(super) struct Arguments<T: Actor> {
    pub(super) own: T::Arguments,
    pub(super) register: Option<Register<T::Msg>>,
}

/// A guard that is on the stack while the actor's code runs. It sets the flag if a panic drops it during unwinding.
struct PanicGuard<'a>(&'a AtomicBool);

impl<T: Actor> Watched<T> {
    pub(super) fn new(
        actor: T,
        node: Node,
        host: Arc<dyn ActorRecord>,
        progress: Arc<Progress<T::Msg>>,
        keeper: ActorRef<()>,
    ) -> Self {
        let listed = roster::add_guest(&node, Arc::clone(&progress.work));
        Self { actor, node, host, progress, keeper, entry: OnceLock::new(), _listed: listed }
    }

    fn begin(&self) -> PanicGuard<'_> {
        self.progress.work.begin();
        PanicGuard(&self.progress.has_panicked)
    }

    /// A step that fails never finishes, so whoever waits for it sees the actor's exit instead.
    fn finish<V>(&self, outcome: Result<V, ActorProcessingErr>) -> Result<V, ActorProcessingErr> {
        if outcome.is_ok() {
            self.progress.on_finished();
        }
        outcome
    }

    /// Whether a handler has failed only because the host's drain refused its cast to `myself`.
    fn is_cut_off(&self, error: &ActorProcessingErr) -> bool {
        let messaging = match error.downcast_ref::<RactorErr<T::Msg>>() {
            Some(RactorErr::Messaging(messaging)) => Some(messaging),
            _ => error.downcast_ref::<MessagingErr<T::Msg>>(),
        };
        matches!(messaging, Some(MessagingErr::SendErr(_)))
            && self.progress.is_draining.load(Ordering::Acquire)
    }
}

impl<T: Actor> Drop for Watched<T> {
    /// The keeper gets no event if the program has given the actor another supervisor.
    fn drop(&mut self) {
        let has_started = self.progress.work.finished() > 0;
        if has_started {
            let _ = self.keeper.cast(());
        }
    }
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.store(true, Ordering::Release);
        }
    }
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl<T: Actor> Actor for Watched<T> {
    type Msg = T::Msg;
    type State = T::State;
    type Arguments = Arguments<T>;

    async fn pre_start(
        &self,
        myself: ActorRef<T::Msg>,
        args: Arguments<T>,
    ) -> Result<T::State, ActorProcessingErr> {
        self.progress.work.set_actor(myself.get_cell());
        if let Some(register) = args.register {
            self.entry.get_or_init(|| register(&myself));
        }

        let _guard = self.begin();
        self.finish(self.actor.pre_start(myself, args.own).await)
    }

    async fn post_start(
        &self,
        myself: ActorRef<T::Msg>,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.begin();
        self.progress.on_own_begun();
        self.finish(self.actor.post_start(myself, state).await)
    }

    async fn post_stop(
        &self,
        myself: ActorRef<T::Msg>,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.begin();
        self.progress.on_own_begun();
        let mut stopping = pin!(self.actor.post_stop(myself, state));

        // The owner may ask after the actor has begun to stop.
        loop {
            if let Ok(outcome) = tokio::time::timeout(OWNED_POST_STOP_MAX, &mut stopping).await {
                return self.finish(outcome);
            }
            if self.host.core().is_stopped_by_owning_ref() {
                return Err(format!("`post_stop` took longer than {OWNED_POST_STOP_MAX:?}").into());
            }
        }
    }

    async fn handle(
        &self,
        myself: ActorRef<T::Msg>,
        message: T::Msg,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.begin();
        let outcome = match self.progress.on_received(&message) {
            None => self.actor.handle(myself, message, state).await,
            Some(trace) => within(*trace, self.actor.handle(myself, message, state)).await,
        };

        match outcome {
            // As a failure, this would lose the rest of the queue, and skip `post_stop`.
            Err(error) if self.is_cut_off(&error) => {
                let why = "the ractor actor was still casting to itself at the end of its drain";
                self.node.report_problem(Loss::Discarded.problem(type_name::<T>(), &why));
                self.finish(Ok(()))
            }
            outcome => self.finish(outcome),
        }
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<T::Msg>,
        event: SupervisionEvent,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let Some(event) = self.progress.work.filter_event(event).await else { return Ok(()) };

        let _guard = self.begin();
        self.progress.on_own_begun();
        self.finish(self.actor.handle_supervisor_evt(myself, event, state).await)
    }
}

/// Runs a handler in the trace of its message. The future is boxed, so that it does not enlarge those of other messages.
fn within<F: Future>(trace: GivenTrace, handler: F) -> impl Future<Output = F::Output> {
    Box::pin(trace.context.run(handler.instrument(trace.span)))
}
