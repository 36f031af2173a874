//! Records whether a ractor actor has panicked, because ractor reports panics and errors in the same way.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ractor::{Actor, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};

use crate::reason::ExitReason;

/// Passes every call on to `actor`.
pub(super) struct Watched<T> {
    pub(super) actor: T,
    pub(super) panicked: Panicked,
}

/// Whether the actor's code has panicked. The flag is shared with the code that later reports the actor's exit.
#[derive(Debug, Clone, Default)]
pub(super) struct Panicked(Arc<AtomicBool>);

impl Panicked {
    /// Returns the exit reason of an actor that ractor reports as failed.
    pub(super) fn reason_of(&self, error: &ActorProcessingErr) -> ExitReason {
        let reason = ExitReason::error(error);
        match (self.0.load(Ordering::Acquire), reason) {
            (true, ExitReason::Error(message)) => ExitReason::Panic(message),
            (_, reason) => reason,
        }
    }

    /// The exit reason of an actor that did not start.
    pub(super) fn reason_of_start(&self, error: SpawnErr) -> ExitReason {
        match error {
            SpawnErr::StartupFailed(error) => self.reason_of(&error),
            error @ (SpawnErr::ActorAlreadyStarted | SpawnErr::ActorAlreadyRegistered(_)) => {
                ExitReason::error(error)
            }
        }
    }

    fn guard(&self) -> PanicGuard<'_> {
        PanicGuard(self)
    }
}

/// A guard that is on the stack while the actor's code runs. It sets the flag if a panic drops it during unwinding.
struct PanicGuard<'a>(&'a Panicked);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.0.store(true, Ordering::Release);
        }
    }
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl<T: Actor> Actor for Watched<T> {
    type Msg = T::Msg;
    type State = T::State;
    type Arguments = T::Arguments;

    async fn pre_start(
        &self,
        myself: ActorRef<T::Msg>,
        args: T::Arguments,
    ) -> Result<T::State, ActorProcessingErr> {
        let _guard = self.panicked.guard();
        self.actor.pre_start(myself, args).await
    }

    async fn post_start(
        &self,
        myself: ActorRef<T::Msg>,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.panicked.guard();
        self.actor.post_start(myself, state).await
    }

    async fn post_stop(
        &self,
        myself: ActorRef<T::Msg>,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.panicked.guard();
        self.actor.post_stop(myself, state).await
    }

    async fn handle(
        &self,
        myself: ActorRef<T::Msg>,
        message: T::Msg,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.panicked.guard();
        self.actor.handle(myself, message, state).await
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<T::Msg>,
        event: SupervisionEvent,
        state: &mut T::State,
    ) -> Result<(), ActorProcessingErr> {
        let _guard = self.panicked.guard();
        self.actor.handle_supervisor_evt(myself, event, state).await
    }
}
