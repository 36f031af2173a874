//! One reader of a ring: a cursor, and a waker while it waits.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::task::coop::poll_proceed;

use super::{Channel, Hub, RingKey, Value, Waiter};
use crate::proto::ring::{Cursor, Item, Spent};

/// How many items are read for one unit of tokio's cooperative budget. A task has 128 units, so a reader can empty a full ring
/// before it must yield. Otherwise the server would add more in each time slice than the reader takes.
const ITEMS_PER_BUDGET_UNIT: u64 = 16;

/// A reader. Its owner must pass it to [`Hub::leave`].
#[derive(Debug)]
pub(crate) struct Reader {
    channel: Arc<Mutex<Channel>>,
    id: u64,
    cursor: Cursor,
    /// Whether its last poll has left a waker in the channel.
    has_waited: bool,
}

impl Reader {
    /// The number of items that the reader has passed.
    pub(crate) const fn index(&self) -> u64 {
        self.cursor.index
    }

    /// The number of items that were pushed so far.
    pub(crate) fn end(&self) -> u64 {
        self.channel.lock().ring.end().index
    }

    /// The number of discarded events that the reader has not been told of.
    pub(crate) fn missed(&self) -> u64 {
        self.channel.lock().ring.missed(self.cursor)
    }

    const fn waiter(&self) -> Waiter {
        Waiter { index: self.cursor.index, reader: self.id }
    }
}

/// A service calls `join` and `leave` with its machine locked, so that the machine and the rings agree on which topics have
/// readers.
impl Hub {
    pub(crate) fn join(&self, key: RingKey) -> Reader {
        let mut rings = self.rings.lock();
        let is_closed = rings.is_closed;
        let shared = rings.by_key.entry(key).or_default();
        let mut channel = shared.lock();
        channel.is_closed = is_closed;
        channel.last_reader += 1;
        let cursor = channel.ring.join();
        Reader { channel: Arc::clone(shared), id: channel.last_reader, cursor, has_waited: false }
    }

    /// Removes a reader. Returns whether it was the last one of its ring.
    pub(crate) fn leave(&self, key: &RingKey, reader: &Reader) -> bool {
        let mut rings = self.rings.lock();
        let mut channel = reader.channel.lock();
        let mut spent = Spent::new();
        self.change(&mut channel, |ring| ring.leave(reader.cursor, &mut spent));
        self.defer_drop(spent);
        channel.ring.readers() == 0 && rings.by_key.remove(key).is_some()
    }

    /// Forgets a reader's waker. The caller must hold no lock, because dropping a waker can drop a task.
    pub(crate) fn stop_waiting(reader: &Reader) {
        let waker = reader.channel.lock().waiting.remove(&reader.waiter());
        drop(waker);
    }

    /// Moves a reader past all items.
    pub(crate) fn skip_all(&self, reader: &mut Reader) {
        let mut spent = Spent::new();
        reader.cursor = self.change(&mut reader.channel.lock(), |ring| {
            ring.leave(reader.cursor, &mut spent);
            ring.join()
        });
        self.defer_drop(spent);
    }

    /// Returns the reader's next item, or `None` after the node's shutdown.
    pub(crate) fn poll(
        &self,
        reader: &mut Reader,
        context: &mut Context<'_>,
    ) -> Poll<Option<Item<Value>>> {
        let budget = ready!(poll_proceed(context));
        // Declared before the guard, so that they are dropped after it.
        let (mut spent, _earlier_waker);
        let waiter = reader.waiter();
        let mut channel = reader.channel.lock();
        spent = Spent::new();
        if std::mem::take(&mut reader.has_waited) {
            _earlier_waker = channel.waiting.remove(&waiter);
        }
        let item = self.change(&mut channel, |ring| ring.read(&mut reader.cursor, &mut spent));
        if item.is_none() && !channel.is_closed {
            channel.waiting.insert(waiter, context.waker().clone());
            reader.has_waited = true;
            return Poll::Pending;
        }
        if item.is_none() || reader.cursor.index.is_multiple_of(ITEMS_PER_BUDGET_UNIT) {
            budget.made_progress();
        }
        Poll::Ready(item)
    }
}
