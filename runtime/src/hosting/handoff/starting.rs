//! The start of an instance: it waits for the values in transit, and then runs `init`.

use std::sync::Arc;

use super::{Arrival, Encoded, Handoff, Inherited, Phase, ValueReceived};
use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::error::SpawnError;
use crate::scheduling::BoxFuture;

/// Methods that the service calls.
impl Handoff {
    /// Makes `init` wait for `arrival`, which completes when the values in transit have arrived.
    pub fn wait_for(&self, arrival: BoxFuture<'static, ()>) {
        self.start_if(Box::pin(async {
            arrival.await;
            Ok(())
        }));
    }

    /// Makes `init` wait for `gate` first. If `gate` fails, the spawn fails with its error.
    pub fn start_if(&self, gate: BoxFuture<'static, Result<(), SpawnError>>) {
        let Phase::Waiting { arrival, .. } = &mut self.state.lock().phase else { return };
        *arrival = Some(match arrival.take() {
            Some(later) => Box::pin(async {
                gate.await?;
                later.await
            }),
            None => gate,
        });
    }

    /// Sets a function that is called once if `init` waits for a keyed or named actor that may not have started.
    pub fn on_wait(&self, act: Box<dyn FnOnce() + Send>) {
        if let Phase::Waiting { on_wait, .. } = &mut self.state.lock().phase {
            *on_wait = Some(act);
        }
    }
}

/// Methods that the actor calls.
impl Handoff {
    pub(crate) fn take_arrival(&self) -> Option<Arrival> {
        let Phase::Waiting { arrival, .. } = &mut self.state.lock().phase else { return None };
        arrival.take()
    }

    /// Ends the wait with the outcome of the arrival. Returns whether `init` may run, which it may not once the service has
    /// given the instance up.
    pub(crate) fn begin_init(&self, arrived: Result<(), SpawnError>) -> bool {
        let phase = &mut self.state.lock().phase;
        let Phase::Waiting { on_wait, .. } = phase else {
            return !matches!(phase, Phase::Collected);
        };

        *phase = match arrived {
            Ok(()) => Phase::Initializing { read: Vec::new(), on_wait: on_wait.take() },
            Err(error) => Phase::Refused(Box::new(error)),
        };
        matches!(phase, Phase::Initializing { .. })
    }

    /// Calls the function from [`Handoff::on_wait`], if `init` is running and has not waited before.
    pub(crate) fn note_wait(&self) {
        let mut state = self.state.lock();
        let Phase::Initializing { on_wait, .. } = &mut state.phase else { return };
        let Some(act) = on_wait.take() else { return };
        drop(state);
        act();
    }

    pub(crate) fn refusal(&self) -> Option<SpawnError> {
        let Phase::Refused(error) = &self.state.lock().phase else { return None };
        Some(SpawnError::clone(error))
    }

    /// Records that `init` has succeeded. The values that it has not read are delivered as events.
    pub(crate) fn note_init_succeeded(&self, actor: &Arc<dyn AnyCell>) {
        let mut state = self.state.lock();
        let Phase::Initializing { .. } = state.phase else { return };
        state.phase = Phase::Running(Arc::downgrade(actor));

        let Inherited { values, backlog, .. } = &state.inherited;
        let count = values.len();
        if !backlog.is_empty() {
            actor.note_inherited(backlog.iter().map(Encoded::count_casts).sum());
        }
        drop(state);

        for _ in 0..count {
            actor.push_info(Info::new(ValueReceived));
        }
    }
}
