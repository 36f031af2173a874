//! Encodes and decodes arguments and replies, one value at a time.
//!
//! A large [`Bytes`] argument is not copied at either end: the envelope shares it with the sender, and the receiver
//! gets a slice of the buffer that the message was read into. serde cannot transfer ownership of memory, so this one
//! type bypasses serde. To allow that, arguments are encoded one by one, which yields the same bytes as their tuple.
//! Bytes inside another type are copied, because serde does not reveal who owns them.
//!
//! At the receiver, such an argument keeps its whole message in memory, so it is copied unless it is more than half of
//! the message.

use std::any::{Any, TypeId};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::nesting::LEVELS_MAX;
use super::{Refused, WireError, append_observed, by_name, context, put_varint, take_fixed};
use crate::codec::envelope::{Envelope, SHARED_BYTES_MIN};
use crate::codec::round_trip::RoundTrip;

/// Appends one argument.
///
/// # Errors
/// Fails if the value cannot be serialized. `out` may then contain part of it.
#[inline]
pub(crate) fn append_argument<T: Serialize + 'static>(
    value: &T,
    out: &mut Envelope,
) -> Result<(), WireError> {
    append_by(value, out, |value, out| append_observed(value, out, (), LEVELS_MAX))
}

/// Appends one argument, after checking that it survives the round trip.
///
/// # Errors
/// Fails if the value cannot be serialized, or would be decoded as a different value. `out` may then contain part of
/// it.
#[inline]
pub(crate) fn append_checked<T: Serialize + DeserializeOwned + 'static>(
    trip: &RoundTrip,
    value: &T,
    out: &mut Envelope,
) -> Result<(), WireError> {
    append_by(value, out, |value, out| trip.append(value, out))
}

#[inline]
fn append_by<T: 'static>(
    value: &T,
    out: &mut Envelope,
    append: impl FnOnce(&T, &mut Vec<u8>) -> Result<(), Refused>,
) -> Result<(), WireError> {
    let bytes: Option<&Bytes> = (value as &dyn Any).downcast_ref();
    let Some(bytes) = bytes else {
        return append(value, out.end()).map_err(|refused| out.refuse(refused));
    };
    put_varint(
        bytes.len().try_into().map_err(|_| WireError::SerializeSeqLengthUnknown)?,
        out.end(),
    );
    out.append_shared(bytes);
    Ok(())
}

/// Decodes one argument from the start of `bytes`, and advances past it.
///
/// # Errors
/// Fails if the bytes do not begin with a `T`.
#[inline]
pub(crate) fn take_argument<T: DeserializeOwned + 'static>(
    bytes: &mut &[u8],
) -> Result<T, WireError> {
    if TypeId::of::<T>() != TypeId::of::<Bytes>() {
        return by_name::take(bytes);
    }
    take_positional(bytes)
}

/// Like [`take_argument`], for a type that is never sent with field names.
#[inline]
pub(super) fn take_positional<T: DeserializeOwned + 'static>(
    bytes: &mut &[u8],
) -> Result<T, WireError> {
    if TypeId::of::<T>() != TypeId::of::<Bytes>() {
        return take_fixed(bytes);
    }
    let mut taken = Some(owned(take_fixed(bytes)?));
    let taken: &mut dyn Any = &mut taken;
    taken.downcast_mut().and_then(Option::take).ok_or(WireError::DeserializeBadEncoding)
}

/// Checks that all bytes have been consumed.
///
/// # Errors
/// Fails if `bytes` is not empty.
pub fn nothing_left(bytes: &[u8]) -> Result<(), WireError> {
    if bytes.is_empty() { Ok(()) } else { Err(WireError::DeserializeBadEncoding) }
}

/// Converts a slice to `Bytes`, without copying if it is most of an envelope whose memory may be shared.
#[inline]
fn owned(part: &[u8]) -> Bytes {
    let shared = (part.len() >= SHARED_BYTES_MIN).then(|| context::shared_slice(part)).flatten();
    shared.unwrap_or_else(|| Bytes::copy_from_slice(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn long(bytes: usize) -> Bytes {
        (0..=u8::MAX).cycle().take(bytes).collect()
    }

    /// Goal: arguments that are encoded one by one have the same bytes as their tuple.
    #[test]
    fn arguments_are_those_of_a_tuple() {
        for bytes in [0, 1, 127, 128, SHARED_BYTES_MIN - 1, SHARED_BYTES_MIN] {
            let arguments = (300_u16, long(bytes), "behind".to_owned());
            let mut envelope = Envelope::default();
            append_argument(&arguments.0, &mut envelope).unwrap();
            append_argument(&arguments.1, &mut envelope).unwrap();
            append_argument(&arguments.2, &mut envelope).unwrap();
            let encoded = Vec::from(envelope);
            assert_eq!(encoded, postcard::to_vec(&arguments).unwrap());
            let mut rest = &encoded[..];
            assert_eq!(take_argument(&mut rest), Ok(arguments.0));
            assert_eq!(take_argument(&mut rest), Ok(arguments.1));
            assert_eq!(nothing_left(rest), Err(WireError::DeserializeBadEncoding));
            assert_eq!(take_argument(&mut rest), Ok(arguments.2));
            assert_eq!(nothing_left(rest), Ok(()));
        }
    }

    /// Goal: a long argument is not copied, unless it would keep more than twice its own length in memory.
    #[test]
    fn long_bytes_are_a_part_of_their_message() {
        let is_shared = |before: usize| {
            let arguments = (long(before), long(SHARED_BYTES_MIN));
            let message = Bytes::from(postcard::to_vec(&arguments).unwrap());
            let shared = context::share_envelope(message.clone());
            let mut rest = &message[..];
            take_argument::<Bytes>(&mut rest).unwrap();
            let taken: Bytes = take_argument(&mut rest).unwrap();
            drop(shared);
            assert_eq!(taken, arguments.1);
            assert!(
                context::shared_slice(&message).is_none(),
                "the message is no longer being decoded"
            );
            message.as_ptr_range().contains(&taken.as_ptr())
        };
        assert_eq!([0, 1000, SHARED_BYTES_MIN].map(is_shared), [true, true, false]);
    }
}
