//! The questions of a shell, and their answers. An answer has the number of its question, and is a `Result` whose error is
//! a [`Declined`].

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::hosting::Encoded;

use crate::error::KeyedError;

/// Asks for the instance at a [`KeyAddress`]. The answer is its node and its serial.
pub(super) const OPEN: u32 = 1;

/// Asks for the checkpoint at a [`KeyAddress`]. The answer is an optional [`Encoded`].
pub(super) const CHECKPOINT: u32 = 2;

/// Stops the resident at a [`KeyAddress`]. The answer is whether there was one.
pub(super) const STOP: u32 = 3;

/// Empties the asked node. The question has no fields, and the answer is whether the node hosts any kind.
pub(super) const EVACUATE: u32 = 4;

/// Undoes [`EVACUATE`], and has the same fields.
pub(super) const RESUME: u32 = 5;

/// Asks which placed children the node runs. The question has no fields, and the answer lists their types and counts.
pub(super) const CHILDREN: u32 = 6;

/// A keyed actor or a resident. It is written as `KIND/ID`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyAddress {
    /// The name of the keyed actor type.
    pub kind: String,
    /// The key, or the id of a resident.
    pub id: String,
}

/// The error with which a node answers a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declined {
    /// A name of the error, for programs.
    pub kind: String,
    /// The cause, for people.
    pub message: String,
}

/// What a host knows of the checkpoint of an id. Its variants are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LastCheckpoint {
    Found(Encoded),
    NotRecorded,
    /// There is none, and this host's build declares no checkpoints.
    NotDeclared,
    NoResident,
    /// The host does not have the roster yet.
    Unknown,
}

impl KeyAddress {
    /// Splits `KIND/ID` at its first slash, because only an id may contain further ones.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, id) = text.split_once('/')?;
        Some(Self { kind: kind.to_owned(), id: id.to_owned() })
    }
}

impl fmt::Display for KeyAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.id)
    }
}

impl Declined {
    pub(super) fn new(kind: &str, message: impl ToString) -> Self {
        Self { kind: kind.to_owned(), message: message.to_string() }
    }
}

impl From<KeyedError> for Declined {
    fn from(error: KeyedError) -> Self {
        Self::new(error.kind(), &error)
    }
}

/// Reads the message with this number from a question or an answer.
pub(super) fn read<T: DeserializeOwned>(bytes: &[u8], number: u32) -> Option<T> {
    let messages = batch::read(bytes).ok()?;
    let (fields, _later) = messages.iter().find(|message| message.number == number)?.read()?;
    Some(fields)
}

#[cfg(test)]
mod tests {
    use starlings_replication::internal::proto::batch::encode;

    use super::*;

    #[test]
    fn questions_and_answers_have_their_bytes() {
        assert_eq!([OPEN, CHECKPOINT, STOP, EVACUATE, RESUME, CHILDREN], [1, 2, 3, 4, 5, 6]);
        assert_eq!(encode(&KeyAddress::parse("a/b/").unwrap()), [1, b'a', 2, b'b', b'/']);
        assert_eq!(encode(&Err::<(), _>(Declined::new("c", "d"))), [1, 1, b'c', 1, b'd']);

        let state = Encoded { form: 9, bytes: vec![10].into() };
        assert_eq!(encode(&Ok::<_, Declined>(Some(state))), [0, 1, 9, 1, 10]);
    }
}
