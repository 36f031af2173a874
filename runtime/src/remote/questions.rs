//! Requests to a peer that are answered with yes (`Reply`) or no (`ReplyError`), or with a small value.

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::codec;
use crate::error::CallError;
use crate::node::Node;
use crate::panics::send_answer;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

/// How long a shutdown waits for a peer's answer, or for the next queued cast to be delivered.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(3);

impl Peer {
    /// Asks for a value. Returns `None` if the peer refuses or the session is lost.
    pub(crate) async fn ask_for<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        node: &Node,
        question: &(dyn Fn(CallRef) -> Header + Sync),
    ) -> Option<T> {
        let call = node.next_call();
        let (sender, answer) = oneshot::channel();
        self.on_answer_to(call, move |source, answer| {
            if let Ok(bytes) = answer {
                send_answer(sender, decoding::decode_from(source, || codec::decode(bytes).ok()));
            }
        });
        let _slot = self.slot_guard(call);

        self.send_in_order(LaneKey::RETURNS, &question(call)).ok()?;
        answer.await.ok()?
    }

    /// Sends a question at once, and returns a future for its answer. The loss of the session counts as no.
    pub(crate) fn ask_whether(
        self: &Arc<Self>,
        node: &Node,
        question: &dyn Fn(CallRef) -> Header,
    ) -> impl Future<Output = bool> + use<> {
        let call = node.next_call();
        let (sender, answer) = oneshot::channel();
        self.on_answer_to(call, move |_, answer| send_answer(sender, answer.is_ok()));
        let slot = self.slot_guard(call);
        let is_sent = self.send_in_order(LaneKey::RETURNS, &question(call)).is_ok();

        async move {
            let _slot = slot;
            is_sent && answer.await == Ok(true)
        }
    }

    /// Answers a question with no. [`Peer::acknowledge`] answers with yes.
    pub(crate) fn deny(self: &Arc<Self>, call: CallRef) {
        let refusal = Header::ReplyError { call, error: CallError::NoProc };
        self.send_notice(LaneKey::RETURNS, &refusal);
    }
}

impl Node {
    /// Sends a request to these peers, and waits until they have answered or have stalled.
    pub(crate) async fn ask_all(&self, peers: Vec<Arc<Peer>>, header: fn(CallRef) -> Header) {
        let answers: Vec<_> =
            peers.iter().map(|peer| peer.ask(self, LaneKey::RETURNS, header)).collect();
        let all = async {
            for answer in answers {
                let _ = answer.await;
            }
        };
        let _ = timeout(STALL_TIMEOUT, all).await;
    }
}
