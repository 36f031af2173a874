//! The ways in which a message can be lost.
//!
//! The sender of a cast is told only of `SendQueueFull`, and of `MailboxFull` on its own node.
//!
//! An exiting actor's discarded messages are those accepted minus those begun, so a new way to exit cannot forget them.
//! A cast to an exited actor is attributed by its method's key, so the library's own casts never count as the program's
//! losses.

use std::fmt;

use super::Problem;
use crate::diagnostics::journal::Topic;

/// Why a message was not handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The mailbox was full, so the message was refused.
    MailboxFull,
    /// The send queue to the actor's node was full, or that node had applied backpressure, so the cast was refused.
    SendQueueFull,
    /// The mailbox was full, and its overflow policy dropped a message.
    Dropped,
    /// The actor exited before it had begun to handle the message.
    Discarded,
    /// A cast from another node, or a broadcast, could not be decoded.
    BadMessage,
    /// A cast from another node was for an actor that had exited.
    NoActor,
    /// A cast from another node was for an actor that had stopped accepting messages.
    Exiting,
    /// A cast was buffered for a session that could not be established.
    NoConnection,
    /// A session ended before the peer had acknowledged a cast. Unlike the other kinds, the cast may have been handled.
    ///
    /// The count is an upper bound: casts are acknowledged with each heartbeat, so it may include those of the last second
    /// or two. A shutdown waits for the acknowledgements, and a disconnect gives them a second. A broadcast counts once
    /// for each node.
    Unconfirmed,
    /// A cast to a key or a cluster name could not be delivered.
    DeadLetter,
    /// A call was skipped, because its caller had stopped waiting.
    GivenUp,
}

impl Loss {
    const fn kind(self) -> &'static str {
        match self {
            Self::MailboxFull => "MailboxFull",
            Self::SendQueueFull => "SendQueueFull",
            Self::Dropped => "Dropped",
            Self::Discarded => "Discarded",
            Self::BadMessage => "BadMessage",
            Self::NoActor => "NoActor",
            Self::Exiting => "Exiting",
            Self::NoConnection => "NoConnection",
            Self::Unconfirmed => "Unconfirmed",
            Self::DeadLetter => "DeadLetter",
            Self::GivenUp => "GivenUp",
        }
    }

    const fn description(self) -> &'static str {
        match self {
            Self::MailboxFull => "the messages found a full mailbox, and were refused",
            Self::SendQueueFull => {
                "the casts were refused, because the send queue or the remote mailbox was full"
            }
            Self::Dropped => {
                "the messages found a full mailbox, and the overflow policy dropped them"
            }
            Self::Discarded => "the messages were still in the mailbox when the actor exited",
            Self::BadMessage => "the casts could not be decoded as messages of this actor",
            Self::NoActor => "the casts came from another node, and their actor had exited",
            Self::Exiting => {
                "the casts came from another node, and their actor had stopped accepting messages"
            }
            Self::NoConnection => {
                "the casts were waiting for a connection that could not be established"
            }
            Self::Unconfirmed => {
                "the session ended before this peer had acknowledged the casts, so some of them may have arrived"
            }
            Self::DeadLetter => "the casts to a key or cluster name became dead letters",
            Self::GivenUp => "the calls were skipped, because their callers had stopped waiting",
        }
    }

    /// Describes the loss of one message. `about` is the receiver's type, if that is known.
    pub(crate) fn problem<'a>(self, about: &'a str, why: &'a dyn fmt::Display) -> Problem<'a> {
        let problem = Problem::new(Topic::Losses, self.kind(), about, why);
        Problem { loss: Some(self), ..problem.described(self.description()) }
    }
}
