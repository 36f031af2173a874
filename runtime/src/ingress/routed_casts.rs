//! Handles the casts that are sent through a `Ref`, which go back to their sender if the actor cannot take them.
//!
//! Such a cast travels as `RoutedCast`, and comes back as `Returned`. `Flush` and `Farewell` wait for those in flight.

use super::SessionIngress;
use crate::codec::MethodKey;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::delivery::EncodedMessage;
use crate::remote::returns::ReturnAddress;
use crate::remote::wire::CallRef;

impl SessionIngress {
    pub(super) fn on_routed_cast(&self, to: u64, cast: EncodedMessage<'_>, back: ReturnAddress) {
        // Remember that peers send such casts here, so that this node's shutdown sends `Farewell` and waits for those in flight.
        self.node.note_routed_actor();
        if let Some(cell) = self.node.cell(to)
            && let Some(verdict) =
                cell.deliver_returnable(self.source(), ReceiverKey::of_actor(to), cast)
        {
            self.peer.on_verdict(&self.node, &*cell, verdict);
        } else {
            self.peer.return_cast(&self.node, back, cast);
        }
    }

    /// Takes back a cast that the peer could not deliver.
    pub(super) fn on_returned(&self, back: ReturnAddress, method: MethodKey, payload: &[u8]) {
        self.peer.on_returned(&self.node, back, method, payload);
    }

    /// Sends an empty reply, which arrives after all casts that this node has sent back so far.
    pub(super) fn on_flush(&self, call: CallRef) {
        self.peer.acknowledge(call);
    }
}
