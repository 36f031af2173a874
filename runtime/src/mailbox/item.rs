//! The entries of a mailbox, the policies for a full one, and its fill level.

use std::any::Any;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::actor::events::Info;
use crate::actor::tasks::continuations::ReadyMarker;

use crate::diagnostics::trace::TraceContext;
use crate::drain::following::WorkToken;
use crate::mailbox::queue::Queue;

/// What happens to a message that arrives when the mailbox is full.
///
/// A cast never waits for room; use a [`WaitingCast`](crate::WaitingCast) for that. Dropped messages are counted in
/// [`Counts::overflows`](crate::Counts), and a dropped call fails with `Overloaded`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overflow {
    /// The message is refused: casts and calls fail with `Overloaded`.
    Refuse,
    /// A call from this node waits for room, and fails with `Overloaded` if there is none within its timeout. Casts,
    /// and calls from other nodes, fail with `Overloaded` immediately.
    ///
    /// Waiting calls are woken in order of arrival, but a new message that finds room may overtake them.
    Wait,
    /// The oldest queued message is dropped to make room. The actor may hold up to twice the capacity, because messages
    /// that it has already taken from the mailbox are not dropped. A message from another node is refused instead if
    /// it would take the total size of such messages above [`REMOTE_BYTES_MAX`](super::REMOTE_BYTES_MAX).
    DropOldest,
    /// The new message is dropped, and the cast returns `Ok`.
    DropNewest,
}

/// An entry of a mailbox.
#[derive(Debug)]
pub(crate) enum Item<M> {
    Message(M),
    /// A message with [`Baggage`]. It is boxed because few messages have any.
    Traced(Box<Traced<M>>),
    Info(Info),
}

#[derive(Debug)]
pub(crate) struct Traced<M> {
    pub(crate) baggage: Box<Baggage>,
    pub(crate) message: M,
}

/// What a message inherits from the code that sends it, and passes on to its handler.
#[derive(Debug, Clone, Default)]
pub(crate) struct Baggage {
    pub(crate) trace: Option<TraceContext>,
    pub(crate) token: Option<WorkToken>,
    /// Set only for an actor that can [end for good](crate::hosting::final_exit).
    pub(crate) is_broadcast: bool,
}

impl Baggage {
    #[cold]
    pub(super) fn of_broadcast(inherited: Option<Box<Self>>) -> Box<Self> {
        let mut baggage = inherited.unwrap_or_default();
        baggage.is_broadcast = true;
        baggage
    }
}

impl Overflow {
    /// Whether a full mailbox refuses a message, so that it never drops one.
    #[inline]
    pub(crate) const fn refuses(self) -> bool {
        match self {
            Self::Refuse | Self::Wait => true,
            Self::DropOldest | Self::DropNewest => false,
        }
    }

    /// Whether a refused call from this node waits for room.
    #[inline]
    pub(crate) const fn lets_calls_wait(self) -> bool {
        match self {
            Self::Wait => true,
            Self::Refuse | Self::DropOldest | Self::DropNewest => false,
        }
    }

    /// Whether a new message can push a queued one out.
    #[inline]
    pub(crate) const fn evicts(self) -> bool {
        match self {
            Self::DropOldest => true,
            Self::Refuse | Self::Wait | Self::DropNewest => false,
        }
    }
}

impl<M> Item<M> {
    pub(crate) fn new(message: M, baggage: Option<Box<Baggage>>) -> Self {
        match baggage {
            Some(baggage) => Self::Traced(Box::new(Traced { baggage, message })),
            None => Self::Message(message),
        }
    }

    /// Returns the message, or `None` for an event (`Info`).
    pub(crate) fn into_message(self) -> Option<M> {
        match self {
            Self::Message(message) => Some(message),
            Self::Traced(traced) => Some(traced.message),
            Self::Info(_) => None,
        }
    }

    pub(crate) fn is_marked_as_broadcast(&self) -> bool {
        matches!(self, Self::Traced(traced) if traced.baggage.is_broadcast)
    }

