//! The words of a schema. Keys and checks are hashes of this text, so it must not change.

use std::fmt;

#[derive(Debug, Clone, Copy)]
pub(super) enum Word {
    /// A primitive, an option or a collection.
    Plain(&'static str),
    /// The name of a struct with one unnamed field, or with none.
    Newtype(&'static str),
    /// A tuple struct, or a tuple with the name `tuple`.
    Tuple {
        name: &'static str,
        len: usize,
    },
    /// A struct, or a struct variant with an empty name.
    Struct {
        name: &'static str,
        fields: &'static [&'static str],
    },
    Enum {
        name: &'static str,
        variants: &'static [&'static str],
    },
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain(word) | Self::Newtype(word) => f.write_str(word),
            Self::Tuple { name, len } => write!(f, "{name}{len}"),
            Self::Struct { name, fields } => write!(f, "{name}{{{}}}", fields.join(",")),
            Self::Enum { name, variants } => write!(f, "{name}<{}>", variants.join(",")),
        }
    }
}
