//! Encodes the arguments and replies of built-in actors.
//!
//! Their types never need field names, so neither the round-trip check nor MessagePack is compiled for them. Instead,
//! `#[actor(built_in = true)]` generates a unit test that calls [`assert_round_trip`] for each type.

use std::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::arguments::{append_argument, nothing_left, take_positional};
use crate::codec::WireError;
use crate::codec::envelope::Envelope;
use crate::codec::round_trip::samples_survive;

/// Appends an argument or a reply.
#[inline]
pub fn append<T: Serialize + 'static>(value: &T, out: &mut Envelope) -> Result<(), WireError> {
    append_argument(value, out)
}

/// Decodes an argument from the start of `bytes`, and advances past it.
#[inline]
pub fn take<T: DeserializeOwned + 'static>(bytes: &mut &[u8]) -> Result<T, WireError> {
    take_positional(bytes)
}

/// Decodes a reply.
pub fn decode_reply<T: DeserializeOwned + 'static>(mut bytes: &[u8]) -> Result<T, WireError> {
    let reply = take(&mut bytes)?;
    nothing_left(bytes)?;
    Ok(reply)
}

/// Panics unless the samples of the type survive the round trip without field names.
pub fn assert_round_trip<T: Serialize + DeserializeOwned + 'static>() {
    assert!(
        samples_survive::<T>(),
        "`{}` may need field names, so a built-in actor must not send it",
        type_name::<T>()
    );
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[test]
    fn a_type_that_needs_names_is_found() {
        #[derive(Serialize, Deserialize)]
        #[serde(untagged)]
        enum Amount {
            Whole(u64),
            Text(String),
        }
        assert!(!samples_survive::<Result<u64, Vec<Amount>>>());
        assert!(samples_survive::<Result<u64, Vec<String>>>());
    }
}
