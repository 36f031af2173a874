//! The keys and values of the rows of durable actors. Frozen: stores have them.
//!
//! Keys are encoded like [those of tables](crate::proto::keys). Values are postcard, and may gain fields at their end.
//! `docs/contributing/protocol/durable.md` lists the tables.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::services::RetryPolicy;
use xxhash_rust::xxh3::xxh3_64;

use super::wire::{LineId, Message, encode};
use crate::proto::keys::{Span, TableKey, after, bytes_of};
use crate::store::{RowAction, RowChange, RowRange, RowTable, StateKey, StoredRow};

pub(super) const META: RowTable = RowTable(0);
pub(super) const MESSAGES: RowTable = RowTable(1);
pub(super) const REQUESTS: RowTable = RowTable(2);
pub(super) const EXPIRIES: RowTable = RowTable(3);
pub(super) const MARKS: RowTable = RowTable(4);

/// The bytes with which a store ends the key of a message.
pub(super) const POSITION_BYTES: usize = 12;

/// The number of a message that has a line of its own.
pub(super) const ALONE: u64 = u64::MAX;

/// The longest error that is stored with a message.
pub(super) const ERROR_BYTES_MAX: usize = 200;

/// An upper bound on what a transaction needs for a change, besides its key and value.
const CHANGE_BYTES: usize = 48;

/// The messages of one sender to one receiver, which are handled in order. It is the beginning of their keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Channel(#[serde(with = "serde_bytes")] pub(super) Vec<u8>);

/// A row of [`MESSAGES`]. Its times are milliseconds of the wall clock, and affect only listings and retries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MessageRow {
    /// The name of the receiver's actor type.
    pub(super) actor: String,
    pub(super) message: Message,
    pub(super) sent_at: u64,
    pub(super) origin: Option<Origin>,
    pub(super) failure: Option<Failure>,
    /// The fields of a later release, which an update must keep.
    #[serde(skip)]
    pub(super) later: Vec<u8>,
}

/// The place that a converted message had in its sender's ledger. A row of [`MARKS`] may show that it was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) line: LineId,
    pub(super) number: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) error: String,
    pub(super) attempts: u32,
    pub(super) retry_at: u64,
}

/// A row of [`REQUESTS`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestRow {
    /// Of the method and its arguments.
    pub(super) digest: u64,
    pub(super) reply: Bytes,
}

impl Channel {
    pub(super) fn new(from: &StateKey, to: &StateKey) -> Self {
        Self(bytes_of(&(&*to.kind, &*to.key, &*from.kind, &*from.key)))
    }

    pub(super) fn of(message_key: &[u8]) -> Self {
        Self(channel_bytes(message_key).to_vec())
    }

    pub(super) fn receiver(&self) -> StateKey {
        take_actor(&mut &*self.0)
    }

    pub(super) fn sender(&self) -> StateKey {
        let rest = &mut &*self.0;
        take_actor(rest);
        take_actor(rest)
    }

    pub(super) fn range(&self) -> RowRange {
        beginning_with(self.0.clone())
    }
}

impl MessageRow {
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let (row, later) = postcard::take_from_bytes::<Self>(value).ok()?;
        Some(Self { later: later.to_vec(), ..row })
    }

    /// The line in which the message goes to another store. Unless it was converted, it has one of its own.
    pub(super) fn place(&self, key: &[u8]) -> Origin {
        self.origin.unwrap_or_else(|| Origin {
            line: xxh3_64(&encode(&(key, self.sent_at))),
            number: ALONE,
        })
    }

    pub(super) fn append_to(&self, channel: Channel) -> RowChange {
        RowChange {
            table: MESSAGES,
            key: channel.0,
            action: RowAction::Append(encode(self).into()),
        }
    }

    pub(super) fn update(&self, key: Vec<u8>) -> RowChange {
        RowChange {
            table: MESSAGES,
            key,
            action: RowAction::Update([&*encode(self), &*self.later].concat().into()),
        }
    }

    /// The time until the message is due. A retry that is further away than the longest pause was set by another clock, and is due.
    pub(super) fn pause_left(&self, now: u64) -> Duration {
        let retry_at = self.failure.as_ref().map_or(0, |failure| failure.retry_at);
        let pause = Duration::from_millis(retry_at.saturating_sub(now));
        if pause > RetryPolicy::REDELIVER.max { Duration::ZERO } else { pause }
    }

    /// Delays the next attempt by half of the longest pause. A longer delay would look due to a clock that is a little behind.
    pub(super) fn postpone_for_discard(&mut self, now: u64) {
        let failure = self.failure.get_or_insert_with(|| Failure {
            error: "a discard has begun, but has not finished".to_owned(),
            attempts: 0,
            retry_at: 0,
        });
        failure.retry_at = now.saturating_add(millis(RetryPolicy::REDELIVER.max / 2));
    }

    /// Returns the pause before the next attempt.
    pub(super) fn on_failed(&mut self, error: &str, now: u64) -> Duration {
        let attempts = self.failure.as_ref().map_or(0, |failure| failure.attempts);
        let pause = RetryPolicy::REDELIVER.pause(attempts);
        let error = error.get(..error.floor_char_boundary(ERROR_BYTES_MAX)).unwrap_or_default();

        self.failure = Some(Failure {
            error: error.to_owned(),
            attempts: attempts.saturating_add(1),
            retry_at: now.saturating_add(millis(pause)),
        });
        pause
    }
}

