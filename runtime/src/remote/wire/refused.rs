//! Why a value is not encoded, in more words than postcard has.

use std::fmt;

use serde::{de, ser};

/// Why a value is not encoded. One pointer: it is handed up through all that the value is made of.
pub(crate) struct Refused(Box<Why>);

enum Why {
    Postcard(postcard::Error),
    Said(String),
}

impl Refused {
    pub(crate) fn new(why: impl fmt::Display) -> Self {
        Self(Box::new(Why::Said(why.to_string())))
    }

    /// Whether it is this error of postcard.
    pub(super) fn is(&self, error: &postcard::Error) -> bool {
        matches!(&*self.0, Why::Postcard(own) if own == error)
    }

    /// Something would only be read from a format that says what follows.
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

impl From<postcard::Error> for Refused {
    #[cold]
    fn from(error: postcard::Error) -> Self {
        Self(Box::new(Why::Postcard(error)))
    }
}

impl From<Refused> for postcard::Error {
    fn from(refused: Refused) -> Self {
        match *refused.0 {
            Why::Postcard(error) => error,
            Why::Said(_) => Self::SerdeSerCustom,
        }
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Why::Postcard(error) => error.fmt(f),
            Why::Said(why) => f.write_str(why),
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
