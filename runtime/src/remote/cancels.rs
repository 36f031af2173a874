//! The calls from one peer whose callers have dropped them.
//!
//! Nothing is recorded when a call arrives, because few calls are cancelled. A call remembers how many cancellations
//! preceded it, and looks for its own only if there have been more since. A cancellation follows its call on the same
//! lane, so it cannot be among the earlier ones.
//!
//! A node sends Cancel when a caller drops a call that it has awaited, on the lane of the Call, so Cancel never arrives
//! first. It sends none at a timeout, since the receiver knows the deadline, nor for a call that was never awaited. Cancel
//! also closes a stream, and answers a Reply that nobody waits for, because that Reply may have opened a stream. If the
//! call was forwarded, a Cancel or the loss of the caller's session before the deadline cancels the forwarded call in the
//! same way, and the first call is answered with `Timeout`.
//!
//! Cancel also takes back a reply that waits for a busy connection. The request for a remote function has no deadline, so its
//! caller sends Cancel at a timeout too.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::fast::RandomState;
use parking_lot::Mutex;

use crate::locator::RouteChanges;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

/// How many of a peer's latest cancellations are remembered at least; at most twice as many are. They take up to 600 KB.
/// A call whose cancellation is forgotten counts as given up only at its deadline.
const REMEMBERED_MIN: usize = 28_000;

#[derive(Debug, Default)]
pub(crate) struct Cancels {
    count: AtomicU64,
    /// The latest cancellations, and those before them.
    calls: Mutex<[HashSet<CallRef, RandomState>; 2]>,
    /// Wakes the tasks that forward calls. Most peers never need it.
    changes: std::sync::OnceLock<RouteChanges>,
}

impl Cancels {
    /// The number of cancellations so far.
    #[inline]
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    pub(crate) fn insert(&self, call: CallRef) {
        {
            let [latest, earlier] = &mut *self.calls.lock();
            if latest.len() >= REMEMBERED_MIN {
                *earlier = std::mem::take(latest);
            }
            latest.insert(call);
        }
        self.count.fetch_add(1, Ordering::Release);
        self.changes().notify(call.0);
    }

    /// Whether a call was cancelled. `count_before` is the [`Cancels::count`] when the call arrived.
    #[inline]
    pub(crate) fn contains(&self, call: CallRef, count_before: u64) -> bool {
        self.count() != count_before && self.calls.lock().iter().any(|set| set.contains(&call))
    }

    /// Called when the session has failed, which gives up all of its calls.
    pub(crate) fn clear(&self) {
        *self.calls.lock() = Default::default();
        self.changes().notify_all();
    }

    /// Waits until `is_cancelled` returns `true`. It is checked when the call is cancelled, or its session fails.
    pub(crate) async fn until(&self, call: CallRef, is_cancelled: impl Fn() -> bool) {
        self.changes().until(call.0, || is_cancelled().then_some(())).await;
    }

    fn changes(&self) -> &RouteChanges {
        self.changes.get_or_init(RouteChanges::default)
    }
}

impl Peer {
    /// Tells the peer that a call which was sent on `lane` has been dropped, if the peer is connected.
    #[cold]
    pub(crate) fn cancel(self: &Arc<Self>, lane: LaneKey, call: CallRef) {
        if self.has_session() {
            let _ = self.answer(lane, &Header::Cancel { call }, &mut |_| Ok(()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_cancellations_are_remembered() {
        let cancels = Cancels::default();
        let min = REMEMBERED_MIN as u64;
        (0..=2 * min).for_each(|call| cancels.insert(CallRef(call)));
        assert!(!cancels.contains(CallRef(min - 1), 0));
        assert!((min..=2 * min).all(|call| cancels.contains(CallRef(call), 0)));
    }
}
