//! What a durable actor has stored beside its state in the format `Embedded`: its outbox, how far it has applied the messages of others,
//! and the replies to idempotent calls. Frozen: stores have it. [`conversion`](super::conversion) turns it into rows.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::hosting::Namespace;
use starlings_runtime::internal::ordered::OrdMap;

use super::wire::{LineId, Message};
use crate::store::StateKey;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    /// The outbox, which has a [`Line`] for each receiver.
    pub(super) lines: OrdMap<LineId, Line>,
    /// For each line to this actor, the number of the last message that was applied.
    pub(super) marks: OrdMap<LineId, u64>,
    /// The highest stamp of a line that was released.
    pub(super) floor: u64,
    /// The replies to idempotent calls, oldest first.
    pub(super) answers: VecDeque<Answer>,
    /// The time by which answers age.
    pub(super) clock: u64,
    /// When that clock was last advanced.
    pub(super) aged_at: u64,
}

/// The messages for one receiver. Once they are all applied, the line is released and removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    pub(super) to: Address,
    /// It begins as the time at which the line was opened, and never falls.
    pub(super) stamp: u64,
    /// The number of the first message, from 1.
    pub(super) first: u64,
    pub(super) messages: VecDeque<Message>,
    /// Whether the receiver is known to have a mark.
    pub(super) is_marked: bool,
    pub(super) error: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Address {
    /// The name of the actor type.
    pub(super) actor: String,
    pub(super) namespace: Namespace,
    pub(super) key: String,
}

/// The reply to an idempotent call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answer {
    pub(super) request_id: String,
    /// The hash of the method and its arguments.
    pub(super) digest: u64,
    pub(super) reply: Bytes,
    /// When the call was answered, by the ledger's clock.
    pub(super) at: u64,
}

impl Ledger {
    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.marks.is_empty() && self.floor == 0 && self.answers.is_empty()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }

        batch::decode(bytes)
            .map_err(|error| format!("the outbox beside the state cannot be read: {error}"))
    }
}

impl Address {
    pub(super) fn parts(&self) -> (Namespace, String) {
        (self.namespace.clone(), self.key.clone())
    }

    pub(super) fn state_key(&self) -> StateKey {
        let kind = match &self.namespace {
            Namespace::Kind(kind) => kind,
            Namespace::Scope(_) => "",
        };
        StateKey { kind: kind.into(), key: self.key.as_str().into() }
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.namespace {
            Namespace::Kind(kind) => write!(f, "{kind}/{}", self.key),
            Namespace::Scope(_) => f.write_str(&self.key),
        }
    }
}
