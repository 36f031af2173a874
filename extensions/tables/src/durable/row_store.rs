//! Reads and changes rows in the node's database, or else in reserved tables, which keep the same [contract](crate::store::Store).

use std::sync::Arc;

use bytes::Bytes;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::stored::{EXPIRIES, MARKS, MESSAGES, REQUESTS, only};
use crate::database::Purpose;
use crate::error::TableError;
use crate::proto::View;
use crate::proto::keys::{Span, after};
use crate::proto::tree::Item as _;
use crate::replica::log_position::LogPosition;
use crate::service::Tables;
use crate::store::{RowAction, RowChange, RowPage, RowRange, RowTable, RowsSize, StoredRow};
use crate::table::catalog::DURABLE_META;
use crate::table::fetch::{Direction, Wanted};
use crate::transaction::Tx;

/// The most rows, and the most ranges, in one read.
pub(super) const PAGE_LEN: usize = 512;

/// A page ends early when it has this many bytes.
const PAGE_BYTES: usize = 4 << 20;

/// Frozen: files have these names.
pub(super) const fn table_name(table: RowTable) -> &'static str {
    match table {
        MESSAGES => "starlings.inbox",
        REQUESTS => "starlings.requests",
        EXPIRIES => "starlings.expiries",
        MARKS => "starlings.marks",
        RowTable(_) => DURABLE_META,
    }
}

impl Tables {
    /// Returns the position of the local replica of the rows, if there is one. It includes all that this node has read or written.
    pub(super) fn replica_position(&self) -> Option<LogPosition> {
        let view = self.replica_of_rows()?;
        Some(LogPosition::of(&view))
    }

    /// Returns the local replica of the rows, if it has reached `position`.
    pub(super) fn replica_at(&self, position: LogPosition) -> Option<Arc<View>> {
        self.replica_of_rows()
            .filter(|view| view.group == position.group && view.index >= position.index)
    }

    pub(super) fn replica_of_rows(&self) -> Option<Arc<View>> {
        if self.database().is_some() { None } else { self.shared().view.load_full() }
    }

    /// A linearizable read of the first rows of sorted ranges.
    pub(super) async fn read_rows(
        &self,
        table: RowTable,
        ranges: &[RowRange],
        count: usize,
    ) -> Result<RowPage, TableError> {
        if let Some(database) = self.database() {
            let read = || database.store.rows(table, ranges, count);
            return database.begin().insist(Purpose::Read, read).await;
        }

        self.catch_up().await?;
        self.read_table(table_name(table), ranges, count).await
    }

    /// A node without a replica asks for less until the rows fit into one excerpt.
    async fn read_table(
        &self,
        name: &str,
        mut ranges: &[RowRange],
        mut count: usize,
    ) -> Result<RowPage, TableError> {
        if let Ok(view) = self.view() {
            return Ok(page_of(&view, name, ranges, count));
        }

        loop {
            let (first, rest) = ranges.split_at(count.min(ranges.len()));
            let mut wanted = Wanted::default();
            for range in first {
                wanted.add_range(name, span_of(range), Direction::Ascending, count);
            }

            match self.source(&wanted).await {
                Err(TableError::TooLarge { .. }) if count > 1 => count = count.div_ceil(4),
                source => {
                    let RowPage { rows, has_more } = page_of(&source?.view, name, first, count);
                    if !rows.is_empty() || rest.is_empty() {
                        return Ok(RowPage { rows, has_more: has_more || !rest.is_empty() });
                    }
                    ranges = rest;
                }
            }
        }
    }

    /// Returns the rows of up to [`PAGE_LEN`] keys.
    pub(super) async fn find_rows(
        &self,
        table: RowTable,
        keys: OrdSet<Vec<u8>>,
    ) -> Result<OrdMap<Vec<u8>, Bytes>, TableError> {
        let mut ranges: Vec<_> = keys.into_iter().map(only).collect();
        let mut found = OrdMap::new();
        while !ranges.is_empty() {
            let page = self.read_rows(table, &ranges, PAGE_LEN).await?;
            let last = page.rows.last().filter(|_| page.has_more);
            ranges.retain(|range| last.is_some_and(|last| range.from > last.key));
            found.extend(page.rows.into_iter().map(|row| (row.key, row.value)));
        }
        Ok(found)
    }

