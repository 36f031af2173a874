//! Tail arguments: those that `#[evolve]` has added, so that not every version of a method has them.
//!
//! They follow the arguments that all versions have, and each is prefixed with a key of its schema and with its size.
//! An older receiver can therefore skip those it does not know, a newer one uses defaults for those that are missing,
//! and neither misreads one whose type has changed.

use postcard::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{append, by_name, nesting, nothing_left};
use crate::codec::envelope::Envelope;
use crate::codec::fingerprint::Shape;
use crate::codec::round_trip::{RoundTrip, Sent};

/// One encoded tail argument.
#[derive(Serialize, Deserialize)]
struct Tail<'a> {
    key: u32,
    #[serde(with = "serde_bytes")]
    value: &'a [u8],
}

/// Returns the key of a tail argument's schema.
#[must_use]
pub(crate) fn tail_key<T: DeserializeOwned>() -> u32 {
    Shape::of::<T>().tail_key()
}

/// Appends a tail argument.
///
/// # Errors
/// Fails if the value cannot be serialized, or would be decoded as a different value. `out` may then contain part of
/// it.
pub(crate) fn append_tail<T: Serialize + DeserializeOwned + 'static>(
    (key, trip): (u32, &RoundTrip),
    value: &T,
    out: &mut Envelope,
) -> Result<(), Error> {
    let mut bytes = Vec::new();
    let sent = trip.append(value, &mut bytes).map_err(|refused| out.refuse(refused))?;
    out.has_marked_value |= sent == Sent::Marked;
    append(&Tail { key, value: &bytes }, out.end())
}

/// Decodes the arguments that every version has, and advances past them.
///
/// # Errors
/// Fails if the bytes do not begin with a `T`.
pub(crate) fn take_fixed<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, Error> {
    let (value, rest) = nesting::take(bytes)?;
    *bytes = rest;
    Ok(value)
}

/// Decodes the next tail argument, or returns the default if the sender's version lacks it.
///
/// # Errors
/// Fails if the argument has a different schema at the sender.
pub fn take_tail<T: DeserializeOwned + Default>(key: u32, bytes: &mut &[u8]) -> Result<T, Error> {
    if bytes.is_empty() {
        return Ok(T::default());
    }
    let mut tail: Tail<'_> = take_fixed(bytes)?;
    if tail.key != key {
        return Err(Error::DeserializeBadEncoding);
    }
    let value = by_name::take(&mut tail.value)?;
    nothing_left(tail.value).map(|()| value)
}

/// Skips the tail arguments that the sender's version has and the receiver's does not.
///
/// # Errors
/// Fails if the remaining bytes are not tail arguments.
pub fn skip_tails(mut bytes: &[u8]) -> Result<(), Error> {
    while !bytes.is_empty() {
        take_fixed::<Tail<'_>>(&mut bytes)?;
    }
    Ok(())
}
