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
    by_method: Vec<(usize, Queue<Entry>)>,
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
        let (mailbox, overflow) = (cell.mailbox(), cell.actor_type().overflow);
        let drop_message = |mut item: AnyItem| {
            mailbox.note_dropped();
            item.message_mut().into_iter().for_each(|message| cell.drop_message(&mut **message));
        };
        let is_full = |this: &Self| !this.has_room(mailbox.capacity(), REMOTE_BYTES_MAX as u64);
        if overflow == Overflow::DropNewest && is_full(self) {
            return drop_message(message);
        }
        while overflow == Overflow::DropOldest
            && is_full(self)
            && let Some(oldest) = self.take_oldest()
        {
            drop_message(oldest);
        }
        let bytes = mailbox.batch_bytes_each();
        self.count += 1;
        self.len += 1;
        self.bytes += bytes;
        let message = Entry { number: self.count, bytes, message };
        match self.by_method.iter_mut().find(|(known, _)| *known == method) {
            Some((_, waiting)) => waiting.push_back(message),
            None => {
                let mut waiting = Queue::default();
                waiting.push_back(message);
                self.by_method.push((method, waiting));
            }
        }
        mailbox.note_postponed(self.len);
        if matches!(overflow, Overflow::Refuse | Overflow::Wait) && is_full(self) {
            self.has_shut_methods = true;
            mailbox.shut_method(method);
        }
    }

    /// Keeps a marker until all currently postponed messages have been taken.
    pub(crate) fn keep_marker(&mut self, marker: SessionLost) {
        self.marker = Some((self.count, marker));
        self.drop_passed_marker();
    }

    fn drop_passed_marker(&mut self) {
        let firsts = self.by_method.iter().filter_map(|(_, waiting)| waiting.front());
        self.marker.take_if(|(count, _)| firsts.map(|it| it.number).all(|number| number > *count));
    }

    /// Takes the oldest message whose guard holds.
    pub(crate) fn take_ready(
        &mut self,
        admits: &dyn Fn(usize) -> bool,
        mailbox: &AnyMailbox,
    ) -> Option<AnyItem> {
        let (method, Entry { number, message, .. }) = self.take_first(admits)?;
        self.resumed_inherited_at = (number <= self.last_inherited).then(|| mailbox.handled());
        self.drop_passed_marker();
        mailbox.note_postponed(self.len);
        if self.has_shut_methods
            && self.has_room(mailbox.capacity() / 2 + 1, REMOTE_BYTES_MAX as u64 / 2)
        {
            self.has_shut_methods = false;
            mailbox.open_methods();
        } else if self.has_shut_methods && self.by_method.iter().all(|(known, _)| *known != method)
        {
            // The guards of the other methods may be waiting for a message to this method.
            mailbox.open_method(method);
        }
        Some(message)
    }

    /// Takes the oldest message, regardless of its guard. A marker behind that message is still kept when this returns.
    pub(super) fn take_oldest(&mut self) -> Option<AnyItem> {
        self.drop_passed_marker();
        self.take_first(&|_| true).map(|(_, entry)| entry.message)
    }

    fn take_first(&mut self, is_wanted: &dyn Fn(usize) -> bool) -> Option<(usize, Entry)> {
        let since = |waiting: &Queue<Entry>| waiting.front().map(|first| first.number);
        let wanted =
            self.by_method.iter_mut().enumerate().filter(|(_, (method, _))| is_wanted(*method));
        let (at, &mut (method, ref mut waiting)) =
            wanted.min_by_key(|(_, (_, waiting))| since(waiting))?;
        let first = waiting.pop_front()?;
        if waiting.is_empty() {
            self.by_method.swap_remove(at);
        }
        self.len -= 1;
        self.bytes -= first.bytes;
        Some((method, first))
    }

    fn has_room(&self, capacity: u64, bytes: u64) -> bool {
        self.len < capacity && self.bytes < bytes
    }
}
