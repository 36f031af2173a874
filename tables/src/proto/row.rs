//! One row, in the bytes that memory, copies and files have of it.
//!
//! ```text
//!   version u64, form u64, length of the key u16, has an owner u8, key, [session u64, holder u64], value
//! ```
//!
//! Numbers are little-endian.

use std::fmt;
use std::sync::Arc;

use starlings_runtime::service::Form;

use super::tree::Item;

/// Where the key begins.
const KEY_AT: usize = 19;

/// What a row goes with: a session, and the request in it that wrote the row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The session.
    pub session: u64,
    /// The number of the request.
    pub holder: u64,
}

/// A row. Cheap to clone.
#[derive(Clone, PartialEq, Eq)]
pub struct Row(Arc<[u8]>);

impl Row {
    /// A row; `None` if the key has more than 65,535 bytes.
    #[must_use]
    pub fn new(
        version: u64,
        key: &[u8],
        (form, value): (Form, &[u8]),
        owner: Option<Owner>,
    ) -> Option<Self> {
        let mut bytes = Vec::with_capacity(KEY_AT + key.len() + 16 + value.len());
        bytes.extend(version.to_le_bytes());
        bytes.extend(form.to_le_bytes());
        bytes.extend(u16::try_from(key.len()).ok()?.to_le_bytes());
        bytes.push(u8::from(owner.is_some()));
        bytes.extend(key);
        if let Some(Owner { session, holder }) = owner {
            bytes.extend([session, holder].map(u64::to_le_bytes).as_flattened());
        }
        bytes.extend(value);
        Some(Self(bytes.into()))
    }

    /// The row that has these bytes, if they are one.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let row = Self(bytes.into());
        (*bytes.get(KEY_AT - 1)? <= 1 && row.value_at() <= bytes.len()).then_some(row)
    }

    /// All its bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.0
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
        self.0.get(self.value_at()..).unwrap_or_default()
    }

    #[inline]
    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        self.0.get(at..).and_then(<[u8]>::first_chunk).copied().unwrap_or([0; N])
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
        self.0.get(KEY_AT..self.key_end()).unwrap_or_default()
    }

    fn is_same(&self, other: &Self) -> bool {
        self.is_shared(other) || self == other
    }

    fn is_shared(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// Without the program's bytes, since states are logged.
impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Row({} bytes at {})", self.0.len(), self.version())
    }
}
