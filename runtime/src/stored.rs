//! Chooses the encoding of a value of the program that is stored: a row, a saved state, a cached value or a handoff.
//!
//! There are two encodings. The *positional* one is postcard (`wire::form`), and the *named* one is MessagePack
//! (`wire::named`). Every node reads both; the form that is stored beside a value says which one it has.
//!
//! A value gets the first encoding that fits its size limit and can be read back. The named one comes first on a node
//! with `named_values`, and the positional one on other nodes.
//!
//! Invariants: a value that is encoded for a [`ReadBack`] of its own type decodes as that type. Without `named_values`, a value that
//! earlier builds could read gets the bytes that they gave it.

use std::any::type_name;
use std::collections::BTreeSet;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::Node;
use crate::panics::catch_panic;
use crate::remote::decoding::{Source, decode_from};
use crate::remote::round_trip::are_alike;
use crate::remote::wire::form::{self, Positional};
use crate::remote::wire::named::{self, Named};
use crate::remote::wire::{Form, NAMED_FORM, Refused, decode_kept};

/// Why a value cannot be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreError {
    /// It does not serialize, or cannot be read back.
    BadValue(String),
    /// It is larger than the limit.
    TooLarge {
        /// Its encoded size.
        bytes: usize,
    },
}

/// A type as which a value will be read. The value is decoded as that type before it is stored.
#[derive(Debug, Clone, Copy)]
pub struct ReadBack {
    type_name: &'static str,
    /// Decodes a value. If the type can be serialized and the caller asks for it, encodes the result with its names.
    read: fn(&Node, Stored<'_>, EncodeAgain) -> Result<ReadOutcome, String>,
}

/// The named encoding of the value that was read, if it was encoded again.
type ReadOutcome = Option<Vec<u8>>;

#[derive(Clone, Copy)]
struct Stored<'a> {
    bytes: &'a [u8],
    form: Form,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EncodeAgain {
    Yes,
    No,
}

impl ReadBack {
    /// Requires that the value decodes as a `T`, without a field or a variant that `T` does not know.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Self {
        Self {
            type_name: type_name::<T>(),
            read: |node, Stored { bytes, form }, _| {
                if form == NAMED_FORM {
                    node.with_own_pids(|| named::check_complete::<T>(bytes)).map_err(|why| {
                        format!("the value cannot be read as `{}`: {why}", type_name::<T>())
                    })?;
                } else {
                    node.read_kept::<T>(bytes, form)?;
                }
                Ok(None)
            },
        }
    }

    /// Requires that the value decodes as a `T`, and that its names lose nothing. This also notices when serde takes an
    /// earlier variant of an untagged enum.
    #[must_use]
    pub fn unchanged<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            type_name: type_name::<T>(),
            read: |node, Stored { bytes, form }, again| {
                let value = node.read_kept::<T>(bytes, form)?;
                (again == EncodeAgain::Yes).then(|| named::encode_unchecked(&value)).transpose()
            },
        }
    }

    fn run(
        &self,
        node: &Node,
        stored: Stored<'_>,
        again: EncodeAgain,
    ) -> Result<ReadOutcome, String> {
        catch_panic(|| (self.read)(node, stored, again))
            .unwrap_or_else(|reason| Err(format!("the type's `Deserialize` panicked: {reason}")))
    }

    /// Whether this type is the written one, or owns it as `Vec<Item>` does for `&[Item]`.
    fn is_of(&self, written_type: &str) -> bool {
        let written = without_pointers(written_type);
        without_pointers(self.type_name) == written
            || (written.starts_with('[') && self.covers(written))
    }

    /// Whether this type is the written one or contains it, as `Option<Item>` does for `Item`.
    fn covers(&self, written_type: &str) -> bool {
        let written = written_type.trim_matches(['&', '[', ']']);
        let mut rests = self.type_name.split(written).skip(1);
        rests.any(|rest| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_'))
    }
}

/// The name of the type behind the references and smart pointers that serde looks through.
fn without_pointers(type_name: &str) -> &str {
    const POINTERS: [&str; 4] =
        ["alloc::boxed::Box<", "alloc::sync::Arc<", "alloc::rc::Rc<", "alloc::borrow::Cow<"];
    let name = type_name.trim_start_matches('&').trim_start_matches("'_, ");
    let inner = POINTERS.iter().find_map(|pointer| name.strip_prefix(pointer)?.strip_suffix('>'));
    inner.map_or(name, without_pointers)
}

