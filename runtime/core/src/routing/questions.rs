//! Requests to a peer that are answered with yes (`Reply`) or no (`ReplyError`).

use std::sync::Arc;
use std::task::Waker;

use tokio::sync::oneshot;

use crate::error::CallError;
use crate::node::Node;
use crate::panics::send_answer;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::Source;
use crate::remote::peer::Peer;
use crate::remote::pending_requests::ReplySlot;
use crate::remote::wire::{CallRef, Header};

struct AnswerSlot(oneshot::Sender<bool>);

impl ReplySlot for AnswerSlot {
    fn fill(self: Box<Self>, _: Source<'_>, answer: Result<&[u8], CallError>) -> Option<Waker> {
        send_answer(self.0, answer.is_ok());
        None
    }
}

impl Peer {
    /// Sends a question at once, and returns a future for its answer. The loss of the session counts as no.
    pub(super) fn ask_whether(
        self: &Arc<Self>,
        node: &Node,
        question: &dyn Fn(CallRef) -> Header,
    ) -> impl Future<Output = bool> + use<> {
        let call = node.next_call();
        let (sender, answer) = oneshot::channel();
        self.wait_for(call, Box::new(AnswerSlot(sender)));
        let slot = self.slot_guard(call);
        let is_sent = self.send_in_order(LaneKey::RETURNS, &question(call)).is_ok();

        async move {
            let _slot = slot;
            is_sent && answer.await == Ok(true)
        }
    }

    /// Answers a question with no. [`Peer::acknowledge`] answers with yes.
    pub(super) fn deny(self: &Arc<Self>, call: CallRef) {
        let refusal = Header::ReplyError { call, error: CallError::NoProc };
        self.send_notice(LaneKey::RETURNS, &refusal);
    }
}
