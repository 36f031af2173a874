//! A deferred reply keeps a stop waiting only for as long as its caller waits too.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{DeferredReplies, PendingReplies, push_weak};
use crate::call::reply::CallerHandle;
use crate::hosting::handoff::Busy;

/// The [`Reply`](crate::Reply) owns this, and its actor has a weak reference.
#[derive(Debug)]
pub(crate) struct OwedReply {
    caller: CallerHandle,
    /// `None` once the reply has been found abandoned.
    guards: Mutex<Option<Guards>>,
}

/// What makes a drain, a move and a passivation wait for the reply.
#[derive(Debug)]
struct Guards {
    _busy: Option<Busy>,
    _pending: Arc<PendingReplies>,
}

impl DeferredReplies {
    /// Counts one more pending reply, until the result is dropped or the reply is found abandoned.
    pub(crate) fn add_call(&mut self, caller: CallerHandle, busy: Option<Busy>) -> Arc<OwedReply> {
        let guards = Guards { _busy: busy, _pending: self.calls.add() };
        let reply = Arc::new(OwedReply { caller, guards: Mutex::new(Some(guards)) });
        push_weak(&mut self.open_calls, &reply);
        reply
    }

    /// Stops counting the replies whose callers have given up.
    pub(crate) fn release_abandoned(&mut self) {
        self.open_calls.retain(|reply| {
            let Some(reply) = Weak::upgrade(reply) else { return false };
            if !reply.caller.has_given_up() {
                return true;
            }

            let guards = reply.guards.lock().take();
            drop(guards);
            false
        });
    }
}
