//! The format of everything that services send each other. It is extensible, so that nodes of different builds understand
//! each other.
//!
//! ```text
//!   batch:    version u8, messages
//!   message:  head varint (2 × number, + 1 if it is required), length varint, body
//! ```
//!
//! A receiver skips a message whose number it does not know. If the message is required, both ends log that once. Fields
//! are added at the end of a body: [`Message::read`] returns the fields that the receiver knows, and the remaining bytes.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_runtime::WireError;

/// The version of the format itself. A batch of another version is refused as a whole.
pub const VERSION: u8 = 1;

/// The maximum number of messages in a batch; a larger batch is refused. This is far more than are ever sent together,
/// and few enough that reading a batch takes no more memory than its bytes do.
pub const MESSAGES_MAX: usize = 1024;

/// The number of the reply to an unknown required message. The reply's body is that message's number. Services number
/// their own messages from 1.
pub const NOT_KNOWN: u32 = 0;

/// A batch of messages that is being built for other nodes.
#[derive(Debug, Clone)]
pub struct Batch(Vec<u8>);

/// Whether a receiver may skip a message that it does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The message is only an optimization, and may be skipped.
    Optional,
    /// The service does not work as documented without the message.
    Required,
}

/// A received message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// Its number within the service.
    pub number: u32,
    /// Whether a receiver that does not know the number must tell the sender.
    pub is_required: bool,
    /// Its fields.
    pub body: &'a [u8],
}

/// Why bytes could not be read as a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadBatch {
    /// The batch has a different format version.
    #[error(
        "the batch of replication messages has format version {0}, but this release reads version {VERSION}"
    )]
    Version(u8),
    /// A length or a message number is out of range.
    #[error(
        "the batch of replication messages is truncated, or has an invalid length or message number"
    )]
    Malformed,
    /// The batch has more than [`MESSAGES_MAX`] messages.
    #[error("the batch has more than {MESSAGES_MAX} replication messages")]
    TooMany,
}

impl Default for Batch {
    fn default() -> Self {
        Self(vec![VERSION])
    }
}

impl Batch {
    /// A batch of one message.
    #[must_use]
    pub fn of(number: u32, need: Need, body: &impl Serialize) -> Bytes {
        let mut batch = Self::default();
        batch.push(number, need, &encode(body));
        batch.into_bytes()
    }

    /// Appends a message.
    pub fn push(&mut self, number: u32, need: Need, body: &[u8]) {
        let head = u64::from(number) << 1 | u64::from(need == Need::Required);
        put_number(&mut self.0, head);
        put_bytes(&mut self.0, body);
    }

    /// The finished bytes.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.0.into()
    }
}

impl<'a> Message<'a> {
    /// Reads the fields that this build knows, and returns them with the bytes of any later fields.
    #[must_use]
    pub fn read<T: DeserializeOwned>(&self) -> Option<(T, &'a [u8])> {
        postcard::take_from_bytes(self.body).ok()
    }
}

/// Reads a batch: its messages, in order.
///
/// # Errors
/// Any [`BadBatch`]. If any part of a batch is malformed, the whole batch is rejected.
pub fn read(bytes: &[u8]) -> Result<Vec<Message<'_>>, BadBatch> {
    let (version, mut rest) = bytes.split_first().ok_or(BadBatch::Malformed)?;
    if *version != VERSION {
        return Err(BadBatch::Version(*version));
    }
    let mut messages = Vec::new();
    while !rest.is_empty() {
        if messages.len() >= MESSAGES_MAX {
            return Err(BadBatch::TooMany);
        }
        let head = take_number(&mut rest).ok_or(BadBatch::Malformed)?;
        let number = u32::try_from(head >> 1).map_err(|_| BadBatch::Malformed)?;
        let body = take_bytes(&mut rest).ok_or(BadBatch::Malformed)?;
        messages.push(Message { number, is_required: head & 1 == 1, body });
    }
    Ok(messages)
}

/// Encodes fields. The types that services send always encode; an error would return no bytes, which no reader accepts.
pub fn encode(fields: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(fields).unwrap_or_default()
}

/// Decodes fields, and ignores those that a later release has appended.
///
/// # Errors
/// Fails if the bytes do not begin with a `T`.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, WireError> {
    Ok(postcard::from_bytes(bytes)?)
}

/// Appends a varint.
pub fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Appends length-prefixed bytes.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends encoded fields after a varint of their length plus `bias`. Short fields need no allocation.
pub(super) fn put_encoded(out: &mut Vec<u8>, fields: &impl Serialize, bias: u64) {
    let at = out.len();
    out.push(0);
    if postcard::to_extend(fields, out).is_err() {
        out.truncate(at + 1);
    }

    let number = (out.len() - at - 1) as u64 + bias;
    if let (Ok(short @ ..0x80), Some(first)) = (u8::try_from(number), out.get_mut(at)) {
        *first = short;
    } else {
        let mut varint = Vec::new();
        put_number(&mut varint, number);
        out.splice(at..=at, varint);
    }
}

/// Takes a varint off the front.
pub fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let (number, remaining) = postcard::take_from_bytes(rest).ok()?;
    *rest = remaining;
    Some(number)
}

/// Takes length-prefixed bytes off the front.
pub fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(take_number(rest)?).ok()?;
    let (bytes, remaining) = rest.split_at_checked(len)?;
    *rest = remaining;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_back_as_written() {
        let mut batch = Batch::default();
        batch.push(1, Need::Optional, b"one");
        batch.push(300, Need::Required, &[]);
        let bytes = batch.into_bytes();
        assert_eq!(&bytes[..], b"\x01\x02\x03one\xd9\x04\x00");
        let one = Message { number: 1, is_required: false, body: b"one" };
        let other = Message { number: 300, is_required: true, body: &[] };
        assert_eq!(read(&bytes), Ok(vec![one, other]));
    }

    /// Goal: a build that knows fewer fields can still read the fields that it knows.
    #[test]
    fn later_fields_are_left_to_those_who_know_them() {
        let bytes = Batch::of(1, Need::Optional, &(7_u64, "new"));
        let message = read(&bytes).unwrap()[0];
        assert_eq!(message.read::<u64>(), Some((7, &b"\x03new"[..])));
        assert_eq!(message.read::<(u64, String, u8)>(), None);
    }

    #[test]
    fn broken_bytes_are_refused_as_a_whole() {
        assert_eq!(read(&[]), Err(BadBatch::Malformed));
        assert_eq!(read(&[9, 1]), Err(BadBatch::Version(9)));
        let whole = Batch::of(5, Need::Optional, &(1_u64, "text"));
        for len in 2..whole.len() {
            assert_eq!(read(&whole[..len]), Err(BadBatch::Malformed), "{len} bytes");
        }
        assert_eq!(read(&[VERSION, 2, 0xff, 0xff, 0xff, 0xff, 0xff]), Err(BadBatch::Malformed));
    }

    #[test]
    fn messages_of_a_batch_are_bounded() {
        let mut batch = Batch::default();
        (0..MESSAGES_MAX).for_each(|_| batch.push(1, Need::Optional, &[]));
        let whole = batch.clone().into_bytes();
        assert_eq!(read(&whole).map(|messages| messages.len()), Ok(MESSAGES_MAX));
        batch.push(1, Need::Optional, &[]);
        assert_eq!(read(&batch.into_bytes()), Err(BadBatch::TooMany));
    }
}