impl Node {
    /// Encodes a value of the program that is to be stored, and returns its form. If there are `readers`, at least one
    /// of them has decoded the result, unless the node has no `named_values` and all of them are of other types.
    ///
    /// # Errors
    /// No encoding has at most `bytes_max` bytes and can be read back.
    #[doc(hidden)]
    pub fn encode_stored<T: Serialize + ?Sized>(
        &self,
        value: &T,
        bytes_max: usize,
        readers: &[ReadBack],
    ) -> Result<(Vec<u8>, Form), StoreError> {
        let writer = Writer {
            node: self,
            bytes_max,
            readers,
            type_name: type_name::<T>(),
            encode_named: &|| named::encode(value),
            encode_positional: &|| form::encode(value),
        };
        if self.has_named_values() { writer.prefer_named() } else { writer.prefer_positional() }
    }

    /// As [`decode_kept`]; the pids in the value are bound to this node.
    #[doc(hidden)]
    pub fn read_kept<T: DeserializeOwned>(&self, bytes: &[u8], form: Form) -> Result<T, String> {
        self.with_own_pids(|| decode_kept(bytes, form))
    }

    fn with_own_pids<T>(&self, decode: impl FnOnce() -> T) -> T {
        decode_from(Source { node: self, from: self.own_peer() }, decode)
    }
}

/// Encodes a value with its names, whatever the setting of the node is.
///
/// # Errors
/// Why it does not serialize.
pub fn encode_named<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, String> {
    named::encode(value).map(|named| named.bytes)
}

/// Encodes one value. It is not generic, so that it is compiled once for all types.
struct Writer<'a> {
    node: &'a Node,
    bytes_max: usize,
    readers: &'a [ReadBack],
    type_name: &'static str,
    encode_named: &'a dyn Fn() -> Result<Named, String>,
    encode_positional: &'a dyn Fn() -> Result<Positional, String>,
}

