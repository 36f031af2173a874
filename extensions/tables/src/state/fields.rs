//! Lets builds with different structs share a state: one keeps the fields of the other, and reads a field that has two names.
//!
//! Invariant: a field is kept only if this build's `Deserialize` ignores it, so keeping it changes no value that the program sees.
//!
//! serde lists neither the aliases of a field, nor the fields of flattened and tagged types. So these modules *probe* a type: they
//! decode an altered copy of the state, and look at the outcome. A state that this build has written needs no probe.

mod aliases;
mod container;
mod outline;
mod unknown;

use std::borrow::Cow;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::Node;
use starlings_runtime::internal::services::{Form, NAMED_FORM, NodeForServices, encode_named};

use super::instance::Instance;
use crate::error::{TableError, counted};
use crate::transaction::{Encoded, VALUE_BYTES_MAX};
use outline::Outline;
pub(crate) use unknown::UnknownFields;

/// A decoded state.
pub(super) struct Opened<'a, T> {
    pub(super) value: T,
    /// The stored bytes, with each field under one name.
    bytes: Cow<'a, [u8]>,
}

/// The state of a durable actor, as its instance begins with it.
pub(crate) struct Loaded<T> {
    pub(crate) actor: T,
    /// Encoded again, so that a state from another build does not look changed to the first handler.
    pub(crate) state: Encoded,
    pub(crate) unknown: Option<Box<UnknownFields>>,
}

/// Decodes a stored state, even if it has a field under both its name and an alias.
pub(super) fn open<'a, T: DeserializeOwned>(
    node: &Node,
    bytes: &'a [u8],
    form: Form,
) -> Result<Opened<'a, T>, String> {
    let why = match node.read_kept(bytes, form) {
        Ok(value) => return Ok(Opened { value, bytes: bytes.into() }),
        Err(why) => why,
    };
    if form != NAMED_FORM {
        return Err(why);
    }

    let bytes = aliases::resolve(bytes, why, &|bytes| node.read_kept::<T>(bytes, form).err())?;
    Ok(Opened { value: node.read_kept(&bytes, form)?, bytes: bytes.into() })
}

impl Instance {
    /// Decodes the state of a durable actor, and finds the unknown fields that are not among the `removed` ones.
    pub(crate) fn load_fields<T: Serialize + DeserializeOwned>(
        &self,
        bytes: &[u8],
        form: Form,
        removed: &[&str],
    ) -> Result<Loaded<T>, String> {
        let Opened { value: actor, bytes } = open::<T>(self.tables.node(), bytes, form)?;
        let own = match self.encode_strictly(&actor) {
            Ok(own) => own,
            // An earlier release may have stored more levels than can be written. The actor then still serves reads.
            Err(_) if form != NAMED_FORM => (bytes.to_vec(), form),
            Err(error) => return Err(error.to_string()),
        };
        if form != NAMED_FORM || own.0 == *bytes {
            return Ok(Loaded { actor, state: own, unknown: None });
        }

        let read = |bytes: &[u8]| self.read_outline::<T>(bytes);
        let mut unknown = UnknownFields::find(&bytes, &Outline::of(&actor)?, removed, &read);
        // If the fields cannot be added, the actor still serves reads, and each change reports the reason.
        let state = self.add_unknown(&actor, own, &mut unknown);
        Ok(Loaded { actor, state: state.unwrap_or_else(|_| (bytes.into_owned(), form)), unknown })
    }

    /// Encodes a state with its unknown fields. Those whose struct is gone are removed from `unknown`.
    pub(crate) fn encode_with_unknown_fields<T: Serialize + DeserializeOwned>(
        &self,
        actor: &T,
        unknown: &mut Option<Box<UnknownFields>>,
    ) -> Result<Encoded, TableError> {
        self.add_unknown(actor, self.encode_strictly(actor)?, unknown)
    }

    fn add_unknown<T: Serialize + DeserializeOwned>(
        &self,
        actor: &T,
        own: Encoded,
        unknown: &mut Option<Box<UnknownFields>>,
    ) -> Result<Encoded, TableError> {
        let Some(fields) = unknown else { return Ok(own) };
        let refused = |why: String| {
            self.about(TableError::BadValue(format!(
                "the stored fields {:?}, which this build does not know, cannot be kept: {why}; to drop them, list them in `removed_fields`",
                fields.paths()
            )))
        };

        let named = self.with_names(actor, own).map_err(refused)?;
        let merged =
            fields.merge(named, &|bytes| self.read_outline::<T>(bytes)).map_err(refused)?;
        let size = merged.state.len();
        if size > VALUE_BYTES_MAX {
            return Err(TableError::TooLarge {
                what: counted::VALUE_BYTES,
                size,
                size_max: VALUE_BYTES_MAX,
            });
        }

        *unknown = merged.unknown;
        Ok((merged.state, NAMED_FORM))
    }

    /// Returns a state in the named encoding, even on a node with `positional_values`.
    fn with_names<T: Serialize + DeserializeOwned>(
        &self,
        actor: &T,
        (bytes, form): Encoded,
    ) -> Result<Vec<u8>, String> {
        if form == NAMED_FORM {
            return Ok(bytes);
        }

        let named = encode_named(actor)?;
        let read = self.tables.node().read_kept::<T>(&named, NAMED_FORM)?;
        // The order of a hash map varies, but a lost `Some` shows in the length.
        let again = self.encode_strictly(&read);
        if again
            .is_ok_and(|(again, again_form)| again_form != NAMED_FORM && again.len() == bytes.len())
        {
            Ok(named)
        } else {
            Err("field names cannot be stored with a value such as `Some(None)`".to_owned())
        }
    }

    fn read_outline<T: Serialize + DeserializeOwned>(
        &self,
        bytes: &[u8],
    ) -> Result<Outline, String> {
        Outline::of(&self.tables.node().read_kept::<T>(bytes, NAMED_FORM)?)
    }
}

#[cfg(test)]
mod tests;
