//! Which rows a guest wants, and which keys the rows that it has received cover.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::{FETCH_BYTES_MAX, Fetched, Source};
use crate::error::{TableError, counted};
use crate::proto::View;
use crate::proto::keys::{Span, after};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;
use crate::proto::wire::Group;
use crate::table::catalog::{CATALOG, INDEX_TABLES, index_tables};

/// From which end a range is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Wanted {
    /// By table.
    keys: OrdMap<String, OrdSet<Vec<u8>>>,
    ranges: Vec<WantedRange>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct WantedRange {
    table: String,
    from: Vec<u8>,
    to: Option<Vec<u8>>,
    direction: Direction,
    count: u64,
}

/// The keys for which an excerpt shows the row, or that there is none.
#[derive(Default)]
pub(crate) struct Coverage {
    keys: OrdMap<String, OrdSet<Vec<u8>>>,
    spans: Vec<(String, Span)>,
    /// The number of the program's tables.
    pub(crate) tables: usize,
}

impl Direction {
    /// Reads up to `count` rows of a span, and shortens the span to the keys that this has covered.
    pub(crate) fn read(self, rows: &Rows, table: &str, span: &mut Span, count: usize) -> Vec<Row> {
        let found: Vec<_> = self.iter(rows, table, span.clone()).take(count).collect();
        self.shorten(span, &found, count);
        found
    }

    fn iter(self, rows: &Rows, table: &str, span: Span) -> impl Iterator<Item = Row> + use<> {
        let mut rows = rows.within(table, span);
        std::iter::from_fn(
            move || if self == Self::Ascending { rows.next() } else { rows.next_back() },
        )
    }

    fn shorten(self, span: &mut Span, found: &[Row], count: usize) {
        match (found.last(), self) {
            _ if found.len() < count => {}
            (None, _) => span.to = Some(span.from.clone()),
            (Some(last), Self::Ascending) => span.to = Some(after(last.key().to_vec())),
            (Some(last), Self::Descending) => span.from = last.key().to_vec(),
        }
    }
}

impl WantedRange {
    fn includes(&self, other: &Self) -> bool {
        self.table == other.table
            && self.span() == other.span()
            && (self.count == u64::MAX
                || (self.direction == other.direction && self.count >= other.count))
    }

    fn span(&self) -> Span {
        Span { from: self.from.clone(), to: self.to.clone() }
    }

    fn count(&self) -> usize {
        usize::try_from(self.count).unwrap_or(usize::MAX)
    }
}

impl Wanted {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }

    /// Adds a key, and the description of its table.
    pub(crate) fn add_key(&mut self, table: &str, key: &[u8]) {
        self.keys.entry(table.to_owned()).or_default().insert(key.to_vec());
        self.add_description(table);
    }

    /// Adds the first or last rows of a span, and the description of their table.
    pub(crate) fn add_range(
        &mut self,
        table: &str,
        span: Span,
        direction: Direction,
        count: usize,
    ) {
        let Span { from, to } = span;
        self.ranges.push(WantedRange {
            table: table.to_owned(),
            from,
            to,
            direction,
            count: count as u64,
        });
        self.add_description(table);
    }

    fn add_description(&mut self, table: &str) {
        if !table.starts_with("starlings.") {
            self.keys.entry(CATALOG.to_owned()).or_default().insert(table.as_bytes().to_vec());
        }
    }

    pub(crate) fn extend(&mut self, more: Self) {
        for (table, keys) in more.keys {
            self.keys.entry(table).or_default().extend(keys);
        }
        for range in more.ranges {
            // Otherwise their rows would be sent twice.
            self.ranges.retain(|earlier| !range.includes(earlier));
            self.ranges.push(range);
        }
    }

    fn each_key(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.keys
            .iter()
            .flat_map(|(table, keys)| keys.iter().map(|key| (table.as_str(), key.as_slice())))
    }

    /// Looks the rows up in a replica. The error is their size so far, once that is twice the limit of an excerpt:
    /// a row can be wanted twice, by its key and in a range.
    pub(super) fn look_up(&self, view: &View) -> Result<Fetched, usize> {
        let mut size = 0;
        let mut copy = |row: &Row| {
            size += row.bytes().len();
            if size > 2 * FETCH_BYTES_MAX {
                Err(size)
            } else {
                Ok(Bytes::copy_from_slice(row.bytes()))
            }
        };
        let tables = view.rows.table(CATALOG).map_or(0, |catalog| catalog.rows.len());
        let mut fetched = Fetched { index: view.index, tables, ..Fetched::default() };
        for (table, key) in self.each_key() {
            let names = || batch::encode(&index_tables(&view.rows, &String::from_utf8_lossy(key)));
            let computed = (table == INDEX_TABLES).then(|| Row::new(0, key, (0, &names()), None));
            let row = computed.flatten().or_else(|| view.rows.get(table, key).cloned());
            fetched.keys.push(row.as_ref().map(&mut copy).transpose()?);
        }
        for range in &self.ranges {
            let rows =
                range.direction.iter(&view.rows, &range.table, range.span()).take(range.count());
            fetched.ranges.push(rows.map(|row| copy(&row)).collect::<Result<_, _>>()?);
        }
        Ok(fetched)
    }
}