/// The types for which a node has logged a warning. A program has a fixed number of types.
#[derive(Default)]
struct Warned(Mutex<BTreeSet<&'static str>>);

impl Writer<'_> {
    fn prefer_named(&self) -> Result<(Vec<u8>, Form), StoreError> {
        let named = self.named();
        let why = match &named {
            // Without a reader, nothing shows that the positional encoding would do better.
            Ok(named) if !named.loses_some || self.readers.is_empty() => None,
            Ok(_) => Some(
                "with field names, a `Some(None)` or `Some(())` in the value would be read as `None`",
            ),
            Err(StoreError::BadValue(_)) => {
                Some("with field names, the value is nested too deeply or cannot be read back")
            }
            Err(StoreError::TooLarge { .. }) => {
                Some("with field names, the value would exceed the size limit")
            }
        };
        if let Some(reason) = why
            && let Ok(value) = self.positional()
            && let Some(form) = self.strict_form(&value).or_else(|| self.tolerant_form(&value))
        {
            if self.is_first_warning() {
                tracing::warn!(node = %self.node.name(), kind = self.type_name, reason,
                    "a value is stored without its field and variant names, so it will be unreadable if its type changes");
            }
            return Ok((value.bytes, form));
        }
        Ok((named?.bytes, NAMED_FORM))
    }

    fn prefer_positional(&self) -> Result<(Vec<u8>, Form), StoreError> {
        let value = match self.positional() {
            Ok(value) => value,
            Err(StoreError::BadValue(why)) => {
                let named = self.named()?;
                if self.readers.is_empty() {
                    return Err(StoreError::BadValue(format!(
                        "{why}; call `named_values()` on the node builder to store such a value"
                    )));
                }
                return Ok((named.bytes, NAMED_FORM));
            }
            Err(too_large @ StoreError::TooLarge { .. }) => return Err(too_large),
        };
        if let Some(form) = self.strict_form(&value) {
            return Ok((value.bytes, form));
        }
        // Without a reader, names would not be checked either, and older nodes could not read them.
        if self.readers.is_empty() {
            return Ok((value.bytes, value.tolerant_form));
        }
        // With names, a reader of another type might accept a value that it is meant to refuse.
        let must_be_read = self.readers.iter().any(|reader| reader.is_of(self.type_name))
            || self.has_reader_that_needs_names(&value);
        let mut refusal = None;
        if must_be_read || self.readers.iter().any(|reader| reader.covers(self.type_name)) {
            match self.named() {
                Ok(named) => return Ok((named.bytes, NAMED_FORM)),
                Err(error) => refusal = must_be_read.then_some(error),
            }
        }
        if let Some(form) = self.tolerant_form(&value) {
            return Ok((value.bytes, form));
        }
        if let Some(error) = refusal {
            return Err(error);
        }
        // A program that migrates its state may ask for the new type only after the old one has failed.
        if self.is_first_warning() {
            tracing::warn!(node = %self.node.name(), kind = self.type_name,
                "an actor saved its state as a type that none of its calls to `saved` can read: use the same type for `save` and `saved`, or the actor's next instance may be unable to load the state");
        }
        Ok((value.bytes, value.tolerant_form))
    }

    /// The strict form, if a reader has shown that its variants are read under the names that they are written with.
    fn strict_form(&self, value: &Positional) -> Option<Form> {
        let form = value.strict_form;
        (!self.readers.is_empty() && self.is_readable(&value.bytes, form)).then_some(form)
    }

    /// The tolerant form, if it is not known to be unreadable.
    fn tolerant_form(&self, value: &Positional) -> Option<Form> {
        let form = value.tolerant_form;
        (self.readers.is_empty() || self.is_readable(&value.bytes, form)).then_some(form)
    }

    /// Whether a reader asks what kind of value comes next, which postcard cannot tell it.
    fn has_reader_that_needs_names(&self, value: &Positional) -> bool {
        let stored = Stored { bytes: &value.bytes, form: value.strict_form };
        let refusal = Refused::any().to_string();
        self.readers.iter().any(|reader| {
            reader.run(self.node, stored, EncodeAgain::No).is_err_and(|why| why.contains(&refusal))
        })
    }

    fn is_readable(&self, bytes: &[u8], form: Form) -> bool {
        self.readers
            .iter()
            .any(|it| it.run(self.node, Stored { bytes, form }, EncodeAgain::No).is_ok())
    }

    /// The named encoding, if it fits and can be read back.
    fn named(&self) -> Result<Named, StoreError> {
        let value = (self.encode_named)().map_err(StoreError::BadValue)?;
        self.check_size(&value.bytes)?;
        let mut why = String::new();
        let is_read = self.readers.is_empty()
            || self.readers.iter().any(|reader| {
                self.check_named(reader, &value.bytes).map_err(|error| why = error).is_ok()
            });
        if is_read {
            Ok(value)
        } else {
            Err(StoreError::BadValue(format!("the value could not be read back: {why}")))
        }
    }

    fn check_named(&self, reader: &ReadBack, bytes: &[u8]) -> Result<(), String> {
        let Some(again) =
            reader.run(self.node, Stored { bytes, form: NAMED_FORM }, EncodeAgain::Yes)?
        else {
            return Ok(());
        };
        if are_alike(bytes, &again) {
            return Ok(());
        }
        // A type that normalizes its values does so in both encodings. Then the names have lost nothing.
        if let Ok(value) = self.positional()
            && let Ok(Some(by_position)) = reader.run(
                self.node,
                Stored { bytes: &value.bytes, form: value.strict_form },
                EncodeAgain::Yes,
            )
            && are_alike(&again, &by_position)
        {
            return Ok(());
        }
        Err(format!(
            "the `Deserialize` of `{}` returns a value that differs from the one written",
            reader.type_name
        ))
    }

    /// The positional encoding, if it fits.
    fn positional(&self) -> Result<Positional, StoreError> {
        let value = (self.encode_positional)().map_err(StoreError::BadValue)?;
        self.check_size(&value.bytes)?;
        Ok(value)
    }

    const fn check_size(&self, bytes: &[u8]) -> Result<(), StoreError> {
        if bytes.len() > self.bytes_max {
            Err(StoreError::TooLarge { bytes: bytes.len() })
        } else {
            Ok(())
        }
    }

    #[cold]
    fn is_first_warning(&self) -> bool {
        self.node.extension(Warned::default).0.lock().insert(self.type_name)
    }
}

#[cfg(test)]
mod tests;
