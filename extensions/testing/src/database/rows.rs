//! The rows of durable actors in a simulated database.

use starlings::store::{
    DatabaseError, RowAction, RowChange, RowPage, RowRange, RowTable, RowsSize, StoredRow,
};
use starlings::tables::TableError;
use starlings::tables::durable::generated::Bytes;
use starlings_runtime::internal::ordered::OrdMap;

/// A page ends early when it has this many bytes.
const PAGE_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Rows {
    tables: OrdMap<RowTable, OrdMap<Vec<u8>, Bytes>>,
    position: u64,
}

impl Rows {
    pub(super) fn change(&mut self, changes: Vec<RowChange>) -> Result<(), DatabaseError> {
        let exists = |change: &RowChange| {
            self.tables.get(&change.table).is_some_and(|rows| rows.contains_key(&change.key))
        };
        if changes.iter().any(|change| change.action == RowAction::Take && !exists(change)) {
            return Err(DatabaseError::Rejected(|| TableError::Replaced));
        }

        self.position += 1;
        for (index, RowChange { table, mut key, action }) in (0_u32..).zip(changes) {
            let rows = self.tables.entry(table).or_default();
            match action {
                RowAction::Update(_) if !rows.contains_key(&key) => None,
                RowAction::Put(value) | RowAction::Update(value) => rows.insert(key, value),
                RowAction::Append(value) => {
                    key.extend(self.position.to_be_bytes());
                    key.extend(index.to_be_bytes());
                    rows.insert(key, value)
                }
                RowAction::Delete | RowAction::Take => rows.remove(&key),
            };
        }
        Ok(())
    }

    pub(super) fn page(&self, table: RowTable, ranges: &[RowRange], count: usize) -> RowPage {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for (key, value) in ranges.iter().flat_map(|range| self.within(table, range)) {
            if rows.len() >= count || bytes >= PAGE_BYTES {
                return RowPage { rows, has_more: true };
            }
            bytes += key.len() + value.len();
            rows.push(StoredRow { key: key.clone(), value: value.clone() });
        }
        RowPage { rows, has_more: false }
    }

    pub(super) fn size(&self, table: RowTable, range: &RowRange) -> RowsSize {
        self.within(table, range).fold(RowsSize::default(), |size, (key, value)| RowsSize {
            len: size.len + 1,
            bytes: size.bytes + (key.len() + value.len()) as u64,
        })
    }

    fn within(
        &self,
        table: RowTable,
        range: &RowRange,
    ) -> impl Iterator<Item = (&Vec<u8>, &Bytes)> {
        self.tables
            .get(&table)
            .into_iter()
            .flat_map(|rows| rows.range(range.from.clone()..range.to.clone()))
    }
}
