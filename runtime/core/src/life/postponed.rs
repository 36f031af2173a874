//! Postponed messages, which wait in order of arrival until their guard holds.

use crate::actor::Actor;
use crate::life::backlog::SessionLost;
use crate::message::mailbox::{Item, Mailbox, Overflow, REMOTE_BYTES_MAX};
use crate::message::queue::Queue;

/// The postponed messages of an actor.
///
/// The limits on their number, and on their bytes from other nodes, are those of the mailbox. A method whose message
/// reaches a limit is marked as full, and then behaves like a full mailbox without affecting other methods. The message
/// that would satisfy the guard therefore still finds room. The method reopens when half of the postponed messages are
/// gone, or all of its own. Messages that the mailbox has already accepted are postponed even above the limits.
///
/// A guard depends only on the actor's state, so all messages of one method are either blocked or ready. Finding the
/// next message therefore calls each guard once, however many messages wait.
#[derive(Debug)]
pub(crate) struct Postponed<M> {
    /// The waiting messages of each method that has any. The methods are in no particular order.
    by_method: Vec<(usize, Queue<Entry<M>>)>,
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
struct Entry<M> {
    number: u64,
    bytes: u64,
    message: Item<M>,
}

impl<M> Default for Postponed<M> {
    fn default() -> Self {
        Self {
            by_method: Vec::new(),
            count: 0,
            len: 0,
            bytes: 0,
            has_shut_methods: false,
            marker: None,
            last_inherited: 0,
            resumed_inherited_at: None,
        }
    }
}

/// Returns the message's method if that method has a guard which does not hold.
#[inline]
pub(super) fn waits_for<A: Actor>(actor: &A, message: &A::Message) -> Option<usize> {
    A::guarded(message).filter(|method| !actor.admits(*method))
}

impl<M> Postponed<M> {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Records that all messages that were postponed so far were inherited.
    pub(super) fn note_inherited(&mut self) {
        self.last_inherited = self.count;
    }

    /// Whether the actor's latest message is an inherited one that had been postponed. `handled` is the mailbox's count.
    pub(super) fn is_running_inherited(&self, handled: u64) -> bool {
        self.resumed_inherited_at == Some(handled)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_method.is_empty()
    }

    /// Postpones a message. Returns the messages that the overflow policy drops as a result, if any.
    pub(super) fn postpone<A: Actor<Message = M>>(
        &mut self,
        mailbox: &Mailbox<M>,
        method: usize,
        message: Item<M>,
    ) -> Vec<Item<M>> {
        let is_full = |this: &Self| !this.has_room(mailbox.capacity(), REMOTE_BYTES_MAX as u64);
        let mut dropped = Vec::new();
        if A::OVERFLOW == Overflow::DropNewest && is_full(self) {
            return vec![message];
        }
        while A::OVERFLOW == Overflow::DropOldest
            && is_full(self)
            && let Some(oldest) = self.take_oldest()
        {
            dropped.push(oldest);
        }
        let bytes = mailbox.batch_bytes_each();
        self.count += 1;
        self.len += 1;
        self.bytes += bytes;
        let message = Entry { number: self.count, bytes, message };
        match self.by_method.iter_mut().find(|(known, _)| *known == method) {
            Some((_, waiting)) => waiting.push_back(message),
            None => self.by_method.push((method, Queue::from_iter([message]))),
        }
        mailbox.note_postponed(self.len);
        if matches!(A::OVERFLOW, Overflow::Refuse | Overflow::Wait) && is_full(self) {
            self.has_shut_methods = true;
            mailbox.shut_method(method);
        }
        dropped
    }

    /// Keeps a marker until all currently postponed messages have been taken.
    pub(super) fn keep_marker(&mut self, marker: SessionLost) {
        self.marker = Some((self.count, marker));
        self.drop_passed_marker();
    }

    fn drop_passed_marker(&mut self) {
        let firsts = self.by_method.iter().filter_map(|(_, waiting)| waiting.front());
        self.marker.take_if(|(count, _)| firsts.map(|it| it.number).all(|number| number > *count));
    }

    /// Takes the oldest message whose guard holds.
    pub(super) fn take_ready<A: Actor<Message = M>>(
        &mut self,
        actor: &A,
        mailbox: &Mailbox<M>,
    ) -> Option<Item<M>> {
        let (method, Entry { number, message, .. }) =
            self.take_first(&|method| actor.admits(method))?;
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
    pub(super) fn take_oldest(&mut self) -> Option<Item<M>> {
        self.drop_passed_marker();
        self.take_first(&|_| true).map(|(_, entry)| entry.message)
    }

    fn take_first(&mut self, is_wanted: &dyn Fn(usize) -> bool) -> Option<(usize, Entry<M>)> {
        let since = |waiting: &Queue<Entry<M>>| waiting.front().map(|first| first.number);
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
