//! The bounded buffer that all local readers of one topic share. A reader is only a cursor.
//!
//! Invariant: a reader gets each item that was pushed after it joined, in order, or a gap that covers the item.
//!
//! Cursors count events, so their difference is the number of discarded ones. The ring remembers the latest discarded
//! `Node`, which no count can replace.

use std::collections::VecDeque;

use smallvec::SmallVec;
use starlings_runtime::NodeId;

use super::gap::Gap;

/// The maximum number of items in a ring. A reader that is further behind is better served by reloading its state.
pub(crate) const RING_LEN_MAX: usize = 1024;

/// The maximum size of the items in a ring: about eight of the largest events.
pub(crate) const RING_BYTES_MAX: usize = 8 << 20;

/// The memory that an item takes in addition to its encoded bytes.
const SLOT_BYTES: usize = 192;

/// The capacity that an empty ring keeps, so that a topic whose readers keep up does not allocate for each event.
const CAPACITY_KEPT: usize = 4;

/// A value, or a gap in its place.
pub(crate) type Item<V> = Result<V, Gap>;

/// Values that were removed from a ring. Most operations remove at most one.
pub(crate) type Spent<V> = SmallVec<V, 1>;

/// A position in a ring.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// The number of items before it.
    pub(crate) index: u64,
    /// The number of events that those items stand for. It wraps around, because peers supply counts.
    events: u64,
}

#[derive(Debug)]
pub(crate) struct Ring<V> {
    slots: VecDeque<Slot<V>>,
    first: Cursor,
    end: Cursor,
    readers: usize,
    bytes: usize,
    /// The latest gap without a count that was removed. A count cannot replace it.
    removed_gap: Option<RemovedGap>,
}

#[derive(Debug)]
struct Slot<V> {
    item: Item<V>,
    bytes: usize,
    /// The number of readers that have not passed the item.
    unread: usize,
}

#[derive(Debug)]
struct RemovedGap {
    index: u64,
    node: NodeId,
}

impl Cursor {
    fn pass<V>(&mut self, item: &Item<V>) {
        self.index += 1;
        let events = item.as_ref().map_or_else(|gap| gap.count().unwrap_or(0), |_| 1);
        self.events = self.events.wrapping_add(events);
    }
}

impl<V> Default for Ring<V> {
    fn default() -> Self {
        let (slots, first, end) = Default::default();
        Self { slots, first, end, readers: 0, bytes: 0, removed_gap: None }
    }
}

/// Methods that remove values move them to `spent`, so that the caller can drop them outside of its locks.
impl<V: Clone> Ring<V> {
    pub(crate) const fn readers(&self) -> usize {
        self.readers
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) const fn end(&self) -> Cursor {
        self.end
    }

    /// The number of events that were discarded before a reader could read them, and that it has not been told of.
    pub(crate) const fn missed(&self, cursor: Cursor) -> u64 {
        if cursor.index < self.first.index {
            self.first.events.wrapping_sub(cursor.events)
        } else {
            0
        }
    }

    /// Adds a reader, which gets the items that are pushed from now on.
    pub(crate) const fn join(&mut self) -> Cursor {
        self.readers += 1;
        self.end
    }

    pub(crate) fn leave(&mut self, cursor: Cursor, spent: &mut Spent<V>) {
        self.readers -= 1;
        let passed = self.offset(cursor);
        self.slots.iter_mut().skip(passed).for_each(|slot| slot.unread -= 1);
        self.remove_read(spent);
    }

    pub(crate) fn push(&mut self, item: Item<V>, bytes: usize, spent: &mut Spent<V>) {
        let bytes = bytes + SLOT_BYTES;
        self.end.pass(&item);
        self.bytes += bytes;
        self.slots.push_back(Slot { item, bytes, unread: self.readers });
        self.trim(RING_BYTES_MAX, spent);
    }

