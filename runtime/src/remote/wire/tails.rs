//! Arguments that not every version of a method has: `#[evolve]`.
//!
//! Behind the arguments that all versions have, each further one stands with a key of its schema and its
//! size. So an older receiver skips what it does not know, a newer one makes up what is missing, and
//! neither misreads one whose type was changed.

use postcard::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{append, decode, nesting};
use crate::remote::envelope::Envelope;
use crate::remote::fingerprint::Shape;
use crate::remote::round_trip::RoundTrip;

/// One argument more.
#[derive(Serialize, Deserialize)]
struct Tail<'a> {
    key: u32,
    #[serde(with = "serde_bytes")]
    value: &'a [u8],
}

/// The key of the schema of such an argument.
#[must_use]
pub(crate) fn tail_key<T: DeserializeOwned>() -> u32 {
    Shape::of::<T>().tail_key()
}

/// Appends such an argument.
///
/// # Errors
/// It does not serialize, or would be read as something else; `out` may then hold a part of it.
pub(crate) fn append_tail<T: Serialize + DeserializeOwned + 'static>(
    (key, trip): (u32, &RoundTrip),
    value: &T,
    out: &mut Envelope,
) -> Result<(), Error> {
    let mut bytes = Vec::new();
    trip.append(value, &mut bytes).map_err(|refused| out.refuse(refused))?;
    append(&Tail { key, value: &bytes }, out.end())
}

/// Takes the arguments that every version has, and leaves what follows them.
///
/// # Errors
/// The bytes do not begin with a `T`.
pub(crate) fn take_fixed<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, Error> {
    let (value, rest) = nesting::take(bytes)?;
    *bytes = rest;
    Ok(value)
}

/// Takes one further argument, or makes it up if the sender does not have it.
///
/// # Errors
/// It has another schema there.
pub fn take_tail<T: DeserializeOwned + Default>(key: u32, bytes: &mut &[u8]) -> Result<T, Error> {
    if bytes.is_empty() {
        return Ok(T::default());
    }
    let tail: Tail<'_> = take_fixed(bytes)?;
    if tail.key == key { decode(tail.value) } else { Err(Error::DeserializeBadEncoding) }
}

/// Skips further arguments, which the sender has and the receiver does not.
///
/// # Errors
/// What follows is something else.
pub fn skip_tails(mut bytes: &[u8]) -> Result<(), Error> {
    while !bytes.is_empty() {
        take_fixed::<Tail<'_>>(&mut bytes)?;
    }
    Ok(())
}
