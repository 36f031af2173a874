//! The keys of groups and names, and the metadata that they may carry.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
pub use starlings_replication::KeyError;

/// The maximum length of a cluster name or a group's name, in bytes.
///
/// Longer keys are rejected, both on creation and on decoding. The limit is twice the length of a node name, and is
/// kept small because a batch of changes contains many keys.
pub const KEY_BYTES_MAX: usize = 512;

/// The maximum size of a name's metadata, in bytes.
///
/// Larger metadata is rejected, both on creation and on decoding. The limit is 4 KiB because metadata is meant for
/// choosing among names; state belongs in an actor or a cache.
pub const METADATA_BYTES_MAX: usize = 4096;

/// A cluster name or the name of a process group: a string of 1 to [`KEY_BYTES_MAX`] bytes. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Arc<str>);

/// Up to [`METADATA_BYTES_MAX`] bytes of application data, attached to a name or a group member. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Metadata(Option<Arc<[u8]>>);

fn check(bytes: usize, bytes_max: usize) -> Result<(), KeyError> {
    if bytes > bytes_max { Err(KeyError::TooLong { bytes, bytes_max }) } else { Ok(()) }
}

impl Key {
    /// Validates `text` and creates a key from it.
    ///
    /// # Errors
    /// `Empty` and `TooLong`.
    pub fn new(text: &str) -> Result<Self, KeyError> {
        Self::check(text).map(|()| Self(text.into()))
    }

    /// Checks that `text` is a valid key.
    ///
    /// # Errors
    /// `Empty` and `TooLong`.
    pub fn check(text: &str) -> Result<(), KeyError> {
        if text.is_empty() { Err(KeyError::Empty) } else { check(text.len(), KEY_BYTES_MAX) }
    }

    /// Returns the empty key, which sorts before every valid key, as the start of a range.
    pub(crate) fn least() -> Self {
        Self::of("")
    }

    /// Creates an internal key, without validation.
    pub(crate) fn of(text: &str) -> Self {
        Self(text.into())
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Metadata {
    /// Empty metadata.
    pub const EMPTY: Self = Self(None);

    /// Creates metadata from a copy of `bytes`.
    ///
    /// # Errors
    /// `TooLong` if there are more than [`METADATA_BYTES_MAX`] bytes.
    pub fn new(bytes: &[u8]) -> Result<Self, KeyError> {
        check(bytes.len(), METADATA_BYTES_MAX)?;
        Ok(Self((!bytes.is_empty()).then(|| bytes.into())))
    }

    /// The bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_deref().unwrap_or_default()
    }
}

impl AsRef<[u8]> for Metadata {
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl FromStr for Key {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        Self::new(text)
    }
}

impl Borrow<str> for Key {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for Key {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<str> for Key {
    fn eq(&self, other: &str) -> bool {
        *self.0 == *other
    }
}

impl PartialEq<&str> for Key {
    fn eq(&self, other: &&str) -> bool {
        *self.0 == **other
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(<&str>::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

impl Serialize for Metadata {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_bytes())
    }
}

impl<'de> Deserialize<'de> for Metadata {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(<&[u8]>::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
