//! Messages from another node that are decoded, and are about to enter a mailbox together.

use super::Item;
use crate::mailbox::queue::Queue;
use crate::panics::discard;

/// Each call arrives alone, so the first message needs no allocation. As in a [`Queue`], a panic in the `Drop` of a message
/// is caught.
pub(crate) struct Arrived<M> {
    first: Option<Item<M>>,
    rest: Queue<Item<M>>,
}

impl<M> Arrived<M> {
    #[inline]
    pub(crate) fn with_capacity(len: usize) -> Self {
        let rest = if len > 1 { Queue::with_capacity(len - 1) } else { Queue::default() };
        Self { first: None, rest }
    }

    /// Must not be called after [`Arrived::pop`].
    #[inline]
    pub(crate) fn push(&mut self, message: Item<M>) {
        match self.first {
            None => self.first = Some(message),
            Some(_) => self.rest.push_back(message),
        }
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Item<M>> {
        if self.first.is_some() { self.first.take() } else { self.rest.pop_front() }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }
}

impl<M> Drop for Arrived<M> {
    #[inline]
    fn drop(&mut self) {
        if let Some(first) = self.first.take() {
            discard(first);
        }
    }
}
