//! Chooses the encoding of a value of the program that is stored: a row, a saved state, a cached value or a handoff.
//!
//! There are two encodings. The *positional* one is postcard (`wire::form`), and the *named* one is MessagePack
//! (`wire::named`). Every node reads both; the form that is stored beside a value says which one it has.
//!
//! A value gets the first encoding that fits its size limit and can be read back. The named one comes first on a node
//! with `named_values`, and the positional one on other nodes.
//!
//! Invariants: a value that is encoded for a [`ReadBack`] decodes as that type. Without `named_values`, a value that
//! earlier builds could read gets the bytes that they gave it.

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
use crate::remote::wire::{Form, NAMED_FORM, decode_kept};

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
pub struct ReadBack(fn(&Node, &[u8], Form) -> Result<(), String>);

impl ReadBack {
    /// Requires that the value decodes as a `T`.
    #[must_use]
    pub fn of<T: DeserializeOwned>() -> Self {
        Self(|node, bytes, form| node.read_kept::<T>(bytes, form).map(drop))
    }

    /// Also requires that a named value loses nothing when it is decoded. serde skips a field that the type does not
    /// know, and takes the first variant of an untagged enum that fits.
    #[must_use]
    pub fn unchanged<T: Serialize + DeserializeOwned>() -> Self {
        Self(|node, bytes, form| {
            let value = node.read_kept::<T>(bytes, form)?;
            if form != NAMED_FORM || are_alike(bytes, &named::encode_unchecked(&value)?) {
                return Ok(());
            }
            let type_name = std::any::type_name::<T>();
            Err(format!(
                "the `Deserialize` of `{type_name}` returns another value than was written"
            ))
        })
    }
}

impl Node {
    /// Encodes a value of the program that is to be stored, and returns its form. If there are `readers`, at least one
    /// of them has decoded the result.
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
            type_name: std::any::type_name::<T>(),
            encode_named: &|| named::encode(value),
            encode_positional: &|| form::encode(value),
        };
        if self.has_named_values() { writer.prefer_named() } else { writer.prefer_positional() }
    }

    /// As [`decode_kept`]; the pids in the value are bound to this node.
    #[doc(hidden)]
    pub fn read_kept<T: DeserializeOwned>(&self, bytes: &[u8], form: Form) -> Result<T, String> {
        decode_from(Source { node: self, from: self.own_peer() }, || decode_kept(bytes, form))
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

/// The types for which a node has logged that a value was stored without names. A program has a fixed number of types.
#[derive(Default)]
struct Warned(Mutex<BTreeSet<&'static str>>);

impl Writer<'_> {
    fn prefer_named(&self) -> Result<(Vec<u8>, Form), StoreError> {
        let named = self.named();
        let why = match &named {
            // Without a reader, nothing shows that the positional encoding would do better.
            Ok(named) if !named.loses_some || self.readers.is_empty() => None,
            Ok(_) => Some("a `Some(None)` or `Some(())` in it would be read as `None`"),
            Err(StoreError::BadValue(_)) => {
                Some("it is nested too deeply, or cannot be read back by name")
            }
            Err(StoreError::TooLarge { .. }) => Some("it would be too large with its names"),
        };
        if let Some(why) = why
            && let Ok(value) = self.positional()
            && let Ok(form) = self
                .check(&value.bytes, value.strict_form)
                .or_else(|_| self.check(&value.bytes, value.lenient_form))
        {
            self.warn_once(why);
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
        if let Ok(form) = self.check(&value.bytes, value.strict_form) {
            return Ok((value.bytes, form));
        }
        match self.named() {
            Ok(named) => Ok((named.bytes, NAMED_FORM)),
            // The lenient form is for enums whose variants are written and read under different names. It comes last,
            // because it would also let a variant through that `#[serde(skip)]` has shifted.
            Err(error) => match self.check(&value.bytes, value.lenient_form) {
                Ok(form) => Ok((value.bytes, form)),
                Err(_) => Err(error),
            },
        }
    }

    /// The named encoding, if it fits and can be read back.
    fn named(&self) -> Result<Named, StoreError> {
        let value = (self.encode_named)().map_err(StoreError::BadValue)?;
        self.check_size(&value.bytes)?;
        self.check(&value.bytes, NAMED_FORM)?;
        Ok(value)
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

    /// Returns the form if a reader decodes the bytes with it, or if there are no readers.
    fn check(&self, bytes: &[u8], form: Form) -> Result<Form, StoreError> {
        let mut outcome = Ok(form);
        for ReadBack(read) in self.readers {
            let why = match catch_panic(|| read(self.node, bytes, form)) {
                Ok(Ok(())) => return Ok(form),
                Ok(Err(why)) => why,
                Err(reason) => format!("its `Deserialize` panicked: {reason}"),
            };
            outcome = Err(StoreError::BadValue(format!("the value could not be read back: {why}")));
        }
        outcome
    }

    #[cold]
    fn warn_once(&self, reason: &str) {
        let is_first = self.node.extension(Warned::default).0.lock().insert(self.type_name);
        if is_first {
            tracing::warn!(
                node = %self.node.name(),
                kind = self.type_name,
                reason,
                "a value is stored without its names, so it will be unreadable if its type changes"
            );
        }
    }
}

#[cfg(test)]
mod tests;
