//! Messages that wait, in their order, until their guard holds.

use crate::actor::Actor;
use crate::life::backlog::SessionLost;
use crate::message::mailbox::{Item, Mailbox, Overflow, REMOTE_BYTES_MAX};
use crate::message::queue::Queue;

/// The postponed messages of an actor.
///
/// There may be as many as the mailbox holds, with as many bytes from other nodes. A method that would add to
/// them is then full, as a mailbox is, but by itself. It is open again when half of the postponed messages
/// are gone, or all of its own. So the message that opens the guard still finds room. Messages that were let
/// in before are postponed all the same.
///
/// A guard looks only at the state, so all messages of one method wait or go together: finding the next
/// message calls each guard once, however many messages wait.
#[derive(Debug)]
pub(crate) struct Postponed<M> {
    /// The methods for which messages wait, in no order.
    by_method: Vec<(usize, Queue<PutOff<M>>)>,
    /// Messages ever put off: gives them their order.
    count: u64,
    len: u64,
    bytes: u64,
    /// Whether the mailbox was told that a method is full.
    is_told: bool,
    /// The latest marker that has come behind postponed messages, with the `count` of that time.
    marker: Option<(u64, SessionLost)>,
}

#[derive(Debug)]
struct PutOff<M> {
    number: u64,
    bytes: u64,
    message: Item<M>,
}

impl<M> Default for Postponed<M> {
    fn default() -> Self {
        Self { by_method: Vec::new(), count: 0, len: 0, bytes: 0, is_told: false, marker: None }
    }
}

/// The method that a message is for, if its guard does not hold.
#[inline]
pub(super) fn waits_for<A: Actor>(actor: &A, message: &A::Message) -> Option<usize> {
    A::guarded(message).filter(|method| !actor.admits(*method))
}

impl<M> Postponed<M> {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_method.is_empty()
    }

    /// Postpones a message. Gives the messages that are dropped for it, if the overflow policy drops
    /// messages.
    pub(super) fn put_off<A: Actor<Message = M>>(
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
        let bytes = mailbox.in_hand_bytes_each();
        self.count += 1;
        self.len += 1;
        self.bytes += bytes;
        let message = PutOff { number: self.count, bytes, message };
        match self.by_method.iter_mut().find(|(known, _)| *known == method) {
            Some((_, waiting)) => waiting.push_back(message),
            None => self.by_method.push((method, Queue::from_iter([message]))),
        }
        mailbox.note_postponed(self.len);
        if matches!(A::OVERFLOW, Overflow::Refuse | Overflow::Wait) && is_full(self) {
            self.is_told = true;
            mailbox.shut_method(method);
        }
        dropped
    }

    /// Keeps a marker for as long as any message that is postponed now still waits.
    pub(super) fn keep_marker(&mut self, marker: SessionLost) {
        self.marker = Some((self.count, marker));
        self.drop_passed_marker();
    }

    fn drop_passed_marker(&mut self) {
        let firsts = self.by_method.iter().filter_map(|(_, waiting)| waiting.front());
        self.marker.take_if(|(count, _)| firsts.map(|it| it.number).all(|number| number > *count));
    }

    /// The oldest message whose guard holds.
    pub(super) fn take_ready<A: Actor<Message = M>>(
        &mut self,
        actor: &A,
        mailbox: &Mailbox<M>,
    ) -> Option<Item<M>> {
        let (method, message) = self.take_first(&|method| actor.admits(method))?;
        self.drop_passed_marker();
        mailbox.note_postponed(self.len);
        if self.is_told && self.has_room(mailbox.capacity() / 2 + 1, REMOTE_BYTES_MAX as u64 / 2) {
            self.is_told = false;
            mailbox.open_methods();
        } else if self.is_told && self.by_method.iter().all(|(known, _)| *known != method) {
            // Messages of the other methods may wait for one of this method.
            mailbox.open_method(method);
        }
        Some(message)
    }

    /// The oldest message, whatever its guard says. A marker behind it is still kept when this returns.
    pub(super) fn take_oldest(&mut self) -> Option<Item<M>> {
        self.drop_passed_marker();
        self.take_first(&|_| true).map(|(_, message)| message)
    }

    fn take_first(&mut self, is_wanted: &dyn Fn(usize) -> bool) -> Option<(usize, Item<M>)> {
        let since = |waiting: &Queue<PutOff<M>>| waiting.front().map(|first| first.number);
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
        Some((method, first.message))
    }

    fn has_room(&self, capacity: u64, bytes: u64) -> bool {
        self.len < capacity && self.bytes < bytes
    }
}
