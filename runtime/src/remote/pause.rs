//! Receivers on another node whose mailboxes are full, as the node of their senders knows them.
//!
//! ```text
//!   sender's node                                receiver's node
//!   cast, cast, …            ──────────────▶     mailbox is full: takes it, and
//!   Overloaded from now on   ◀── Pause ─────     tells each node that still sends, once
//!   cast_wait goes on        ◀── Resume ────     mailbox is half empty
//! ```
//!
//! Messages that are on their way when the mailbox fills up are still taken, so nothing between two actors
//! is lost. The lanes bound how much that is. A peer that goes on sending for much longer loses its
//! session. Signals and replies are not held up. A method that is full by itself, because too many of its
//! messages wait for their guard, has a key of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::life::cell::AnyCell;
use crate::message::mailbox::Verdict;
use crate::node::Node;
use crate::reason::DownReason;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{Header, MethodKey};

/// Receivers on one node that may be paused at once. Count. More is a violation of the protocol; a node
/// with a million actors that are all full has other troubles.
pub(crate) const PAUSED_MAX: usize = 1 << 20;

/// Identifies a receiver in pauses. A [`LaneKey`], in contrast, identifies a sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReceiverKey(pub(crate) u64);

impl ReceiverKey {
    /// The actor with this serial on its node.
    pub(crate) const fn of_actor(serial: u64) -> Self {
        Self(serial)
    }

    /// The actor with this name.
    pub(crate) fn of_name(name: &str) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(name.as_bytes()))
    }

    /// The same receiver, for messages of one method.
    pub(crate) const fn of_method(self, MethodKey(method): MethodKey) -> Self {
        Self(self.0 ^ u64::from_le_bytes(method))
    }
}

impl Peer {
    /// Acts on what a mailbox has decided about messages from this peer.
    pub(crate) fn on_verdict(self: &Arc<Self>, node: &Node, cell: &dyn AnyCell, verdict: Verdict) {
        match verdict {
            Verdict::Go => {}
            Verdict::Pause(to) => cell.tell_pause(self, to),
            Verdict::Flooding => {
                let (node, peer) = (node.name(), &self.instance().node);
                tracing::warn!(%node, %peer, "closing the session: the peer ignores backpressure, and keeps sending to a full mailbox");
                if let Some(session) = self.session() {
                    session.outlet.close(DownReason::Overflow);
                }
            }
        }
    }

    /// Tells this peer that its senders to a receiver are to pause, or can go on. This fails only if the
    /// session ends, which clears the pause in any case.
    pub(crate) fn tell_pause(self: &Arc<Self>, ReceiverKey(key): ReceiverKey, pauses: bool) {
        let header = if pauses { Header::Pause { key } } else { Header::Resume { key } };
        let _ = self.answer(LaneKey::PAUSES, &header, &mut |_| Ok(()));
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pauses {
    /// Whether any receiver is paused, so that senders to other receivers need no lock.
    any: AtomicBool,
    keys: Mutex<BTreeSet<ReceiverKey>>,
    resumed: Notify,
}

impl Pauses {
    pub(crate) fn len(&self) -> usize {
        self.keys.lock().len()
    }

    /// Whether the receiver can take no more messages of this method, or none at all.
    pub(crate) fn is_paused(&self, key: ReceiverKey, method: MethodKey) -> bool {
        self.any.load(Ordering::Acquire) && {
            let keys = self.keys.lock();
            keys.contains(&key) || keys.contains(&key.of_method(method))
        }
    }

    /// Whether any receiver is paused.
    pub(crate) fn has_any(&self) -> bool {
        self.any.load(Ordering::Acquire)
    }

    /// Notes that the receiver is full; `false` if too many are.
    pub(crate) fn pause(&self, key: ReceiverKey) -> bool {
        let mut keys = self.keys.lock();
        if keys.len() >= PAUSED_MAX {
            return false;
        }
        keys.insert(key);
        self.any.store(true, Ordering::Release);
        true
    }

    /// Notes that the receiver has room again.
    pub(crate) fn resume(&self, key: ReceiverKey) {
        let mut keys = self.keys.lock();
        keys.remove(&key);
        self.any.store(!keys.is_empty(), Ordering::Release);
        drop(keys);
        self.resumed.notify_waiters();
    }

    /// Forgets all pauses, as their session has ended.
    pub(crate) fn clear(&self) {
        let mut keys = self.keys.lock();
        keys.clear();
        self.any.store(false, Ordering::Release);
        drop(keys);
        self.resumed.notify_waiters();
    }

    /// Waits until the receiver can take more.
    pub(crate) async fn ready(&self, key: ReceiverKey, method: MethodKey) {
        loop {
            let mut resumed = std::pin::pin!(self.resumed.notified());
            // Before the check: a resume between check and wait is not missed.
            resumed.as_mut().enable();
            if !self.is_paused(key, method) {
                return;
            }
            resumed.await;
        }
    }
}
