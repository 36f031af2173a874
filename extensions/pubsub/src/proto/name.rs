//! The name of a topic, or the key of a presence entry.

use std::sync::Arc;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::TopicError;

/// The maximum length of a topic name or a presence key, in bytes. Every node holds a copy of each, and a topic's name is
/// sent with each of its events.
pub const NAME_BYTES_MAX: usize = 512;

/// A string of 1 to [`NAME_BYTES_MAX`] bytes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name(Arc<str>);

impl Name {
    pub(crate) fn new(text: &str) -> Result<Self, TopicError> {
        if (1..=NAME_BYTES_MAX).contains(&text.len()) {
            Ok(Self(text.into()))
        } else {
            Err(TopicError::BadKey { bytes: text.len() })
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(<&str>::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
