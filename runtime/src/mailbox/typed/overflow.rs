//! The overflow policy, which decides what happens to a message for which the mailbox has no room.
//!
//! There is no room if the mailbox is at its capacity, or if the message's method is full. A message from another node must
//! also fit within the byte limit, `REMOTE_BYTES_MAX`.
//!
//! Nothing here waits. Under `Overflow::Wait` the message is refused, and a sender that can wait does so in `waiting_senders`.

use super::{LockedQueue, Mailbox, State};
use crate::drain::work_tracking::Incoming;
use crate::mailbox::{AnyMailbox, Baggage, Dropped, Item, Origin, Overflow, Refused};

/// What happens to a new message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admission {
    /// There is room for it.
    Append,
    /// It is appended, and the oldest queued message, if any, is dropped.
    ReplaceOldest,
    /// It is dropped, without an error.
    Discard,
    /// It is returned to the sender.
    Refuse,
}

impl<M: Send + 'static> Mailbox<M> {
    /// Appends a message. Returns the message that the overflow policy has dropped, if any, or fails with the refused
    /// message.
    pub(crate) fn push_with_policy(
        &self,
        message: M,
        mut baggage: Option<Box<Baggage>>,
        origin: Origin,
    ) -> Result<Dropped<M>, Refused<M>> {
        let mut locked = match self.shared.locked.try_lock() {
            Some(locked) => locked,
            None => self.lock_contended(),
        };
        let state = &mut locked.state;
        if state.stopping.refuses_messages() {
            return Err(Refused::Closed(message));
        }

        if matches!(origin, Origin::Broadcast { .. }) && state.stopping.marks_broadcasts() {
            baggage = Some(Baggage::of_broadcast(baggage));
        }
        if origin.bytes() > 0 || !state.has_known_room() {
            let admission = self.admit(state, (self.guarded_method_of)(&message), origin);
            if admission != Admission::Append {
                return self.push_when_full(locked, message, baggage, admission);
            }
        }

        self.append(locked, Item::new(message, baggage));
        Ok(None)
    }

    /// Carries out what `admit` has decided for a message that has no room.
    ///
    /// This is a separate function, because copying a result that may hold a message would slow down every other push.
    #[cold]
    #[inline(never)]
    fn push_when_full(
        &self,
        mut locked: LockedQueue<'_, M>,
        message: M,
        baggage: Option<Box<Baggage>>,
        admission: Admission,
    ) -> Result<Dropped<M>, Refused<M>> {
        match admission {
            Admission::Append => unreachable!("the mailbox is full"),
            Admission::Refuse => Err(Refused::Full(message)),
            Admission::Discard => Ok(Some(message)),
            Admission::ReplaceOldest => {
                let dropped = locked.queue.take_first_message();
                self.append(locked, Item::new(message, baggage));
                Ok(dropped)
            }
        }
    }
}

impl AnyMailbox {
    /// Decides what happens to a message for which there may be no room, and updates the counts accordingly.
    #[cold]
    fn admit(&self, state: &mut State, method: Option<usize>, origin: Origin) -> Admission {
        // A drain watches mailboxes to learn of new work.
        state.tell_watches(match origin {
            Origin::Local => Incoming::Local,
            Origin::Remote { .. } => Incoming::Remote,
            Origin::Broadcast { .. } => Incoming::Broadcast,
        });

        let bytes = origin.bytes() as u64;
        let has_room_for_bytes = state.has_room_for_bytes(bytes, self.handled());
        if has_room_for_bytes && self.has_room_for(method, state) {
            state.add_queue_bytes(bytes);
            return Admission::Append;
        }

        match self.overflow {
            Overflow::DropOldest if has_room_for_bytes => {
                if state.queued() > 0 {
                    state.note_evicted();
                }
                state.add_queue_bytes(bytes);
                Admission::ReplaceOldest
            }
            Overflow::DropNewest => {
                state.pressure.dropped += 1;
                Admission::Discard
            }
            // `DropOldest` refuses a message that exceeds the byte limit. It drops at most one queued message for each new
            // one, which may free too few bytes, so accepting the message would break that limit.
            Overflow::Refuse | Overflow::Wait | Overflow::DropOldest => Admission::Refuse,
        }
    }
}
