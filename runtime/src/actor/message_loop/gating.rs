//! How an actor with persistent state obeys its [`Gate`].
//!
//! The futures here are boxed, so that they do not enlarge the task of an actor without a gate.

use std::sync::Arc;

use crate::actor::Actor;
use crate::actor::cell::ActorCell;
use crate::actor::context::Common;
use crate::actor::tasks::continuations::ReadyMarker;
use crate::drain::{CheckDrained, DrainMarker};
use crate::hosting::backlog::SessionLost;
use crate::hosting::gate::Gate;
use crate::mailbox::Item;
use crate::reason::ExitReason;
use crate::scheduling::BoxFuture;

/// Whether an item must wait for the input gate. The markers of drains, sessions and closures run no handler, so they always pass.
pub(super) fn needs_admission<M>(item: &Item<M>) -> bool {
    let Item::Info(info) = item else { return true };
    let is_marker = info.is::<DrainMarker>()
        || info.is::<CheckDrained>()
        || info.is::<SessionLost>()
        || info.is::<ReadyMarker>();
    !is_marker
}

/// Tells the gate that the handler of `message` begins, and puts the reply to a call behind the output gate.
pub(super) fn begin_message<A: Actor>(
    gate: Arc<dyn Gate>,
    cell: &ActorCell<A>,
    message: &mut A::Message,
) {
    let method = cell.any().actor_type().method_name(A::method_index(message));
    match A::reply_of(message) {
        Some(reply) => {
            gate.note_message(None);
            reply.hold_behind(gate);
        }
        None => gate.note_message(method),
    }
}

/// Waits until the input gate may have opened.
#[cold]
pub(super) fn changed(common: &Common) -> BoxFuture<'static, ()> {
    match common.any_gate() {
        Some(gate) => gate.changed(),
        None => Box::pin(std::future::ready(())),
    }
}

/// Closes the gate after `terminate`. The actor's exit waits for the returned future.
#[cold]
pub(crate) fn close(common: &Common) -> BoxFuture<'static, ()> {
    if let Some(handoff) = common.handoff() {
        handoff.note_flushing();
    }

    match common.any_gate() {
        Some(gate) => gate.close(),
        None => Box::pin(std::future::ready(())),
    }
}

/// Replaces the exit reason of a handler or an `init` that has propagated an error of the store, which is no crash.
pub(crate) fn excuse_store_error(common: &Common, reason: &mut ExitReason) {
    if matches!(reason, ExitReason::Error(_))
        && let Some(gate) = common.any_gate()
        && let Some(interruption) = gate.interruption()
    {
        *reason = interruption;
    }
}
