//! The private entry points of the named encoding. Each returns `None` or `false` where the real one fails.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::envelope::Envelope;
use crate::codec::{self, by_name, named};

/// Whether a `T` reads every part of an encoded value.
#[must_use]
pub fn is_complete<T: DeserializeOwned>(bytes: &[u8]) -> bool {
    named::check_complete::<T>(bytes).is_ok()
}

/// Encodes an argument as a marked value.
pub fn marked<T: Serialize + DeserializeOwned>(value: &T) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    by_name::append_marked(value, None, &mut bytes).ok().map(|()| bytes)
}

/// Decodes an argument that may be marked, and advances past it.
pub fn take_argument<T: DeserializeOwned + 'static>(bytes: &mut &[u8]) -> Option<T> {
    codec::take_argument(bytes).ok()
}

/// Encodes one argument of an evolving message.
pub fn evolving<T: Serialize>(name: &str, value: &T) -> Option<Vec<u8>> {
    let mut envelope = Envelope::default();
    by_name::append_evolving(name, value, &mut envelope).ok().map(|()| envelope.into())
}

/// Decodes the next value of an evolving message, as a caller decodes a reply.
pub fn take_evolving<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    by_name::take_evolving(bytes).ok()
}

/// Decodes the argument of an evolving message that has this name.
pub fn find_evolving<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Option<T> {
    by_name::find_evolving(name, bytes).ok()
}
