//! What a transaction has read of its snapshot: that is compared when it is applied.

use std::sync::Arc;

use starlings_runtime::internal::ordered::OrdSet;

use crate::proto::keys::Span;
use crate::proto::rows::Rows;
use crate::proto::wire::Read;

/// Most rows and ranges that are compared individually. If a transaction reads more, the whole table of each further
/// read must be unchanged.
const COMPARED_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct ReadSet {
    /// Each with its table, and whether it has a row.
    keys: Vec<(Arc<str>, Vec<u8>, bool)>,
    /// Each with its table, and the number of its rows.
    spans: Vec<(Arc<str>, Span, usize)>,
    /// The tables that count as read whole.
    tables: OrdSet<Arc<str>>,
    compared: usize,
}

impl ReadSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    pub(crate) fn note_key(&mut self, table: &Arc<str>, key: Vec<u8>, is_there: bool) {
        // Each write reads the description of its table, and each removal its row.
        let is_noted = self.keys.iter().rev().take(8).any(|it| it.0 == *table && it.1 == key)
            || self.spans.last().is_some_and(|it| it.0 == *table && it.1.contains(&key));
        if !is_noted && self.has_room(table, 1) {
            self.keys.push((Arc::clone(table), key, is_there));
        }
    }

    /// One that begins within the last span extends that: a loop that takes the first row counts each row once.
    pub(crate) fn note_span(&mut self, table: &Arc<str>, span: Span, rows: &Rows) {
        if self.tables.contains(table) {
            return;
        }
        let last = self.spans.last().filter(|it| it.0 == *table && it.1.contains(&span.from));
        let (extends, from) = match last.map(|it| it.1.to.as_ref()) {
            None => (false, span.from.clone()),
            Some(Some(end)) if span.contains(end) => (true, end.clone()),
            Some(_) => return,
        };
        let count =
            rows.within(table, Span { from, to: span.to.clone() }).take(COMPARED_MAX + 1).count();
        if !self.has_room(table, count + usize::from(!extends)) {
            return;
        }
        match self.spans.last_mut().filter(|_| extends) {
            Some((_, last, before)) => (last.to, *before) = (span.to, *before + count),
            None => self.spans.push((Arc::clone(table), span, count)),
        }
    }

    /// Whether so many more can be compared. If not, the table counts as read whole.
    fn has_room(&mut self, table: &Arc<str>, count: usize) -> bool {
        let has_room = self.compared + count <= COMPARED_MAX;
        self.compared += if has_room { count } else { 0 };
        self.tables.extend((!has_room).then(|| Arc::clone(table)));
        has_room
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Read<'_>> {
        let keys = self.keys.iter().map(|(table, key, is_there)| Read::Key {
            table,
            key,
            is_there: *is_there,
        });
        let spans = self.spans.iter().map(|(table, Span { from, to }, count)| Read::Range {
            table,
            from,
            to: to.as_deref(),
            count: u32::try_from(*count).unwrap_or(u32::MAX),
        });
        keys.chain(spans).chain(self.tables.iter().map(|table| Read::Table { table }))
    }
}
