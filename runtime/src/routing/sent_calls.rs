//! Knows whether a sent or forwarded call is still the latest message of its sender to an address.
//!
//! Only such a call is repeated when an instance refuses it. A later message may already have reached the next instance, so
//! any other call fails with `NoProc` instead of being handled out of order.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::router::Router;
use crate::ordered::OrdMap;
use crate::remote::carrier::LaneKey;

/// The numbers of the open calls that no message has followed, by the [`LaneKey`] of their sender.
#[derive(Default)]
pub(super) struct RetryableCalls(Mutex<OrdMap<u64, u64>>);

/// Tells whether a call that proceeds without its caller may be repeated.
pub(super) struct SentCall {
    /// The lane of the sender, whose later messages must stay behind the call.
    pub(super) lane: LaneKey,
    repeats: Repeats,
    /// Dropped when a call to a pid has left this node. Its sender holds back later messages until then.
    departure: Mutex<Option<oneshot::Sender<()>>>,
}

enum Repeats {
    /// The call is listed under this number until it ends, or its sender sends another message.
    WhileLatest { latest: Arc<RetryableCalls>, number: u64 },
    /// One task relays the messages of many senders, so only a sender that still waits is known to have sent nothing more.
    #[cfg(feature = "ractor")]
    WhileAwaited(IsAwaited),
}

#[cfg(feature = "ractor")]
pub(super) type IsAwaited = Box<dyn Fn() -> bool + Send + Sync>;

impl Router {
    /// Records a call as the latest message of the current sender.
    pub(super) fn note_sent_call(&self) -> SentCall {
        let latest = Arc::clone(self.call_state.retryable.get_or_init(Arc::default));
        let lane = LaneKey::of_sender();
        let number = self.context.node.next_ref();

        latest.0.lock().insert(lane.0, number);
        let repeats = Repeats::WhileLatest { latest, number };
        SentCall { lane, repeats, departure: Mutex::default() }
    }

    /// Unlists the current sender's call, because a cast or an awaited call follows it. Call this before the route is locked
    /// for that message.
    #[inline]
    pub(super) fn forbid_retry_of_previous_call(&self) {
        if let Some(latest) = self.call_state.retryable.get() {
            latest.forget_sender();
        }
    }
}

impl RetryableCalls {
    #[inline(never)]
    fn forget_sender(&self) {
        self.0.lock().remove(&LaneKey::of_sender().0);
    }
}

impl SentCall {
    #[cfg(feature = "ractor")]
    pub(super) fn relayed(is_awaited: IsAwaited, departure: Option<oneshot::Sender<()>>) -> Self {
        let repeats = Repeats::WhileAwaited(is_awaited);
        Self { lane: LaneKey::of_sender(), repeats, departure: Mutex::new(departure) }
    }

    pub(super) fn note_departure(&self) {
        self.departure.lock().take();
    }

    pub(super) fn is_latest(&self) -> bool {
        match &self.repeats {
            Repeats::WhileLatest { latest, number } => {
                latest.0.lock().get(&self.lane.0) == Some(number)
            }
            #[cfg(feature = "ractor")]
            Repeats::WhileAwaited(is_awaited) => is_awaited(),
        }
    }
}

impl Drop for SentCall {
    fn drop(&mut self) {
        match &self.repeats {
            Repeats::WhileLatest { latest, number } => {
                let mut latest = latest.0.lock();
                if latest.get(&self.lane.0) == Some(number) {
                    latest.remove(&self.lane.0);
                }
            }
            #[cfg(feature = "ractor")]
            Repeats::WhileAwaited(_) => {}
        }
    }
}
