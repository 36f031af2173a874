//! One row, in the bytes that memory, copies and files have of it.
//!
//! ```text
//!   version u64, form u64, length of the key u16, has an owner u8, key, [session u64, holder u64], value
//! ```
//!
//! Numbers are little-endian.

use std::fmt;

use smallvec::SmallVec;
use starlings_runtime::internal::services::{Form, NAMED_FORM};
use triomphe::ThinArc;

use super::tree::Item;

/// Where the key begins.
const KEY_AT: usize = 19;

/// The forms of a durable actor's value with a ledger: one for a state that is stored by position, and one for a state with names or no state.
pub(crate) const POSITIONAL_WITH_LEDGER: Form = 2;
pub(crate) const NAMED_WITH_LEDGER: Form = 3;

pub(crate) const fn has_names(form: Form) -> bool {
    matches!(form, NAMED_FORM | NAMED_WITH_LEDGER)
}

/// What a row goes with: a session, and the request in it that wrote the row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The session.
    pub session: u64,
    /// The number of the request.
    pub holder: u64,
}

/// A row. Cheap to clone, and one word wide, which keeps the nodes of a tree small.
#[derive(Clone, PartialEq, Eq)]
pub struct Row(ThinArc<(), u8>);

impl Row {
    /// A row; `None` if the key has more than 65,535 bytes.
    #[must_use]
    pub fn new(
        version: u64,
        key: &[u8],
        (form, value): (Form, &[u8]),
        owner: Option<Owner>,
    ) -> Option<Self> {
        let mut head = [0; KEY_AT];
        head[..8].copy_from_slice(&version.to_le_bytes());
        head[8..16].copy_from_slice(&form.to_le_bytes());
        head[16..18].copy_from_slice(&u16::try_from(key.len()).ok()?.to_le_bytes());
        head[18] = u8::from(owner.is_some());
        let mut bytes = SmallVec::<u8, 256>::with_capacity(KEY_AT + key.len() + 16 + value.len());
        bytes.extend_from_slice_copy(&head);
        bytes.extend_from_slice_copy(key);
        if let Some(Owner { session, holder }) = owner {
            bytes.extend_from_slice_copy([session, holder].map(u64::to_le_bytes).as_flattened());
        }
        bytes.extend_from_slice_copy(value);
        Some(Self(ThinArc::from_header_and_slice((), &bytes)))
    }

    /// The row that has these bytes, if they are one.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let row = Self(ThinArc::from_header_and_slice((), bytes));
        (*bytes.get(KEY_AT - 1)? <= 1 && row.value_at() <= bytes.len()).then_some(row)
    }

    /// All its bytes.
    #[must_use]
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.0.slice
    }

    /// The index of the entry that wrote it.
    #[must_use]
    pub fn version(&self) -> u64 {
        u64::from_le_bytes(self.field(0))
    }

    /// What kinds the parts of its value are of.
    #[must_use]
    pub fn form(&self) -> Form {
        u64::from_le_bytes(self.field(8))
    }

    /// What it goes with, if anything.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        let number = |at| u64::from_le_bytes(self.field(self.key_end() + at));
        self.has_owner().then(|| Owner { session: number(0), holder: number(8) })
    }

    /// Its value, encoded.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        self.bytes().get(self.value_at()..).unwrap_or_default()
    }

    #[inline]
    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        self.bytes().get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
    }

    fn has_owner(&self) -> bool {
        self.field(KEY_AT - 1) == [1]
    }

    #[inline]
    fn key_end(&self) -> usize {
        KEY_AT + usize::from(u16::from_le_bytes(self.field(16)))
    }

    fn value_at(&self) -> usize {
        self.key_end() + 16 * usize::from(self.has_owner())
    }
}

impl Item for Row {
    #[inline]
    fn key(&self) -> &[u8] {
        self.bytes().get(KEY_AT..self.key_end()).unwrap_or_default()
    }

    fn is_same(&self, other: &Self) -> bool {
        self.is_shared(other) || self == other
    }

    fn is_shared(&self, other: &Self) -> bool {
        self.0.ptr() == other.0.ptr()
    }
}

/// Without the program's bytes, since states are logged.
impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Row({} bytes at {})", self.bytes().len(), self.version())
    }
}