impl RequestRow {
    /// `expires_at` is a time of the [actor's clock](super::expiry).
    pub(super) fn insert(
        &self,
        actor: &StateKey,
        request_id: &str,
        expires_at: u64,
    ) -> [RowChange; 2] {
        let key = request_key(actor, request_id);
        [put(EXPIRIES, expiry_key(actor, expires_at, &key), &()), put(REQUESTS, key, self)]
    }
}

/// No kind contains a slash.
pub(super) fn clock_name(StateKey { kind, key }: &StateKey) -> String {
    if kind.is_empty() { format!("/{key}") } else { kind.to_string() }
}

pub(super) fn request_key(actor: &StateKey, request_id: &str) -> Vec<u8> {
    bytes_of(&(&*actor.kind, &*actor.key, request_id))
}

/// `key` is that of a row of [`REQUESTS`].
pub(super) fn expiry_key(actor: &StateKey, expires_at: u64, key: &[u8]) -> Vec<u8> {
    [&*bytes_of(&(clock_name(actor), expires_at)), key].concat()
}

pub(super) fn inbox_of(actor: &StateKey) -> RowRange {
    beginning_with(bytes_of(&(&*actor.kind, &*actor.key)))
}

/// Splits sorted messages by their channels.
pub(super) fn by_channel(rows: &[StoredRow]) -> impl Iterator<Item = &[StoredRow]> {
    rows.chunk_by(|one, next| channel_bytes(&one.key) == channel_bytes(&next.key))
}

/// `prefix` must be empty or begin with a text, which never begins with the byte 255.
pub(super) fn beginning_with(prefix: Vec<u8>) -> RowRange {
    let Span { from, to } = Span::beginning_with(prefix);
    RowRange { from, to: to.unwrap_or_else(|| vec![u8::MAX]) }
}

pub(super) fn only(key: Vec<u8>) -> RowRange {
    RowRange { from: key.clone(), to: after(key) }
}

pub(super) fn put(table: RowTable, key: Vec<u8>, value: &impl Serialize) -> RowChange {
    RowChange { table, key, action: RowAction::Put(encode(value).into()) }
}

pub(super) const fn take(table: RowTable, key: Vec<u8>) -> RowChange {
    RowChange { table, key, action: RowAction::Take }
}

pub(super) const fn delete(table: RowTable, key: Vec<u8>) -> RowChange {
    RowChange { table, key, action: RowAction::Delete }
}

pub(super) fn decode<T: DeserializeOwned>(value: &[u8]) -> Option<T> {
    postcard::take_from_bytes(value).ok().map(|(fields, _later)| fields)
}

/// An upper bound on the bytes of a change in a transaction, which also has the keys that it reads.
pub(super) const fn change_bytes(change: &RowChange) -> usize {
    let key = CHANGE_BYTES + change.key.len();
    match &change.action {
        RowAction::Put(value) | RowAction::Append(value) => key + value.len(),
        RowAction::Update(value) => 2 * key + value.len(),
        RowAction::Delete | RowAction::Take => 2 * key,
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns `kind/key`, or the name of a singleton.
pub(super) fn actor_text(StateKey { kind, key }: &StateKey) -> String {
    if kind.is_empty() { key.to_string() } else { format!("{kind}/{key}") }
}

pub(super) fn take_actor(bytes: &mut &[u8]) -> StateKey {
    let (kind, key) = <(String, String)>::take(bytes).unwrap_or_default();
    StateKey { kind: kind.into(), key: key.into() }
}

const fn channel_bytes(message_key: &[u8]) -> &[u8] {
    message_key.split_at(message_key.len().saturating_sub(POSITION_BYTES)).0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_rows_never_change() {
        let from = StateKey { kind: "".into(), key: "s".into() };
        let to = StateKey { kind: "k".into(), key: "r".into() };
        assert_eq!(Channel::new(&from, &to).0, b"k\0\0r\0\0\0\0s\0\0");

        let message = Message { method: "m".to_owned(), arguments: vec![9].into() };
        let origin = Some(Origin { line: 3, number: 4 });
        let mut row = MessageRow {
            actor: "a".to_owned(),
            message,
            sent_at: 2,
            origin,
            ..MessageRow::default()
        };
        row.on_failed("e", 5);
        assert_eq!(encode(&row), [1, b'a', 1, b'm', 1, 9, 2, 1, 3, 4, 1, 1, b'e', 1, 105]);
        let longer = [encode(&row), vec![6]].concat();
        let updated = MessageRow::decode(&longer).unwrap().update(Vec::new());
        assert_eq!(updated.action, RowAction::Update(longer.into()));

        let [expiry, request] = RequestRow { digest: 7, reply: vec![8].into() }.insert(&to, "i", 1);
        assert_eq!(expiry.key, b"k\0\0\0\0\0\0\0\0\0\x01k\0\0r\0\0i\0\0");
        assert_eq!(request.action, RowAction::Put(vec![7, 1, 8].into()));
    }
}
