//! A queue of messages that an actor may never handle.

use std::collections::VecDeque;
use std::mem::ManuallyDrop;
use std::ops::ControlFlow;

use crate::panics::discard;

/// The size of a block. At 16 KiB, several blocks stay in a processor's cache while the sender fills one and the actor
/// empties another.
const BLOCK_BYTES: usize = 16 << 10;

/// The minimum number of slots in a block, however large the items are.
const BLOCK_SLOTS_MIN: usize = 16;

/// A queue that is stored in blocks, so that it grows without moving its items, and frees memory as it is emptied.
///
/// When the queue is dropped, each remaining item is dropped separately. A panic in the `Drop` of one item then neither
/// skips the others, nor keeps an actor's exit from being reported. Two such panics at once would abort the process.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct Queue<T> {
    /// The last block, to which items are appended. It comes first in memory, because a push touches nothing else.
    tail: ManuallyDrop<VecDeque<T>>,
    /// The blocks before it. Hardly any queue has them, and each actor has two queues.
    earlier: ManuallyDrop<Option<Box<Earlier<T>>>>,
}

#[derive(Debug)]
struct Earlier<T> {
    /// The first block, from which items are taken.
    head: VecDeque<T>,
    /// The blocks between it and the last, none of which is empty.
    between: VecDeque<VecDeque<T>>,
    /// The number of items in those.
    between_len: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { tail: ManuallyDrop::new(VecDeque::new()), earlier: ManuallyDrop::new(None) }
    }
}

impl<T> Queue<T> {
    /// The number of slots in a block.
    const BLOCK_SLOTS: usize = {
        let slots = match size_of::<T>() {
            0 => usize::MAX,
            bytes => BLOCK_BYTES / bytes,
        };
        if slots < BLOCK_SLOTS_MIN { BLOCK_SLOTS_MIN } else { slots }
    };

    pub(crate) fn with_capacity(slots: usize) -> Self {
        let mut queue = Self::default();
        queue.tail.reserve_exact(slots);
        queue
    }

    #[inline]
    pub(crate) fn push_back(&mut self, item: T) {
        if self.tail.len() == self.tail.capacity() {
            self.grow();
        }
        self.tail.push_back(item);
    }

    pub(crate) fn push_front(&mut self, item: T) {
        match self.earlier.as_mut() {
            Some(earlier) => earlier.head.push_front(item),
            None => self.tail.push_front(item),
        }
    }

    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let block = match &mut *self.earlier {
            Some(earlier) if !earlier.head.is_empty() => &mut earlier.head,
            Some(earlier) => earlier.advance_head(&mut self.tail),
            None => &mut *self.tail,
        };
        block.pop_front()
    }

    #[inline]
    pub(crate) fn front(&self) -> Option<&T> {
        let Some(Earlier { head, between, .. }) = self.earlier.as_deref() else {
            return self.tail.front();
        };
        head.front().or_else(|| between.front().unwrap_or(&self.tail).front())
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.tail.is_empty()
            && self
                .earlier
                .as_ref()
                .is_none_or(|earlier| earlier.head.is_empty() && earlier.between_len == 0)
    }

    pub(crate) fn len(&self) -> usize {
        match &*self.earlier {
            Some(earlier) => earlier.head.len() + earlier.between_len + self.tail.len(),
            None => self.tail.len(),
        }
    }

    /// Passes the items from the index `start` on to `visit`, until that breaks.
    pub(crate) fn visit_from(
        &self,
        mut start: usize,
        visit: &mut dyn FnMut(&T) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if let Some(Earlier { head, between, between_len }) = self.earlier.as_deref() {
            let earlier_len = head.len() + between_len;
            if start >= earlier_len {
                start -= earlier_len;
            } else {
                for block in std::iter::once(head).chain(between) {
                    let skipped = start.min(block.len());
                    block.range(skipped..).try_for_each(&mut *visit)?;
                    start -= skipped;
                }
            }
        }

        self.tail.range(start.min(self.tail.len())..).try_for_each(visit)
    }

    /// Frees the memory of an empty queue if it has room for more than `slots` items.
    #[inline]
    pub(crate) fn shrink(&mut self, slots: usize) {
        if self.earlier.is_some() || self.tail.capacity() > slots {
            self.free();
        }
    }

    #[cold]
    fn free(&mut self) {
        *self = Self::default();
    }

    /// Makes room in the last block, or appends a new one.
    #[cold]
    #[inline(never)]
    fn grow(&mut self) {
        let slots = self.tail.capacity();
        if slots == 0 {
            // Nearly every actor comes here, and allocating is cheaper than growing.
            *self.tail = VecDeque::with_capacity(2);
            return;
        }
        if slots < Self::BLOCK_SLOTS {
            // Most queues stay short; a long one soon reaches a whole block.
            let wanted = (4 * slots).min(Self::BLOCK_SLOTS);
            return self.tail.reserve_exact(wanted - slots);
        }
        let Earlier { head, between, between_len } = &mut **self.earlier.get_or_insert_with(|| {
            Box::new(Earlier { head: VecDeque::new(), between: VecDeque::new(), between_len: 0 })
        });
        // The memory of an emptied block is still in the cache.
        let mut block = if head.is_empty() { std::mem::take(head) } else { VecDeque::new() };
        block.reserve_exact(Self::BLOCK_SLOTS);
        *between_len += self.tail.len();
        between.push_back(std::mem::replace(&mut *self.tail, block));
    }

    /// Also frees the blocks. They are `ManuallyDrop`, so that this code is not copied into the drop glue of each owner.
    #[inline(never)]
    fn discard_all(&mut self) {
        while let Some(item) = self.pop_front() {
            discard(item);
        }
        *self.tail = VecDeque::new();
        *self.earlier = None;
    }
}

