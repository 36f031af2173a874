//! Finds out whether an instance on any node has finished `init`.
//!
//! The sender asks before it sends. If a starting instance returned casts instead, it could accept a later cast while an
//! earlier one is on its way back.
//!
//! Casts to a starting key wait on its host, whereas other `Ref`s keep their casts until an instance has finished `init`.
//! Keys start all the time, so a sender's short queue would refuse ordinary bursts, and each first cast would cost another
//! round trip. The host keeps the casts through failed starts, and reports a long wait.

use std::sync::Arc;

use super::router::Instance;
use crate::actor::cell::AnyCell;
use crate::node::Node;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

impl Instance {
    /// Whether the instance may be in `init`. An instance on a node without a session counts as started.
    pub(super) fn may_be_starting(&self) -> bool {
        match self {
            Self::Local(cell) => !cell.core().has_started(),
            Self::Remote(pid) => pid.home().has_session(),
        }
    }

    /// Waits until the instance has started. Returns `false` if it has exited, or if its session is lost.
    pub(super) async fn until_init_ends(&self, node: &Node) -> bool {
        match self {
            Self::Local(cell) => cell.core().until_init_ends().await,
            Self::Remote(pid) => {
                let to = pid.serial();
                let answer = pid.home().ask_whether(node, &|call| Header::AwaitStart { call, to });
                answer.await
            }
        }
    }
}

impl Peer {
    /// Handles [`Header::AwaitStart`].
    pub(crate) fn on_await_start(self: &Arc<Self>, node: &Node, serial: u64, call: CallRef) {
        let actor = node.cell(serial).and_then(AnyCell::into_record);
        if actor.as_ref().is_some_and(|actor| actor.core().has_started()) {
            return self.acknowledge(call);
        }

        let peer = Arc::clone(self);
        node.run(async move {
            if let Some(actor) = actor
                && actor.core().until_init_ends().await
            {
                peer.acknowledge(call);
            } else {
                peer.deny(call);
            }
        });
    }
}
