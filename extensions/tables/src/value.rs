//! Encodes and decodes the program's values for rows and saved states, with the errors of this crate.

pub(crate) mod rewrite;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::{NodeForServices, ReadBack, StoreError};

use crate::error::{TableError, counted};
use crate::proto::keys::key_of;
use crate::proto::row::Row;
use crate::service::Tables;
use crate::transaction::{Encoded, VALUE_BYTES_MAX};

impl Tables {
    /// Encodes a value so that one of the readers can read it back.
    pub(crate) fn encode_value<T: Serialize + ?Sized>(
        &self,
        value: &T,
        readers: &[ReadBack],
    ) -> Result<Encoded, TableError> {
        self.node().encode_stored(value, VALUE_BYTES_MAX, readers).map_err(|error| match error {
            StoreError::BadValue(why) => TableError::BadValue(why),
            StoreError::TooLarge { bytes } => TableError::TooLarge {
                what: counted::VALUE_BYTES,
                size: bytes,
                size_max: VALUE_BYTES_MAX,
            },
        })
    }

    pub(crate) fn decode_value<T: DeserializeOwned>(&self, row: &Row) -> Result<T, TableError> {
        self.node().read_kept(row.value(), row.form()).map_err(TableError::BadValue)
    }
}

impl TableError {
    /// Adds to a `BadValue` which value it is about.
    #[cold]
    pub(crate) fn about(mut self, subject: impl FnOnce() -> String) -> Self {
        if let Self::BadValue(why) = &mut self {
            *why = format!("{}: {why}", subject());
        }
        self
    }
}

/// Names the saved state with this key in an error.
pub(crate) fn state_text(key: &[u8]) -> String {
    let (kind, name) = key_of::<(String, String)>(key).unwrap_or_default();
    if kind.is_empty() {
        format!("the saved state of `{name}`")
    } else {
        format!("the saved state of key `{name}` of kind `{kind}`")
    }
}
