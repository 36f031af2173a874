//! The parts of a type that its check covers, as a tree instead of a hash, so that a tool can say what has changed.

use super::Shape;
use super::digest::{Summary, summarize};

/// The number of nodes in the largest named type that is spelled out each time it occurs. Without a limit, the tree
/// could grow exponentially.
const REPEATED_NODES_MAX: usize = 64;

/// A type, or one of its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outline {
    /// A part that is never read. serde counts each alias as one more variant.
    Absent,
    /// A tuple element that cannot be reached, because an earlier one rejects every sample value.
    Hidden,
    /// A part that is read.
    Known {
        /// As in the schema of a key, such as `visit_u32`, `seq`, `Order{id,cents}` or `Status<Open,Paid>`.
        word: String,
        /// The part's fields, elements or variants. They are omitted where a type contains itself, and where a large
        /// type recurs.
        parts: Vec<Self>,
    },
}

impl Shape {
    /// The parts of the type.
    #[must_use]
    pub fn outline(&self) -> Outline {
        summarize(self)
    }
}

impl Outline {
    fn len(&self) -> usize {
        match self {
            Self::Absent | Self::Hidden => 1,
            Self::Known { parts, .. } => 1 + parts.iter().map(Self::len).sum::<usize>(),
        }
    }
}

impl Summary for Outline {
    fn node(word: &str, parts: &[Self]) -> Self {
        Self::Known { word: word.to_owned(), parts: parts.to_vec() }
    }

    fn absent() -> Self {
        Self::Absent
    }

    fn hidden() -> Self {
        Self::Hidden
    }

    fn repeated(&self) -> Self {
        match self {
            Self::Known { word, .. } if self.len() > REPEATED_NODES_MAX => Self::node(word, &[]),
            Self::Known { .. } | Self::Absent | Self::Hidden => self.clone(),
        }
    }
}
