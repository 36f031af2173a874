//! The two ordered streams of items between this node and one peer.
//!
//! Items are numbered, kept until they are acknowledged, and sent again after a timeout (go-back-N). Each end takes a new
//! epoch when it learns of a new session, and every message names both epochs.
//!
//! Invariant: an end accepts the items of one pair of epochs exactly once and in order, and no items of any other pair.
//!
//! Items are acknowledged, because numbers alone would not reveal the loss of the last batch. All topics share one link
//! to a peer, because a link for each would need its own window and limit. The price of fairness on that link is that
//! there is no order between topics.
//!
//! The window lets a link carry about 600 to 1,000 events for each round trip.

use std::cmp::Ordering;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{Batch, Need, encode};
use starlings_replication::internal::proto::readers::{Have, Readers};
use starlings_runtime::NodeInstance;

use super::queue::Queue;
use super::wire::{ACK, Ack, Epochs, ITEMS, Item, Items};

/// The least that an item counts towards the window, so that fewer items are in flight than a ring holds. The peer's server
/// may handle all of them before a subscriber gets to run.
const ITEM_WEIGHT_BYTES: usize = 448;

#[derive(Debug)]
pub(crate) struct Link {
    peer: NodeInstance,
    /// The epochs in the messages that this end sends.
    epochs: Epochs,
    pub(crate) queue: Queue,
    /// The window and the retries. The peer is the only reader.
    window: Readers,
    /// The number of items that this end has accepted.
    received: u64,
    owes_ack: bool,
}

/// How a message relates to a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    Current,
    /// The message was sent for an earlier link, or before its sender knew of this one.
    Stale,
    /// The peer has discarded its end of this link.
    Newer,
}

impl Link {
    pub(crate) fn new(peer: NodeInstance, epoch: u64, has_published: bool) -> Self {
        let queue = Queue::new(Item::Opened { has_published });
        let mut window = Readers::default();
        window.add(peer.clone(), Some(0));
        let epochs = Epochs { sender: epoch, receiver: 0 };
        Self { peer, epochs, queue, window, received: 0, owes_ack: false }
    }

    pub(crate) const fn epoch(&self) -> u64 {
        self.epochs.sender
    }

    /// Whether the peer's first item has arrived.
    pub(crate) const fn is_open(&self) -> bool {
        self.received > 0
    }

    /// Whether the peer has acknowledged all that was queued.
    pub(crate) fn is_drained(&self) -> bool {
        self.queue.end() == self.queue.acked()
    }

    /// Classifies a message, and learns the peer's epoch from the first one.
    pub(crate) fn relate(&mut self, theirs: Epochs) -> Relation {
        if self.epochs.receiver == 0 {
            self.epochs.receiver = theirs.sender;
            // The peer has ignored everything that was sent without its epoch.
            self.window.add(self.peer.clone(), Some(0));
        }
        match theirs.sender.cmp(&self.epochs.receiver) {
            Ordering::Greater => Relation::Newer,
            Ordering::Equal if theirs.receiver == self.epochs.sender => Relation::Current,
            Ordering::Equal | Ordering::Less => Relation::Stale,
        }
    }

    /// Schedules an acknowledgement, which also tells the peer this end's epoch.
    pub(crate) const fn owe_ack(&mut self) {
        self.owes_ack = true;
    }

    /// Returns the items of a current message that continue the stream.
    pub(crate) fn accept(&mut self, Items { after, mut items, .. }: Items) -> Vec<Item> {
        let Some(repeated) = self.received.checked_sub(after) else { return Vec::new() };
        items.drain(..usize::try_from(repeated).unwrap_or(usize::MAX).min(items.len()));
        self.received += items.len() as u64;
        items
    }

    pub(crate) fn on_ack(&mut self, now: Duration, received: u64) {
        let have = Have { change: received, has_gap: false };
        // The window would go back to a lower number, but the queue has already removed those items.
        if received >= self.queue.acked()
            && self.window.on_have(now, &self.peer, have, self.queue.last())
        {
            self.queue.acknowledge(received);
        }
    }

    pub(crate) fn on_refused(&mut self, now: Duration) {
        self.window.on_refused(now, &self.peer);
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        if self.owes_ack { Some(Duration::ZERO) } else { self.window.deadline(0, self.queue.end()) }
    }

    /// Returns the batch that is due, if any.
    pub(crate) fn take_batch(&mut self, now: Duration) -> Option<Bytes> {
        let due = self.window.due(now, 0, self.queue.end()).pop_first();
        if !std::mem::take(&mut self.owes_ack) && due.is_none() {
            return None;
        }
        let mut batch = Batch::default();
        let epochs = self.epochs;
        batch.push(ACK, Need::Required, &encode(&Ack { epochs, received: self.received }));
        if let Some((sent, readers)) = due {
            let after = sent.unwrap_or(0).max(self.queue.acked());
            let items = self.queue.batch(after);
            let last = after + items.len() as u64;
            let weight = items.len() * ITEM_WEIGHT_BYTES;
            let body = encode(&Items { epochs, after, items });
            self.window.note_sent(now, &readers, last, body.len().max(weight));
            batch.push(ITEMS, Need::Required, &body);
        }
        Some(batch.into_bytes())
    }
}
