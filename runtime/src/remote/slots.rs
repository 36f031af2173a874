//! Requests that wait for an answer from another node: calls, spawns, runs, lookups.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::Waker;

use foldhash::fast::FixedState;
use parking_lot::Mutex;

use crate::error::{CallError, SpawnError};
use crate::function::error::RunError;
use crate::node::Node;
use crate::panics::wake;
use crate::reason::ExitReason;
use crate::remote::decoding::Source;
use crate::remote::peer::Peer;
use crate::remote::wire::CallRef;

/// By the reference that the answer carries, which this node assigns. There are as many as pending
/// requests.
pub(super) type Slots = Mutex<HashMap<CallRef, Box<dyn ReplySlot>, FixedState>>;

/// Capacity that is kept when no request is pending. Count.
const KEPT_ROOM: usize = 1024;

/// Takes the answer to a remote request.
pub(crate) trait ReplySlot: Send {
    /// Takes the encoded reply, or why there is none, and decodes it on the reader's thread. Returns the
    /// waker of the caller if it is still to be woken.
    fn fill(self: Box<Self>, source: Source<'_>, answer: Result<&[u8], CallError>)
    -> Option<Waker>;

    /// Takes the outcome of a spawn. A slot of another request treats it as an answer that does not decode.
    fn spawned(
        self: Box<Self>,
        source: Source<'_>,
        outcome: Result<u64, SpawnError>,
    ) -> Option<Waker> {
        let _ = outcome;
        self.fill(
            source,
            Err(CallError::BadMessage(
                "the peer replied as if the request were a spawn".to_owned(),
            )),
        )
    }

    /// Takes the error of a run, in the same way.
    fn run_failed(self: Box<Self>, source: Source<'_>, error: RunError) {
        let _ = error;
        let error = CallError::BadMessage(
            "the peer replied as if the request were a remote function call".to_owned(),
        );
        self.fill(source, Err(error)).into_iter().for_each(wake);
    }
}

impl Peer {
    pub(crate) fn wait_for(&self, call: CallRef, slot: Box<dyn ReplySlot>) {
        self.slots.lock().insert(call, slot);
    }

    /// Stops waiting when the caller does: dropping the returned guard removes the slot.
    pub(crate) fn forget_later(self: &Arc<Self>, call: CallRef) -> Forget {
        Forget { peer: Arc::clone(self), call }
    }

    pub(crate) fn take_slot(&self, call: CallRef) -> Option<Box<dyn ReplySlot>> {
        let mut slots = self.slots.lock();
        let slot = slots.remove(&call);
        if slots.is_empty() && slots.capacity() > KEPT_ROOM {
            *slots = HashMap::default();
        }
        slot
    }

    /// The number of requests that this peer has to answer.
    pub(crate) fn awaited(&self) -> usize {
        self.slots.lock().len()
    }

    /// Fails all pending requests: no answer will come any more.
    pub(super) fn fail_slots(self: &Arc<Self>, node: &Node, reason: &ExitReason) {
        let slots = std::mem::take(&mut *self.slots.lock());
        for slot in slots.into_values() {
            let error = if *reason == ExitReason::NoProc {
                CallError::NoProc
            } else {
                CallError::NoConnection(self.instance().node.clone())
            };
            slot.fill(Source { node, from: self }, Err(error)).into_iter().for_each(wake);
        }
    }
}

/// Removes a slot when it is dropped.
pub(crate) struct Forget {
    peer: Arc<Peer>,
    call: CallRef,
}

impl Drop for Forget {
    fn drop(&mut self) {
        drop(self.peer.take_slot(self.call));
    }
}
