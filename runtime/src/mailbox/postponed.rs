//! Postponed messages, which wait in order of arrival until their guard holds.

use crate::actor::Actor;
use crate::actor::cell::ActorRecord;
use crate::hosting::backlog::SessionLost;
use crate::mailbox::queue::Queue;
use crate::mailbox::{AnyMailbox, Overflow, REMOTE_BYTES_MAX};
use crate::message::erased::AnyItem;

/// The postponed messages of an actor.
///
/// The limits on their number, and on their bytes from other nodes, are those of the mailbox. A method whose message
/// reaches a limit is marked as full, and then behaves like a full mailbox without affecting other methods. The message
/// that would satisfy the guard therefore still finds room. The method reopens when half of the postponed messages are
/// gone, or all of its own. Messages that the mailbox has already accepted are postponed even above the limits.
///
/// A guard depends only on the actor's state, so all messages of one method are either blocked or ready. Finding the
/// next message therefore calls each guard once, however many messages wait.
#[derive(Debug, Default)]
pub(crate) struct Postponed {
    /// The waiting messages of each method that has any. The methods are in no particular order.
    by_method: Vec<MethodQueue>,
    /// The number of messages that were ever postponed, which serves as their sequence number.
    count: u64,
    len: u64,
    bytes: u64,
    /// Whether the mailbox was told that a method is full.
    has_shut_methods: bool,
    /// The latest marker that arrived behind postponed messages, with the value of `count` at that time.
    marker: Option<(u64, SessionLost)>,
    /// The messages up to this sequence number were inherited from an earlier instance.
    last_inherited: u64,
    /// If the last message that became ready was inherited: the mailbox's count of handled messages at that time.
    resumed_inherited_at: Option<u64>,
}

#[derive(Debug)]
struct MethodQueue {
    method: usize,
    entries: Queue<Entry>,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    bytes: u64,
    message: AnyItem,
}

/// Returns the message's method if that method has a guard which does not hold.
#[inline]
pub(crate) fn waits_for<A: Actor>(actor: &A, message: &A::Message) -> Option<usize> {
    A::guarded(message).filter(|method| !actor.admits(*method))
}

impl Postponed {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Records that all messages that were postponed so far were inherited.
    pub(crate) fn note_inherited(&mut self) {
        self.last_inherited = self.count;
    }

    /// Whether the actor's latest message is an inherited one that had been postponed. `handled` is the mailbox's count.
    pub(super) fn is_running_inherited(&self, handled: u64) -> bool {
        self.resumed_inherited_at == Some(handled)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.by_method.is_empty()
    }

    /// Postpones a message, and applies the overflow policy.
    pub(crate) fn postpone(&mut self, cell: &dyn ActorRecord, method: usize, message: AnyItem) {
        let mailbox = cell.mailbox();
        let overflow = cell.actor_type().overflow;
        match overflow {
            Overflow::DropNewest if self.is_full(mailbox) => return drop_item(cell, message),
            Overflow::DropOldest => {
                while self.is_full(mailbox)
                    && let Some(oldest) = self.take_oldest()
                {
                    drop_item(cell, oldest);
                }
            }
            Overflow::Refuse | Overflow::Wait | Overflow::DropNewest => {}
        }

        self.push(method, message, mailbox.batch_bytes_each());
        mailbox.note_postponed(self.len);

        if overflow.refuses() && self.is_full(mailbox) {
            self.has_shut_methods = true;
            mailbox.shut_method(method);
        }
    }

    fn push(&mut self, method: usize, message: AnyItem, bytes: u64) {
        self.count += 1;
        self.len += 1;
        self.bytes += bytes;

        let entry = Entry { number: self.count, bytes, message };
        match self.by_method.iter_mut().find(|queue| queue.method == method) {
            Some(queue) => queue.entries.push_back(entry),
            None => {
                let mut entries = Queue::default();
                entries.push_back(entry);
                self.by_method.push(MethodQueue { method, entries });
            }
        }
    }

    /// Keeps a marker until all currently postponed messages have been taken.
    pub(crate) fn keep_marker(&mut self, marker: SessionLost) {
        self.marker = Some((self.count, marker));
        self.drop_passed_marker();
    }

    fn drop_passed_marker(&mut self) {
        let Some((marked_at, _)) = self.marker else { return };
        let oldest = self.by_method.iter().filter_map(MethodQueue::first_number).min();
        if oldest.is_none_or(|number| number > marked_at) {
            self.marker = None;
        }
    }

    /// Takes the oldest message whose guard holds.
    pub(crate) fn take_ready(
        &mut self,
        admits: &dyn Fn(usize) -> bool,
        mailbox: &AnyMailbox,
    ) -> Option<AnyItem> {
        let (method, Entry { number, message, .. }) = self.take_first(admits)?;
        let is_inherited = number <= self.last_inherited;
        self.resumed_inherited_at = if is_inherited { Some(mailbox.handled()) } else { None };
        self.drop_passed_marker();
        mailbox.note_postponed(self.len);

        if self.has_shut_methods {
            self.reopen(method, mailbox);
        }
        Some(message)
    }

    /// Lets full methods accept messages again, if taking a message of `method` has made enough room.
    fn reopen(&mut self, method: usize, mailbox: &AnyMailbox) {
        if self.has_room(mailbox.capacity() / 2 + 1, REMOTE_BYTES_MAX as u64 / 2) {
            self.has_shut_methods = false;
            mailbox.open_methods();
        } else if self.by_method.iter().all(|queue| queue.method != method) {
            // The guards of the other methods may be waiting for a message to this method.
            mailbox.open_method(method);
        }
    }

    /// Takes the oldest message, regardless of its guard. A marker behind that message is still kept when this returns.
    pub(super) fn take_oldest(&mut self) -> Option<AnyItem> {
        self.drop_passed_marker();
        self.take_first(&|_| true).map(|(_, entry)| entry.message)
    }

    fn take_first(&mut self, is_wanted: &dyn Fn(usize) -> bool) -> Option<(usize, Entry)> {
        let wanted =
            self.by_method.iter_mut().enumerate().filter(|(_, queue)| is_wanted(queue.method));
        let (index, queue) = wanted.min_by_key(|(_, queue)| queue.first_number())?;

        let method = queue.method;
        let first = queue.entries.pop_front()?;
        if queue.entries.is_empty() {
            self.by_method.swap_remove(index);
        }

        self.len -= 1;
        self.bytes -= first.bytes;
        Some((method, first))
    }

    fn is_full(&self, mailbox: &AnyMailbox) -> bool {
        !self.has_room(mailbox.capacity(), REMOTE_BYTES_MAX as u64)
    }

    fn has_room(&self, capacity: u64, bytes: u64) -> bool {
        self.len < capacity && self.bytes < bytes
    }
}

impl MethodQueue {
    fn first_number(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.number)
    }
}

/// Counts a message that the overflow policy drops, and answers it if it is a call.
fn drop_item(cell: &dyn ActorRecord, mut item: AnyItem) {
    cell.mailbox().note_dropped();
    if let Some(message) = item.message_mut() {
        cell.drop_message(&mut **message);
    }
}