impl<T> Earlier<T> {
    /// Makes the next block the first one, and returns it.
    #[cold]
    fn advance_head(&mut self, tail: &mut VecDeque<T>) -> &mut VecDeque<T> {
        match self.between.pop_front() {
            Some(block) => {
                self.between_len -= block.len();
                self.head = block;
            }
            None => std::mem::swap(&mut self.head, tail),
        }
        &mut self.head
    }
}

#[cfg(test)]
impl<T> Extend<T> for Queue<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        items.into_iter().for_each(|item| self.push_back(item));
    }
}

#[cfg(test)]
impl<T> FromIterator<T> for Queue<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut queue = Self::default();
        queue.extend(items);
        queue
    }
}

impl<T> Drop for Queue<T> {
    #[inline]
    fn drop(&mut self) {
        if self.tail.capacity() > 0 || self.earlier.is_some() {
            self.discard_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANY: usize = 5 * Queue::<usize>::BLOCK_SLOTS / 2;

    fn drain<T>(queue: &mut Queue<T>) -> Vec<T> {
        std::iter::from_fn(|| queue.pop_front()).collect()
    }

    #[test]
    fn order_is_kept_over_blocks_and_memory_is_used_again() {
        let mut queue = Queue::default();
        for _ in 0..3 {
            queue.extend(0..MANY);
            assert_eq!(queue.front(), Some(&0));
            assert_eq!(drain(&mut queue), (0..MANY).collect::<Vec<_>>());
            assert!(queue.is_empty());
        }
        assert!(queue.earlier.as_ref().unwrap().between.is_empty());
        queue.shrink(4);
        assert!(queue.tail.capacity() == 0 && queue.earlier.is_none());
    }

    #[test]
    fn what_is_pushed_while_it_is_worked_off_comes_last() {
        let mut queue = Queue::default();
        let mut taken = Vec::new();
        for at in 0..MANY {
            queue.extend([3 * at, 3 * at + 1, 3 * at + 2]);
            taken.extend([queue.pop_front().unwrap(), queue.pop_front().unwrap()]);
        }
        taken.extend(drain(&mut queue));
        assert_eq!(taken, (0..3 * MANY).collect::<Vec<_>>());
    }

    #[test]
    fn a_visit_begins_at_any_index_and_crosses_blocks() {
        let mut queue: Queue<usize> = (0..2 * MANY).collect();
        queue.pop_front();

        for start in [0, 1, Queue::<usize>::BLOCK_SLOTS, MANY, 2 * MANY - 2, 2 * MANY - 1, 3 * MANY]
        {
            let mut visited = Vec::new();
            let end = queue.visit_from(start, &mut |item| {
                visited.push(*item);
                ControlFlow::Continue(())
            });
            assert!(end.is_continue());
            assert_eq!(visited, (start + 1..2 * MANY).collect::<Vec<_>>());
        }
    }

    /// Panics when it is dropped, if the first field is set.
    struct Touchy(bool, std::rc::Rc<std::cell::Cell<usize>>);

    impl Drop for Touchy {
        fn drop(&mut self) {
            self.1.set(self.1.get() + 1);
            assert!(!self.0, "this value panics on purpose when dropped");
        }
    }

    #[test]
    fn what_panics_when_dropped_takes_none_along() {
        let dropped = std::rc::Rc::default();
        let mut queue = Queue::default();
        queue.extend((0..4).map(|at| Touchy(at % 2 == 0, std::rc::Rc::clone(&dropped))));
        drop(queue);
        assert_eq!(dropped.get(), 4);
    }
}
