//! The bounded queue of items that one peer has not acknowledged.
//!
//! Invariant: an event that does not fit is represented by a later item, which precedes all events that are queued after it.

use std::collections::{BTreeMap, VecDeque};

use starlings_replication::proto::readers::BATCH_BYTES;

use super::name::Name;
use super::wire::{Encoded, Item};

/// The maximum size of the queue for one peer. It absorbs a burst of 15 of the largest events, or about 100,000 small ones.
pub(crate) const QUEUE_BYTES_MAX: usize = 16 << 20;

/// The part of the queue that events cannot use, so that about 10,000 topics can count their dropped events.
const COUNTS_BYTES: usize = 1 << 20;

/// The memory that an item takes in addition to its topic name and event.
const ITEM_BYTES: usize = 80;

#[derive(Debug, Default)]
pub(crate) struct Queue {
    items: VecDeque<Item>,
    /// The number of items that were acknowledged and removed.
    acked: u64,
    /// The size of `items` and `dropped`.
    bytes: usize,
    /// Counts that are still growing. Items cannot hold them, because an item may already have been sent.
    dropped: BTreeMap<Name, u64>,
    has_uncounted: bool,
}

fn bytes_of(item: &Item) -> usize {
    ITEM_BYTES
        + match item {
            Item::Event { topic, event } => topic.as_str().len() + event.bytes.len(),
            Item::Dropped { topic, .. } => topic.as_str().len(),
            Item::Opened { .. } | Item::DroppedUncounted | Item::Closed => 0,
        }
}

impl Queue {
    /// The number of the latest item.
    pub(crate) fn last(&self) -> u64 {
        self.acked + self.items.len() as u64
    }

    pub(crate) const fn acked(&self) -> u64 {
        self.acked
    }

    /// Appends an item regardless of the limit, after the counts of all events that were dropped before it.
    pub(crate) fn push(&mut self, item: Item) {
        self.append_counts();
        self.bytes += bytes_of(&item);
        self.items.push_back(item);
    }

    /// Appends an event, or counts it as dropped and returns `false`.
    pub(crate) fn offer(&mut self, topic: &Name, event: &Encoded) -> bool {
        let item = Item::Event { topic: topic.clone(), event: event.clone() };
        if self.bytes + bytes_of(&item) <= QUEUE_BYTES_MAX - COUNTS_BYTES {
            self.push(item);
            return true;
        }
        let with_count = self.bytes + bytes_of(&Item::Dropped { topic: topic.clone(), count: 1 });
        if let Some(count) = self.dropped.get_mut(topic) {
            *count += 1;
        } else if with_count <= QUEUE_BYTES_MAX {
            self.bytes = with_count;
            self.dropped.insert(topic.clone(), 1);
        } else {
            self.has_uncounted = true;
        }
        false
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
            // No later event may come to carry the counts.
            self.append_counts();
            self.items.shrink_to(BATCH_BYTES / ITEM_BYTES);
        }
    }

    /// Returns as many items after the number `after` as fit into one batch, and at least one if there is one.
    pub(crate) fn batch(&self, after: u64) -> Vec<Item> {
        let skipped = usize::try_from(after.saturating_sub(self.acked)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let fits = |item: &&Item| {
            let is_first = bytes == 0;
            bytes += bytes_of(item);
            is_first || bytes <= BATCH_BYTES
        };
        self.items.iter().skip(skipped).take_while(fits).cloned().collect()
    }

    fn append_counts(&mut self) {
        while let Some((topic, count)) = self.dropped.pop_first() {
            self.items.push_back(Item::Dropped { topic, count });
        }
        if std::mem::take(&mut self.has_uncounted) {
            self.bytes += bytes_of(&Item::DroppedUncounted);
            self.items.push_back(Item::DroppedUncounted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(bytes: usize) -> Encoded {
        Encoded { form: 0, bytes: vec![0; bytes].into() }
    }

    fn drain(queue: &mut Queue) -> Vec<Item> {
        let mut all = Vec::new();
        while queue.last() > queue.acked() {
            all.extend(queue.batch(queue.acked()));
            queue.acknowledge(all.len() as u64);
        }
        all
    }

    #[test]
    fn a_count_precedes_the_next_event_that_fits() {
        let (mut queue, topic, large) = (Queue::default(), Name::new("t").unwrap(), event(1 << 20));
        assert_eq!((0..20).filter(|_| queue.offer(&topic, &large)).count(), 14);
        assert!(queue.offer(&topic, &event(1)));
        let dropped = Item::Dropped { topic: topic.clone(), count: 6 };
        assert_eq!(drain(&mut queue)[14..], [dropped, Item::Event { topic, event: event(1) }]);
        assert_eq!(queue.bytes, 0);
    }

    #[test]
    fn counts_that_do_not_fit_become_one_item() {
        let (mut queue, large) = (Queue::default(), event(1 << 20));
        for number in 0..5000 {
            queue.offer(&Name::new(&format!("{number:500}")).unwrap(), &large);
            assert!(queue.bytes <= QUEUE_BYTES_MAX);
        }
        assert!(drain(&mut queue).last() == Some(&Item::DroppedUncounted));
        assert_eq!(queue.bytes, 0);
    }
}
