//! Puts a supervision event into the queue of a ractor actor.
//!
//! ractor takes such events only from an actor's children. The courier is a child for the length of its `pre_start`, which
//! then fails, so that it gets no task and causes no event of its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};

struct Courier {
    to: ActorCell,
    has_delivered: Arc<AtomicBool>,
}

/// Returns `false` if the actor is exiting, and so takes no more events.
pub(super) async fn deliver(to: &ActorCell, event: SupervisionEvent) -> bool {
    let has_delivered = Arc::<AtomicBool>::default();
    let courier = Courier { to: to.clone(), has_delivered: Arc::clone(&has_delivered) };
    drop(Actor::spawn(None, courier, event).await);
    has_delivered.load(Ordering::Relaxed)
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl Actor for Courier {
    type Msg = ();
    type State = ();
    type Arguments = SupervisionEvent;

    async fn pre_start(
        &self,
        myself: ActorRef<()>,
        event: SupervisionEvent,
    ) -> Result<(), ActorProcessingErr> {
        myself.link(self.to.clone());
        if myself.try_get_supervisor().is_some() {
            myself.notify_supervisor(event);
            myself.unlink(self.to.clone());
            self.has_delivered.store(true, Ordering::Relaxed);
        }
        Err("a courier does not start".into())
    }
}
