//! Handles what follows a request: its answer, its cancellation, and the reading of a streamed reply.

use std::task::Waker;

use super::SessionIngress;
use crate::call::Failed;
use crate::error::CallError;
use crate::error::run::RunError;
use crate::remote::carrier::LaneKey;
use crate::remote::wire::CallRef;

impl SessionIngress {
    /// Hands an answer to its caller. Returns the caller's waker if it is still to be woken.
    #[inline]
    pub(super) fn on_answer(&self, call: CallRef, answer: Result<&[u8], Failed>) -> Option<Waker> {
        let Some(slot) = self.peer.take_slot(call) else {
            // The caller has given up. The late reply may have opened a stream, which must not wait for a reader.
            if answer.is_ok() {
                self.peer.cancel(LaneKey::of_sender(), call);
            }
            return None;
        };

        // The slot stands for the waiting caller. Unlike `fill`, `fail` also tells it whether the handler has caused the error.
        match answer {
            Ok(reply) => slot.fill(self.source(), Ok(reply)),
            Err(failed) => slot.fail(self.source(), failed),
        }
    }

    pub(super) fn on_run_failed(&self, call: CallRef, error: RunError) {
        if let Some(slot) = self.peer.take_slot(call) {
            slot.run_failed(self.source(), error);
        }
    }

    /// Records that the caller has given up, and withdraws or closes the reply to its call, if any.
    pub(super) fn on_cancel(&self, call: CallRef) {
        self.peer.cancels.insert(call);
        self.peer.reply_streams.close(call);
        self.peer.decline_reply(call);
    }

    /// Handles a reader's request for more items of a streamed reply.
    pub(super) fn on_pull(&self, stream: CallRef, call: CallRef) {
        // If the stream is unknown, it was lost with an earlier session. The error goes to the reader on the peer, so it names
        // this node as the one to which the connection was lost.
        self.peer.on_pull(stream, call, || CallError::NoConnection(self.node.name().clone()));
    }
}