    /// Discards the oldest items until the rest fit into `bytes_max`.
    pub(crate) fn trim(&mut self, bytes_max: usize, spent: &mut Spent<V>) {
        while self.slots.len() > RING_LEN_MAX || self.bytes > bytes_max {
            self.remove_first(spent);
        }
    }

    /// Returns the next item for a reader, and advances its cursor.
    pub(crate) fn read(&mut self, cursor: &mut Cursor, spent: &mut Spent<V>) -> Option<Item<V>> {
        if let Some(gap) = self.removed_gap.as_ref().filter(|gap| gap.index >= cursor.index) {
            let missed = self.missed(*cursor);
            if missed > 0 {
                cursor.events = self.first.events;
                return Some(Err(Gap::Slow(missed)));
            }
            *cursor = self.first;
            return Some(Err(Gap::Node(gap.node.clone())));
        }
        if cursor.index < self.first.index {
            let missed = self.missed(*cursor);
            *cursor = self.first;
            return Some(Err(Gap::Slow(missed)));
        }
        let offset = self.offset(*cursor);
        let slot = self.slots.get_mut(offset)?;
        slot.unread -= 1;
        let item = slot.item.clone();
        cursor.pass(&item);
        self.remove_read(spent);
        Some(item)
    }

    fn offset(&self, cursor: Cursor) -> usize {
        usize::try_from(cursor.index.saturating_sub(self.first.index)).unwrap_or(usize::MAX)
    }

    fn remove_read(&mut self, spent: &mut Spent<V>) {
        while self.slots.front().is_some_and(|slot| slot.unread == 0) {
            self.remove_first(spent);
        }
    }

    fn remove_first(&mut self, spent: &mut Spent<V>) {
        let Some(Slot { item, bytes, .. }) = self.slots.pop_front() else { return };
        let index = self.first.index;
        self.first.pass(&item);
        self.bytes -= bytes;
        match item {
            Ok(value) => spent.push(value),
            Err(Gap::Node(node)) => self.removed_gap = Some(RemovedGap { index, node }),
            Err(Gap::Slow(_) | Gap::Overloaded(_) | Gap::BadEvent) => {}
        }
        if self.slots.is_empty() {
            self.slots.shrink_to(CAPACITY_KEPT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all(ring: &mut Ring<usize>, cursor: &mut Cursor) -> Vec<Item<usize>> {
        std::iter::from_fn(|| ring.read(cursor, &mut Spent::new())).collect()
    }

    #[test]
    fn an_item_is_freed_when_the_last_reader_has_passed_it_or_left() {
        let (mut ring, mut spent) = (Ring::default(), Spent::new());
        let (mut one, other) = (ring.join(), ring.join());
        ring.push(Ok(1), 0, &mut spent);
        let mut late = ring.join();
        ring.push(Ok(2), 0, &mut spent);
        assert_eq!(read_all(&mut ring, &mut one), [Ok(1), Ok(2)]);
        ring.leave(other, &mut spent);
        assert_eq!(spent[..], [1]);
        assert_eq!(read_all(&mut ring, &mut late), [Ok(2)]);
        assert_eq!((ring.len(), ring.bytes()), (0, 0));
    }

    #[test]
    fn discarded_gaps_are_still_reported() {
        let (mut ring, mut spent) = (Ring::default(), Spent::new());
        let mut cursor = ring.join();
        let node = Gap::Node("a@h".parse().unwrap());
        for item in [Ok(0), Err(node.clone()), Err(Gap::Overloaded(5))] {
            ring.push(item, 0, &mut spent);
        }
        (1..=RING_LEN_MAX).for_each(|number| ring.push(Ok(number), 0, &mut spent));
        let items = read_all(&mut ring, &mut cursor);
        assert_eq!(items[..3], [Err(Gap::Slow(6)), Err(node), Ok(1)]);
        assert_eq!(items.len(), RING_LEN_MAX + 2);
    }
}
