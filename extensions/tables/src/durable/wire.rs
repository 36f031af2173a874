//! What the hidden method of a durable actor is asked, and what it answers. Both travel as bytes, so that the method keeps its key
//! when a variant is appended.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_runtime::NodeInstance;

use super::stored::Channel;
use crate::replica::log_position::LogPosition;

/// Identifies a [`Line`](super::ledger::Line). It is random, so no counter has to outlive a record.
pub(super) type LineId = u64;

/// A message for a handler. It is stored too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) method: String,
    /// With their names.
    pub(super) arguments: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Apply these messages, which are numbered from `first`.
    Deliver { line: LineId, stamp: u64, first: u64, messages: Vec<Message> },
    /// Forget this line, whose sender has stored that it is empty.
    Release { line: LineId, stamp: u64 },
    /// Apply this message, unless the request ID is known.
    Call { request_id: String, message: Message },
    /// Commit, and answer `Done` unless this is the instance's own marker.
    Wake { marker: u64 },
    /// No node sends this. It keeps the numbers of the later variants.
    Reserved,
    /// Keep this ticket until a handler changes its reminder.
    Watch(Ticket),
    /// Apply this call, if the ticket is still kept.
    Remind { due: Due, call: ReminderCall },
    /// These channels may have messages. A replica that has reached `position` contains them.
    Read { channels: Vec<Channel>, position: Option<LogPosition> },
    /// Handle what was read. Only the instance itself sends this.
    Resume,
    /// Answer `Missing` if the receiver's store has no message with this key.
    Find { key: Vec<u8> },
    /// Like `Deliver`, but only on the node that has answered `Missing`.
    Relay { host: NodeInstance, line: LineId, stamp: u64, number: u64, message: Message },
    /// Delete the message with this key, and answer `Done`. Otherwise answer `Applied` or `Missing`.
    Discard { key: Vec<u8> },
    /// Like `Relay`, but only store the mark, and answer `Done`. Answer `Applied` if the mark exists.
    Skip { host: NodeInstance, line: LineId, stamp: u64, number: u64 },
    /// Like `Read`, but the first messages of these channels were retried or discarded, so their pauses are over.
    ReadRepaired { channels: Vec<Channel>, position: Option<LogPosition> },
}

/// The reminder for which a call is made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Due {
    pub(super) ticket: u64,
    pub(super) proof: Proof,
}

/// What the commit of a reminder's handler includes, so that the handler does not run again. Its variant is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Proof {
    End(Occurrence),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ReminderCall {
    /// Only the proof is committed.
    None,
    Plain(Message),
    Idempotent {
        request_id: String,
        message: Message,
    },
    /// The message is [on the actor's node](super::local_calls).
    Local,
}

/// Shows that an instance has not changed a [reminder](super::reminders) since a worker has read its job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ticket {
    /// It is random.
    pub(super) id: u64,
    pub(super) reminder: ReminderId,
}

/// The two ways in which a handler can refer to a reminder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReminderId {
    /// Its name.
    pub name: String,
    /// The id of its job.
    pub job: [u8; 16],
}

/// What an actor needs to know of a reminder that is due.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occurrence {
    /// How many earlier occurrences were not delivered.
    pub missed: u64,
    /// The encoded job of the next occurrence, if the reminder is periodic.
    pub successor: Option<Bytes>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    /// The messages up to this number are applied.
    Applied {
        through: u64,
    },
    /// The receiver does not know the line, and may have released it.
    Stale {
        floor: u64,
    },
    /// No node answers this. It keeps the numbers of the later variants.
    Reserved,
    /// Nothing was done, for this reason.
    Refused(String),
    Reply(Bytes),
    RequestIdReused,
    /// The reply of a handler whose commit has ended the reminder.
    Ended(Bytes),
    /// The instance does not have the ticket, and has done nothing.
    NoTicket,
    /// The instance is exiting, and has not run the call.
    NotBegun,
    RequestIdsFull,
    BacklogFull,
    /// The ticket is kept, but the actor's node does not run `Reminders`.
    CannotEnd,
    Missing {
        host: NodeInstance,
    },
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    // Room for a typical wake-up or message, so that the buffer seldom grows.
    postcard::serialize_with_flavor(value, Vec::with_capacity(64))
        .unwrap_or_else(|_| unreachable!("all lengths are known"))
}

impl Response {
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let unknown = |_| Self::Refused("the answer is that of a later release".to_owned());
        postcard::from_bytes(bytes).unwrap_or_else(unknown)
    }
}
