//! The rows in which a store keeps the messages and idempotency keys of durable actors. To the store, they are ordered bytes.

use bytes::Bytes;

/// How a store keeps the messages and idempotency keys of durable actors. A store only ever moves to a later variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum DurableFormat {
    /// The store is new, and no durable actor has used it. The first durable actor chooses `Rows`.
    Undecided,
    /// They are embedded in the record of each actor. The first node that runs durable actors converts them.
    Embedded,
    /// Each is a row. Nodes that know only `Embedded` are refused.
    Rows,
}

/// The number of a table of rows. Each of the 256 tables has its own keys, and is empty at first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowTable(pub u8);

/// A change of one row. The changes of one request have different keys, except for those that append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChange {
    /// The table.
    pub table: RowTable,
    /// Any 1 to 2,100 bytes.
    pub key: Vec<u8>,
    /// What happens to the row.
    pub action: RowAction,
}

/// What a [`RowChange`] does. A value may be empty, and has at most about 1 MiB.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RowAction {
    /// Inserts or overwrites the row.
    Put(Bytes),
    /// Inserts a row under the key followed by 12 bytes: a position (`u64`), and the index of this change among all row changes of
    /// the request (`u32`, from 0), both big-endian.
    ///
    /// The store draws one position for the request, after it has checked the owner. The position must be at least 1, and higher
    /// than that of every request that was applied before, even if its rows are gone. An SQL sequence without a cache will do.
    Append(Bytes),
    /// Overwrites the row if it exists, and otherwise does nothing.
    Update(Bytes),
    /// Deletes the row if it exists.
    Delete,
    /// Deletes the row, which must exist. Otherwise the whole request must change nothing, and fail with
    /// `Rejected(|| TableError::Replaced)`. Of two concurrent requests that take one row, at most one succeeds.
    Take,
}

/// The keys from `from` up to but excluding `to`, in the order of their bytes. `from` may be empty, and is less than `to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowRange {
    /// The lowest key.
    pub from: Vec<u8>,
    /// The lowest key beyond the range.
    pub to: Vec<u8>,
}

/// A row that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRow {
    /// The whole key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Bytes,
}

/// The answer of [`Store::rows`](super::Store::rows).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RowPage {
    /// The first rows of the ranges, in the order of their keys and without gaps.
    pub rows: Vec<StoredRow>,
    /// Whether further rows may follow. If so, `rows` must not be empty.
    pub has_more: bool,
}

/// The size of the rows within a range.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RowsSize {
    /// The number of rows.
    pub len: u64,
    /// The bytes of their keys and values.
    pub bytes: u64,
}