impl Source {
    pub(crate) fn empty_excerpt(group: Group, index: u64) -> Self {
        Self {
            view: Arc::new(View { rows: Rows::default(), index, group }),
            coverage: Some(Coverage::default()),
        }
    }

    /// Whether this is an excerpt that the leader has sent rows for.
    pub(crate) fn is_fetched(&self) -> bool {
        self.coverage.as_ref().is_some_and(|it| !it.keys.is_empty() || !it.spans.is_empty())
    }

    /// Adds the leader's answer to an excerpt.
    pub(super) fn with(mut self, wanted: &Wanted, fetched: &Fetched) -> Result<Self, TableError> {
        let rows = &mut Arc::make_mut(&mut self.view).rows;
        let is_added = self.coverage.get_or_insert_default().add(rows, wanted, fetched);
        is_added.ok_or_else(|| {
            TableError::BadValue("the leader has sent a malformed row".to_owned())
        })?;
        let bytes = rows.tables().map(|table| table.bytes).sum();
        TableError::check_size(counted::FETCHED_BYTES, bytes, FETCH_BYTES_MAX).map(|()| self)
    }
}

impl Coverage {
    /// Puts fetched rows into `rows`. Returns `None` if they are malformed.
    fn add(&mut self, rows: &mut Rows, wanted: &Wanted, fetched: &Fetched) -> Option<()> {
        if fetched.keys.len() != wanted.each_key().count()
            || fetched.ranges.len() != wanted.ranges.len()
        {
            return None;
        }
        let mut add = |table: &str, bytes: &Bytes| {
            let row = Row::decode(bytes)?;
            rows.set(fetched.index, table, row.key(), Some(row.clone()));
            Some(row)
        };
        for ((table, key), bytes) in wanted.each_key().zip(&fetched.keys) {
            if let Some(bytes) = bytes {
                add(table, bytes)?;
            }
            self.keys.entry(table.to_owned()).or_default().insert(key.to_vec());
        }
        for (range, found) in wanted.ranges.iter().zip(&fetched.ranges) {
            let found: Vec<_> =
                found.iter().map(|bytes| add(&range.table, bytes)).collect::<Option<_>>()?;
            let mut span = range.span();
            range.direction.shorten(&mut span, &found, range.count());
            self.spans.push((range.table.clone(), span));
        }
        self.tables = fetched.tables;
        Some(())
    }

    pub(crate) fn has_key(&self, table: &str, key: &[u8]) -> bool {
        self.keys.get(table).is_some_and(|keys| keys.contains(key))
            || self.spans_of(table).any(|span| span.contains(key))
    }

    pub(crate) fn has_span(&self, table: &str, wanted: &Span) -> bool {
        let reaches_end = |span: &Span| match (&span.to, &wanted.to) {
            (None, _) => true,
            (Some(to), end) => end.as_ref().is_some_and(|end| end <= to),
        };
        self.spans_of(table).any(|span| span.from <= wanted.from && reaches_end(span))
    }

    fn spans_of(&self, table: &str) -> impl Iterator<Item = &Span> {
        self.spans.iter().filter(move |(name, _)| name == table).map(|(_, span)| span)
    }
}
