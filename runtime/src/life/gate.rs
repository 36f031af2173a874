//! The input gate: decides before each message or event whether an actor may begin it.
//!
//! Saved state installs a gate, so that an instance whose state another instance has taken over stops answering. The
//! runtime only asks the gate and obeys it. An actor without a gate pays for one branch per message.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::actor::Actor;
use crate::life::cell::ActorCell;
use crate::life::forwarding::{self, Casts};
use crate::life::handoff::Handoff;
use crate::message::mailbox::Item;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;

/// Decides whether one instance of an actor may begin its next message or event.
pub trait Gate: Any + Send + Sync {
    /// Called before each message and event. Must not block.
    fn admit(self: Arc<Self>) -> Admission;

    /// Waits until `admit` may answer something other than `Wait`. Returns within a fraction of a second in any case,
    /// because the actor does not notice a stop while it waits.
    fn changed(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Whether another instance is known to have taken over.
    fn is_replaced(&self) -> bool;

    /// Whether the state belongs to another instance than `pid`, as far as this node knows.
    fn is_owned_by_other(&self, pid: &AnyPid) -> bool;

    /// The instance exits. Unless it is killed, its exit is reported only after the returned future has finished. May be
    /// called twice.
    fn close(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

/// The answer of a [`Gate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The actor begins the message.
    Open,
    /// The actor awaits [`Gate::changed`], and asks again.
    Wait,
    /// The actor exits with [`ExitReason::REPLACED`], and leaves its messages to its successor.
    Replaced,
}

/// An event that makes an idle actor ask its gate. No handler sees it.
#[derive(Debug)]
pub struct AskGate;

/// The part of an actor's context that exists only if the actor has a gate, or has inherited casts.
pub(crate) struct Gated<M> {
    pub(crate) gate: OnceLock<Arc<dyn Gate>>,
    /// Messages outside of the mailbox, oldest first. While the actor runs, these are the casts that it has inherited.
    /// After its loop has ended, they are all that it had taken and not begun. The lock only keeps the context `Sync`.
    unbegun: Mutex<VecDeque<Item<M>>>,
    /// Set if the unbegun casts go to the successor when the context is dropped: until when they wait for one.
    forward_until: Option<Instant>,
}

impl<M> Default for Gated<M> {
    fn default() -> Self {
        Self { gate: OnceLock::new(), unbegun: Mutex::default(), forward_until: None }
    }
}

impl<M: Send + 'static> Gated<M> {
    /// For an instance that starts with the casts of its predecessor. If its `init` fails, it passes them on.
    pub(crate) fn inheriting(casts: Casts<M>) -> Self {
        let unbegun = Mutex::new(casts.items);
        Self { gate: OnceLock::new(), unbegun, forward_until: Some(casts.until) }
    }

    /// `init` has succeeded, so inherited casts are the instance's own.
    pub(crate) fn note_born(&mut self) {
        self.forward_until = None;
    }

    pub(crate) fn unbegun(&mut self) -> &mut VecDeque<Item<M>> {
        self.unbegun.get_mut()
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.gate.get().is_some_and(|gate| gate.is_replaced())
    }

    /// Whether an instance that exits for this reason gives way to another one. After a partition, it depends on timing
    /// whether the stale instance first loses its cluster name or first finds its state taken over.
    pub(crate) fn gives_way(&self, reason: &ExitReason) -> bool {
        self.is_replaced() || reason.kind() == ExitReason::NAME_CONFLICT
    }

    /// Notes why the instance exits.
    pub(crate) fn note_exit(&mut self, reason: &ExitReason) {
        if self.gives_way(reason) {
            self.forward_until.get_or_insert_with(forwarding::deadline);
        }
    }

    /// Closes the gate. An instance that gives way leaves its messages to its successor.
    pub(crate) fn finish<A: Actor<Message = M>>(
        mut self,
        node: &Node,
        cell: &ActorCell<A>,
        handoff: Option<&Handoff>,
    ) {
        self.note_exit(&cell.core().decided().unwrap_or(ExitReason::Normal));
        let gate = self.gate.take();
        if let Some(gate) = gate.clone() {
            drop(gate.close());
        }
        if let Some((until, handoff)) = self.forward_until.zip(handoff) {
            let casts = Casts { items: self.unbegun.into_inner(), until };
            forwarding::leave(node, cell, handoff, casts, gate);
        } else {
            self.unbegun.into_inner().into_iter().for_each(crate::panics::discard);
        }
    }
}

/// The exit reason of an instance whose gate has answered [`Admission::Replaced`].
pub(crate) fn replaced() -> ExitReason {
    ExitReason::custom(
        ExitReason::REPLACED,
        "another instance of this actor has taken over the saved state",
    )
}
