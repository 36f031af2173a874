//! An error for encoding and decoding that carries more detail than postcard's.

use std::convert::Infallible;
use std::fmt;

use postcard::{DeserializerError, SerializerError};
use serde::{de, ser};

use super::nesting::LEVELS_MAX;
use crate::codec::WireError;

/// Why a value cannot be encoded or decoded. It is boxed, because it is returned through every level of the value.
pub(crate) struct Refused(Box<Why>);

enum Why {
    Postcard(WireError),
    Text(String),
    TooDeep,
}

impl Refused {
    pub(crate) fn new(why: impl fmt::Display) -> Self {
        Self(Box::new(Why::Text(why.to_string())))
    }

    /// Whether this is the given error.
    pub(crate) fn is(&self, error: &WireError) -> bool {
        matches!(&*self.0, Why::Postcard(own) if own == error)
    }

    #[cold]
    pub(super) fn too_deep() -> Self {
        Self(Box::new(Why::TooDeep))
    }

    pub(super) fn is_too_deep(&self) -> bool {
        matches!(*self.0, Why::TooDeep)
    }

    /// The error for a type that can be read only from a self-describing format.
    #[cold]
    pub(crate) fn any() -> Self {
        Self::new(
            "the type's `Deserialize` calls `deserialize_any`, which needs a self-describing \
             format; avoid `#[serde(untagged)]`, `#[serde(tag = \"..\")]` and \
             `serde_json::Value`",
        )
    }

    #[cold]
    pub(super) fn left_out(of: &str, field: &str) -> Self {
        Self::new(format_args!(
            "`{of}` is written without its field `{field}`, so other data would be read in its place: \
             remove `#[serde(skip_serializing_if)]`, which needs a format with field names"
        ))
    }
}

impl From<SerializerError<Infallible, Infallible>> for Refused {
    #[cold]
    fn from(error: SerializerError<Infallible, Infallible>) -> Self {
        Self(Box::new(Why::Postcard(error.into())))
    }
}

impl From<DeserializerError<WireError, Infallible>> for Refused {
    #[cold]
    fn from(error: DeserializerError<WireError, Infallible>) -> Self {
        Self(Box::new(Why::Postcard(error.into())))
    }
}

impl From<Refused> for WireError {
    fn from(refused: Refused) -> Self {
        match *refused.0 {
            Why::Postcard(error) => error,
            Why::Text(_) | Why::TooDeep => Self::SerdeSerCustom,
        }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Why::Postcard(error) => error.fmt(f),
            Why::Text(why) => f.write_str(why),
            Why::TooDeep => {
                write!(f, "the value is nested too deeply: the limit is {LEVELS_MAX} levels")
            }
        }
    }
}

impl fmt::Debug for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Refused {}

impl de::Error for Refused {
    #[cold]
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self::new(why)
    }
}

impl ser::Error for Refused {
    #[cold]
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self::new(why)
    }
}
