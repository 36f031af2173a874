//! The bounded queue of items that one peer has not acknowledged.
//!
//! An event waits in the [`Backlog`], and gets its number only when it is first sent. Until then, events of other topics can
//! overtake it or displace it.
//!
//! Invariant: a numbered item never changes, and `Closed` is the last one.

use std::collections::VecDeque;

use starlings_replication::internal::proto::readers::BATCH_BYTES;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::backlog::{Backlog, COUNTS_BYTES, ITEM_BYTES, Source, count_bytes};
use super::name::Name;
use super::wire::{Encoded, Item};

/// The maximum size of the queue for one peer. It absorbs a burst of 14 of the largest events, or about 80,000 small ones.
/// Beyond it, the topic with the largest backlog loses its newest events.
pub(crate) const QUEUE_BYTES_MAX: usize = 16 << 20;

/// The number of events that were dropped, for each topic.
pub(crate) type Losses = OrdMap<Source, u64>;

#[derive(Debug)]
pub(crate) struct Queue {
    /// The numbered items. The link's window bounds them.
    items: VecDeque<Item>,
    /// The number of items that were acknowledged and removed.
    acked: u64,
    /// The size of `items`.
    bytes: usize,
    backlog: Backlog,
    /// The item that follows the backlog.
    closing: Option<Item>,
    barrier: Barrier,
}

/// The end of the events that were passed to [`Queue::set_barrier`].
#[derive(Debug, Default)]
struct Barrier {
    /// Among the numbered items.
    number: u64,
    /// In the backlog, as a finish time.
    finish: u64,
}

fn bytes_of(item: &Item) -> usize {
    match item {
        Item::Event { topic, event } => count_bytes(topic) + event.bytes.len(),
        Item::Dropped { topic, .. } => count_bytes(topic),
        Item::Opened { .. } | Item::DroppedUncounted | Item::Closed => ITEM_BYTES,
    }
}

impl Queue {
    pub(crate) fn new(first: Item) -> Self {
        let (bytes, backlog) = (bytes_of(&first), Backlog::default());
        let barrier = Barrier::default();
        Self { items: [first].into(), acked: 0, bytes, backlog, closing: None, barrier }
    }

    /// The number of the latest numbered item.
    pub(crate) fn last(&self) -> u64 {
        self.acked + self.items.len() as u64
    }

    /// Like [`Queue::last`], but one higher while items wait for a number.
    pub(crate) fn end(&self) -> u64 {
        self.last() + u64::from(!self.backlog.is_empty() || self.closing.is_some())
    }

    pub(crate) const fn acked(&self) -> u64 {
        self.acked
    }

    /// Extends the barrier to the events of these topics that are in the queue.
    pub(crate) fn set_barrier(&mut self, topics: &OrdSet<&Name>) {
        let is_meant =
            |it: &Item| matches!(it, Item::Event { topic, .. } if topics.contains(topic));
        if self.items.iter().any(is_meant) {
            self.barrier.number = self.last();
        }
        let finishes = topics.iter().filter_map(|topic| self.backlog.newest(topic));
        self.barrier.finish = finishes.fold(self.barrier.finish, u64::max);
    }

    /// Whether an event before the barrier has not been acknowledged.
    pub(crate) fn is_before_barrier(&self) -> bool {
        self.acked < self.barrier.number || self.is_next_before_barrier()
    }

    fn is_next_before_barrier(&self) -> bool {
        self.backlog.earliest().is_some_and(|finish| finish <= self.barrier.finish)
    }

    /// Ends the stream after all that is queued.
    pub(crate) fn close(&mut self) {
        self.closing = Some(Item::Closed);
    }

    /// Adds an event. While the queue is too large, the topic with the largest backlog loses its newest event, which may
    /// be this one.
    pub(crate) fn offer(&mut self, source: &Source, event: &Encoded, losses: &mut Losses) {
        self.backlog.push(source, event.clone());
        while self.bytes + self.backlog.bytes() > QUEUE_BYTES_MAX - COUNTS_BYTES
            && let Some(dropped) = self.backlog.drop_latest()
        {
            *losses.entry(dropped).or_default() += 1;
        }
    }

    /// Removes the items up to `received`.
    pub(crate) fn acknowledge(&mut self, received: u64) {
        while self.acked < received
            && let Some(item) = self.items.pop_front()
        {
            self.acked += 1;
            self.bytes -= bytes_of(&item);
        }
        if self.items.is_empty() {
            self.items.shrink_to(BATCH_BYTES / ITEM_BYTES);
        }
    }

    /// Returns as many items after the number `after` as fit into one batch, and at least one if there is one.
    pub(crate) fn batch(&mut self, after: u64) -> Vec<Item> {
        let skipped = usize::try_from(after.saturating_sub(self.acked)).unwrap_or(usize::MAX);
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES {
            let index = skipped + batch.len();
            if index == self.items.len() {
                self.number_next();
            }
            let Some(item) = self.items.get(index) else { break };
            bytes += bytes_of(item);
            if batch.is_empty() || bytes <= BATCH_BYTES {
                batch.push(item.clone());
            }
        }
        batch
    }

    fn number_next(&mut self) {
        let len = self.items.len();
        if self.backlog.is_empty() {
            self.items.extend(self.closing.take());
        } else {
            let is_before_barrier = self.is_next_before_barrier();
            self.backlog.move_earliest(&mut self.items);
            if is_before_barrier {
                self.barrier.number = self.last();
            }
        }
        self.bytes += self.items.range(len..).map(bytes_of).sum::<usize>();
    }
}

#[cfg(test)]
mod tests;
