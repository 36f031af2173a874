//! The entries of a mailbox, the policies for a full one, and its fill level.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::actor::info::Info;

use crate::message::trace::TraceContext;

/// What happens to a message that meets a full mailbox. A cast never waits;
/// [`Pid::cast_wait`](crate::Pid::cast_wait) does. Dropped messages are counted
/// ([`Counts::overflows`](crate::Counts)), and a dropped call answers `Overloaded`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overflow {
    /// The message is refused: a cast and a call answer `Overloaded`.
    Refuse,
    /// A cast answers `Overloaded`. A call from this node waits for room, and answers `Overloaded` if there
    /// is none within its timeout. Waiting calls are woken in the order in which they came; a message that
    /// finds room when it is sent may come before them. A call from another node answers `Overloaded`.
    Wait,
    /// The oldest message that waits is dropped to make room. Up to twice the capacity is held, since
    /// messages that the actor has taken are not dropped. Above
    /// [`REMOTE_BYTES_MAX`](super::REMOTE_BYTES_MAX), the new message is refused instead.
    DropOldest,
    /// The new message is dropped, and the cast is `Ok`.
    DropNewest,
}

/// An entry of a mailbox.
#[derive(Debug)]
pub(crate) enum Item<M> {
    Message(M),
    /// A message with a trace. Boxed, since hardly any message has one.
    Traced(Box<(TraceContext, M)>),
    Info(Info),
}

impl<M> Item<M> {
    pub(crate) fn new(message: M, trace: Option<TraceContext>) -> Self {
        match trace {
            Some(trace) => Self::Traced(Box::new((trace, message))),
            None => Self::Message(message),
        }
    }

    /// The message; `None` for an info.
    pub(crate) fn into_message(self) -> Option<M> {
        match self {
            Self::Message(message) => Some(message),
            Self::Traced(traced) => Some(traced.1),
            Self::Info(_) => None,
        }
    }

    pub(crate) fn message(&self) -> Option<&M> {
        match self {
            Self::Message(message) => Some(message),
            Self::Traced(traced) => Some(&traced.1),
            Self::Info(_) => None,
        }
    }

    pub(crate) fn is_message(&self) -> bool {
        !matches!(self, Self::Info(_))
    }
}

/// Why a message was refused, with the message.
#[derive(Debug)]
pub(crate) enum Refused<M> {
    Full(M),
    Closed(M),
}

/// The message that the overflow policy dropped: an older one, or the new one.
pub(crate) type Dropped<M> = Option<M>;

/// A mailbox at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fill {
    pub(crate) len: u64,
    /// What its messages take: their slots, and the encoded size of those from other nodes.
    pub(crate) bytes: u64,
    pub(crate) handled: u64,
    pub(crate) postponed: u64,
    /// Whether the actor has nothing to do.
    pub(crate) is_waiting: bool,
    pub(crate) dropped: u64,
    pub(crate) capacity: u64,
    pub(crate) oldest: Option<Duration>,
}