    pub(crate) fn message(&self) -> Option<&M> {
        match self {
            Self::Message(message) => Some(message),
            Self::Traced(traced) => Some(&traced.message),
            Self::Info(_) => None,
        }
    }

    pub(crate) fn message_mut(&mut self) -> Option<&mut M> {
        match self {
            Self::Message(message) => Some(message),
            Self::Traced(traced) => Some(&mut traced.message),
            Self::Info(_) => None,
        }
    }
}

/// Where a message comes from.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Origin {
    Local,
    /// Another node. The encoded size counts against [`REMOTE_BYTES_MAX`](super::REMOTE_BYTES_MAX).
    Remote {
        bytes: usize,
    },
    /// A group's broadcast, which is encoded even if its sender is local. Its size counts against the same limit.
    Broadcast {
        bytes: usize,
    },
}

impl Origin {
    /// The size that counts against the byte limit.
    #[inline]
    pub(super) const fn bytes(self) -> usize {
        match self {
            Self::Local => 0,
            Self::Remote { bytes } | Self::Broadcast { bytes } => bytes,
        }
    }
}

/// Why a message was refused. Each variant returns the message to the sender.
#[derive(Debug)]
pub(crate) enum Refused<M> {
    Full(M),
    Closed(M),
}

/// The message that the overflow policy dropped: an older one, or the new one.
pub(crate) type Dropped<M> = Option<M>;

/// A snapshot of how full a mailbox is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fill {
    pub(crate) len: u64,
    /// The memory that the messages take: their slots, plus the encoded size of those from other nodes.
    pub(crate) bytes: u64,
    pub(crate) handled: u64,
    /// The number of messages that wait for their method's guard to allow them.
    pub(crate) postponed: u64,
    /// Whether the actor has nothing to do.
    pub(crate) is_waiting: bool,
    pub(crate) dropped: u64,
    pub(crate) capacity: u64,
    /// The approximate age of the oldest unhandled message.
    pub(crate) oldest: Option<Duration>,
}

/// A queue of items of any message type.
pub(crate) trait AnyQueue: Any + Send {
    fn len(&self) -> usize;

    fn is_empty(&self) -> bool;

    fn push_info(&mut self, info: Info);
}

impl<M: Send + 'static> AnyQueue for Queue<Item<M>> {
    fn len(&self) -> usize {
        self.len()
    }

    fn is_empty(&self) -> bool {
        self.is_empty()
    }

    fn push_info(&mut self, info: Info) {
        self.push_back(Item::Info(info));
    }
}

impl<M> Queue<Item<M>> {
    /// Removes the first message. Events keep their positions.
    ///
    /// If the message was between two markers of closures, the earlier marker goes too, because the later one serves as well.
    /// Markers would otherwise pile up at the front, where each removal has to pass them.
    pub(super) fn take_first_message(&mut self) -> Option<M> {
        let mut events = Vec::new();
        let message = loop {
            match self.pop_front() {
                Some(Item::Info(info)) => events.push(info),
                Some(item) => break item.into_message(),
                None => break None,
            }
        };

        if matches!(self.front(), Some(Item::Info(next)) if next.is::<ReadyMarker>()) {
            events.pop_if(|info| info.is::<ReadyMarker>());
        }

        while let Some(info) = events.pop() {
            self.push_front(Item::Info(info));
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sequence: under `DropOldest`, each message was followed by a marker, and each removal had to pass all earlier markers.
    #[test]
    fn removing_the_oldest_messages_leaves_one_marker_between_two_other_events() {
        let mut queue = Queue::<Item<u32>>::default();
        queue.push_info(Info::new("first"));
        for number in 0..100 {
            queue.push_back(Item::Message(number));
            queue.push_info(Info::new(ReadyMarker::default()));
        }
        queue.push_info(Info::new("last"));

        for number in 0..100 {
            assert_eq!(queue.take_first_message(), Some(number));
        }

        let is_marker = |item| matches!(item, Item::Info(info) if info.is::<ReadyMarker>());
        let left: Vec<_> = std::iter::from_fn(|| queue.pop_front()).map(is_marker).collect();
        assert_eq!(left, [false, true, false]);
    }
}
