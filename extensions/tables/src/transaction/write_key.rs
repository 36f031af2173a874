//! The key under which a transaction buffers a write.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::proto::tree::key_prefix;

/// A table and a key, ordered by their bytes. Comparing two places of one table rarely has to read those.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(super) table: Arc<str>,
    pub(super) key: Vec<u8>,
    prefix: u64,
}

impl Place {
    pub(crate) fn new(table: Arc<str>, key: Vec<u8>) -> Self {
        Self { table, prefix: key_prefix(&key), key }
    }
}

impl Ord for Place {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_table = match Arc::ptr_eq(&self.table, &other.table) {
            true => Ordering::Equal,
            false => self.table.cmp(&other.table),
        };
        by_table.then(self.prefix.cmp(&other.prefix)).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for Place {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
