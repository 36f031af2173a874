//! What the limits count: the values of the field `what` of `TooLarge`.

pub(crate) const KEY_BYTES: &str = "bytes of a key";
pub(crate) const INDEX_KEY_BYTES: &str = "bytes of a key in an index";
pub(crate) const VALUE_BYTES: &str = "bytes of a value";
pub(crate) const TRANSACTION_BYTES: &str = "bytes of a transaction";
pub(crate) const WRITES: &str = "writes of a transaction";
pub(crate) const LOCK_KEYS: &str = "keys of a lock";
pub(crate) const TABLES: &str = "tables";
pub(crate) const FETCHED_BYTES: &str = "bytes of rows that a node without a replica reads at once";
pub(crate) const FETCHES: &str = "separate reads of a transaction on a node without a replica";
pub(crate) const LISTED_BYTES: &str =
    "bytes of states that `range` reads from a database (use `first`)";
pub(crate) const WATCHES: &str = "watches of a table";

/// The start of a text that also names the index and the row.
pub(crate) const NAMED_INDEX_KEY_BYTES: &str = "bytes of the key in index";

const ALL: [&str; 11] = [
    KEY_BYTES,
    INDEX_KEY_BYTES,
    VALUE_BYTES,
    TRANSACTION_BYTES,
    WRITES,
    LOCK_KEYS,
    TABLES,
    WATCHES,
    FETCHES,
    FETCHED_BYTES,
    LISTED_BYTES,
];

/// Returns the constant for a text from another node. The field is `'static`, so keeping any other text would leak it.
pub(super) fn find(text: &str) -> &'static str {
    let general = if text.starts_with(NAMED_INDEX_KEY_BYTES) { INDEX_KEY_BYTES } else { "units" };
    ALL.into_iter().find(|known| *known == text).unwrap_or(general)
}