    pub(super) async fn find_row(
        &self,
        table: RowTable,
        key: Vec<u8>,
    ) -> Result<Option<Bytes>, TableError> {
        Ok(self.read_rows(table, &[only(key)], 1).await?.rows.pop().map(|row| row.value))
    }

    /// An error counts as an empty range.
    pub(super) async fn first_key(&self, table: RowTable, range: &RowRange) -> Option<Vec<u8>> {
        Some(self.read_rows(table, std::slice::from_ref(range), 1).await.ok()?.rows.pop()?.key)
    }

    pub(super) async fn measure_rows(
        &self,
        table: RowTable,
        mut range: RowRange,
    ) -> Result<RowsSize, TableError> {
        if let Some(database) = self.database() {
            let measure = || database.store.rows_size(table, &range);
            return database.begin().insist(Purpose::Read, measure).await;
        }

        let mut size = RowsSize::default();
        loop {
            let page =
                self.read_table(table_name(table), std::slice::from_ref(&range), PAGE_LEN).await?;
            for row in page.rows {
                size.len += 1;
                size.bytes += (row.key.len() + row.value.len()) as u64;
                range.from = after(row.key);
            }
            if !page.has_more {
                return Ok(size);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Changes rows without an owner. Returns `false`, and changes nothing, if a row that it takes is gone.
    pub(super) async fn change_rows(&self, changes: &[RowChange]) -> Result<bool, TableError> {
        let outcome = match self.database() {
            Some(database) => database
                .once(Purpose::Write, database.store.change_rows(changes))
                .await
                .map_err(Into::into),
            None => self.transaction(|tx| tx.change_rows(changes)).await,
        };
        if matches!(outcome, Err(TableError::Replaced)) {
            Ok(false)
        } else {
            outcome.map(|()| true)
        }
    }
}

impl Tx<'_> {
    /// The position of appended rows is the index of the snapshot. It rises with each commit of a sender, because each reads a row
    /// that the previous one has written.
    pub(crate) fn change_rows(&mut self, changes: &[RowChange]) -> Result<(), TableError> {
        if let Some(detached) = &mut self.detached {
            detached.rows.extend_from_slice(changes);
            return Ok(());
        }

        // All rows are read before the error, so that a node without a replica fetches them together.
        let mut has_all = true;
        for (index, RowChange { table, key, action }) in (0_u32..).zip(changes) {
            let table: Arc<str> = table_name(*table).into();
            let mut key = key.clone();
            let value = match action {
                RowAction::Update(_) if self.row(&table, key.clone()).is_none() => continue,
                RowAction::Put(value) | RowAction::Update(value) => Some(value),
                RowAction::Append(value) => {
                    key.extend(self.view.index.to_be_bytes());
                    key.extend(index.to_be_bytes());
                    Some(value)
                }
                RowAction::Delete => None,
                RowAction::Take => {
                    has_all &= self.row(&table, key.clone()).is_some();
                    None
                }
            };
            self.write(&table, key, value.map(|value| (value.to_vec(), 0)));
        }
        if has_all { Ok(()) } else { Err(TableError::Replaced) }
    }
}

pub(super) fn page_of(view: &View, name: &str, ranges: &[RowRange], count: usize) -> RowPage {
    let mut page = RowPage::default();
    let mut bytes = 0;
    let Some(table) = view.rows.table(name) else { return page };
    let rows = ranges.iter().flat_map(|range| {
        table.rows.iter_from(&range.from).take_while(|row| *row.key() < *range.to)
    });
    for row in rows {
        bytes += row.bytes().len();
        page.rows.push(StoredRow {
            key: row.key().to_vec(),
            value: Bytes::copy_from_slice(row.value()),
        });
        page.has_more = page.rows.len() >= count || bytes >= PAGE_BYTES;
        if page.has_more {
            break;
        }
    }
    page
}

fn span_of(range: &RowRange) -> Span {
    Span { from: range.from.clone(), to: Some(range.to.clone()) }
}
