//! Requests that await an answer from another node: calls, spawns, remote function calls and lookups.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use foldhash::fast::FixedState;
use parking_lot::Mutex;

use crate::call::Failed;
use crate::codec::Check;
use crate::error::run::RunError;
use crate::error::{CallError, CastError, SpawnError};
use crate::node::Node;
use crate::panics::wake;
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::Source;
use crate::remote::peer::Peer;
use crate::remote::route::copied;
use crate::remote::send_options::{SendOptions, Timeout};
use crate::remote::wire::{CallRef, Header};

/// One slot for each pending request, keyed by the reference that this node assigned and that the answer carries.
pub(super) type Slots = Mutex<HashMap<CallRef, Box<dyn ReplySlot>, FixedState>>;

/// The capacity, in slots, that is retained when no request is pending.
const IDLE_CAPACITY_MAX: usize = 1024;

/// Receives the answer to a remote request.
pub(crate) trait ReplySlot: Send {
    /// Receives the encoded reply or an error, and decodes the reply on the reader's thread. Returns the caller's waker
    /// if the caller still needs to be woken.
    fn fill(self: Box<Self>, source: Source<'_>, answer: Result<&[u8], CallError>)
    -> Option<Waker>;

    /// Receives an error that the peer has sent. Only the slot of a call needs to know who has caused it.
    fn fail(self: Box<Self>, source: Source<'_>, failed: Failed) -> Option<Waker> {
        self.fill(source, Err(failed.error))
    }

    fn is_spawn(&self) -> bool {
        false
    }

    /// Receives the outcome of a spawn. A slot for any other kind of request treats this as a malformed answer.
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

    /// Receives the error of a remote function call. A slot for any other kind of request treats this as a malformed
    /// answer.
    fn run_failed(self: Box<Self>, source: Source<'_>, error: RunError) {
        let _ = error;
        let error = CallError::BadMessage(
            "the peer replied as if the request were a remote function call".to_owned(),
        );
        if let Some(waker) = self.fill(source, Err(error)) {
            wake(waker);
        }
    }
}

/// The slot of a request that needs nothing but its answer.
struct ClosureSlot<F>(F);

impl<F: FnOnce(Source<'_>, Result<&[u8], CallError>) + Send> ReplySlot for ClosureSlot<F> {
    fn fill(
        self: Box<Self>,
        source: Source<'_>,
        answer: Result<&[u8], CallError>,
    ) -> Option<Waker> {
        self.0(source, answer);
        None
    }
}

impl Peer {
    /// Passes the answer to a request to `receive`, on the reader's thread.
    pub(crate) fn on_answer_to(
        &self,
        call: CallRef,
        receive: impl FnOnce(Source<'_>, Result<&[u8], CallError>) + Send + 'static,
    ) {
        self.wait_for(call, Box::new(ClosureSlot(receive)));
    }

    pub(crate) fn wait_for(&self, call: CallRef, slot: Box<dyn ReplySlot>) {
        self.slots.lock().insert(call, slot);
    }

    /// Returns a guard that removes the slot when the caller stops waiting and drops it.
    pub(crate) fn slot_guard(self: &Arc<Self>, call: CallRef) -> SlotGuard {
        SlotGuard { peer: Arc::clone(self), call, queued: None, cancel_lane: None }
    }

    pub(crate) fn take_slot(&self, call: CallRef) -> Option<Box<dyn ReplySlot>> {
        let mut slots = self.slots.lock();
        let slot = slots.remove(&call);
        if slots.is_empty() && slots.capacity() > IDLE_CAPACITY_MAX {
            *slots = HashMap::default();
        }
        slot
    }

    /// The number of requests that await an answer from this peer.
    pub(crate) fn awaited(&self) -> usize {
        self.slots.lock().len()
    }

    #[expect(clippy::disallowed_methods, reason = "the order does not change the answer")]
    pub(crate) fn has_pending_spawn(&self) -> bool {
        self.slots.lock().values().any(|slot| slot.is_spawn())
    }

    /// Fails all pending requests, because no answer can arrive any more.
    pub(super) fn fail_slots(self: &Arc<Self>, node: &Node, reason: &ExitReason) {
        let slots = std::mem::take(&mut *self.slots.lock());
        for slot in slots.into_values() {
            let error = if *reason == ExitReason::NoProc {
                CallError::NoProc
            } else {
                CallError::NoConnection(self.instance().node.clone())
            };
            if let Some(waker) = slot.fill(Source { node, from: self }, Err(error)) {
                wake(waker);
            }
        }
    }
}

/// When it is dropped, removes a slot, and withdraws its request if that still waits for the connection.
pub(crate) struct SlotGuard {
    peer: Arc<Peer>,
    call: CallRef,
    /// The request's timeout, if the request was queued.
    queued: Option<Timeout>,
    /// The lane on which the peer is told if the caller leaves without an answer.
    cancel_lane: Option<LaneKey>,
}

impl SlotGuard {
    /// Sends the slot's request, which waits for a busy connection for at most `timeout`.
    pub(crate) fn send(
        &mut self,
        lane: LaneKey,
        header: &Header,
        check: Check<'_>,
        payload: &[u8],
        timeout: Duration,
    ) -> Result<(), CastError> {
        let timeout = Timeout::new(timeout);
        let options = SendOptions::request(lane, self.call, timeout);
        let accepted = self.peer.send(&options, check, header, &mut copied(payload))?;
        if accepted.is_queued {
            self.queued = Some(timeout);
        }
        Ok(())
    }

    /// Makes the peer take back its queued reply if the caller leaves. `lane` is that of the request.
    pub(crate) const fn cancel_on_drop(&mut self, lane: LaneKey) {
        self.cancel_lane = Some(lane);
    }

    /// Ends a request that has timed out. Returns whether it has never left this node.
    pub(crate) fn expire(mut self) -> bool {
        let is_unsent = self.queued.is_some_and(|timeout| self.peer.expire(self.call, timeout));
        if is_unsent {
            self.cancel_lane = None;
        }
        is_unsent
    }
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        if self.peer.take_slot(self.call).is_none() {
            return;
        }

        let is_withdrawn = self.queued.is_some() && self.peer.withdraw(self.call);
        if !is_withdrawn && let Some(lane) = self.cancel_lane {
            self.peer.cancel(lane, self.call);
        }
    }
}
