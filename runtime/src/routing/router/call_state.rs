//! The part of a router that only calls use.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use crate::routing::sent_calls::RetryableCalls;

#[derive(Default)]
pub(in crate::routing) struct CallState {
    /// Each sender's last message, if that is an unanswered call. Only those calls can be retried without reordering.
    pub(in crate::routing) retryable: OnceLock<Arc<RetryableCalls>>,
    /// Whether a call has tried [`Router::relay`](super::Router::relay), which skips the round trip that asks for the pid.
    /// Only the first call may do so.
    pub(super) has_relayed: AtomicBool,
}
