//! Checks of the rows of durable actors. They call the store directly, and each has a table of its own.

use std::slice;

use starlings::store::RowAction::{Append, Delete, Put, Take, Update};
use starlings::store::{
    DatabaseError, DurableFormat, RowAction, RowChange, RowRange, RowTable, RowsSize, StateChange,
    StateKey, StateWrite, Store, StoredRow, StoredState,
};
use starlings::tables::TableError;

use crate::{Checked, ensure};

const OWNER: u64 = u64::MAX;

/// A table of rows, and a state whose writes change them.
struct Subject<'a> {
    store: &'a dyn Store,
    table: RowTable,
    state: StateKey,
}

impl<'a> Subject<'a> {
    async fn new(store: &'a dyn Store, table: u8, kind: &str) -> Checked<Self> {
        let state = StateKey { kind: kind.into(), key: "key".into() };
        store.take_over(&state, None, OWNER).await?;
        Ok(Self { store, table: RowTable(table), state })
    }

    fn change(&self, key: &[u8], action: RowAction) -> RowChange {
        RowChange { table: self.table, key: key.to_vec(), action }
    }

    async fn write(
        &self,
        number: u64,
        change: StateChange,
        rows: &[RowChange],
    ) -> Result<Option<u64>, DatabaseError> {
        let mut write = StateWrite::new(self.state.clone(), OWNER, number, change);
        write.rows = rows.to_vec();
        self.store.write(&write).await
    }

    /// Reads all rows of the ranges, in pages of up to `count`.
    async fn read(&self, mut ranges: Vec<RowRange>, count: usize) -> Checked<Vec<StoredRow>> {
        let mut rows = Vec::new();
        while !ranges.is_empty() {
            let page = self.store.rows(self.table, &ranges, count).await?;
            ensure!(page.rows.len() <= count, "a page of {count} has {} rows", page.rows.len());
            if page.has_more {
                let last = page.rows.last().ok_or("an empty page says that more rows follow")?;
                let next = point(&last.key).to;
                ranges.retain(|range| next < range.to);
                if let Some(first) = ranges.first_mut().filter(|range| range.from < next) {
                    first.from = next;
                }
            } else {
                ranges.clear();
            }
            rows.extend(page.rows);
            ensure!(rows.is_sorted_by(|row, next| row.key < next.key), "the keys do not rise");
        }
        Ok(rows)
    }

    async fn all(&self) -> Checked<Vec<StoredRow>> {
        self.read(vec![everything()], 1024).await
    }

    async fn expect_values(&self, values: &[&str], after: &str) -> Checked {
        let found: Vec<_> = self.all().await?.into_iter().map(|row| row.value).collect();
        ensure!(found == values, "after {after}, the values are {found:?} instead of {values:?}");
        Ok(())
    }
}

fn range(from: &[u8], to: &[u8]) -> RowRange {
    RowRange { from: from.to_vec(), to: to.to_vec() }
}

fn point(key: &[u8]) -> RowRange {
    range(key, &[key, &[0]].concat())
}

fn everything() -> RowRange {
    range(&[], &[0xff; 4])
}

fn save() -> StateChange {
    StateChange::Save(StoredState { bytes: vec![1], form: 0 })
}

fn is_replaced<T>(outcome: &Result<T, DatabaseError>) -> bool {
    matches!(outcome, Err(DatabaseError::Rejected(error)) if matches!(error(), TableError::Replaced))
}

pub(crate) async fn the_format_only_rises(store: &dyn Store) -> Checked {
    use DurableFormat::{Embedded, Rows, Undecided};

    let mut expected = store.durable_format().await?;
    for format in [Undecided, Embedded, Undecided, Rows, Embedded, Rows] {
        store.raise_durable_format(format).await?;
        expected = expected.max(format);
        let found = store.durable_format().await?;
        ensure!(found == expected, "the format is {found:?} instead of {expected:?}");
    }
    Ok(())
}

pub(crate) async fn keys_are_bytes_and_ranges_are_read_in_order(store: &dyn Store) -> Checked {
    let subject = Subject::new(store, 255, "ranges").await?;
    // An index must hold the longest key even if it cannot compress it.
    let noise = (1..2100_u32).map(|index| (index.pow(2).wrapping_mul(0x9e37_79b9) >> 24) as u8);
    let long: Vec<_> = std::iter::once(b'z').chain(noise).collect();
    let keys: [&[u8]; 9] = [b"\0", b"\0\0", b"(", b"+", b"a", b"a\0", &long, b"\x80", b"\xff\xff"];
    let puts = keys.iter().rev().map(|key| subject.change(key, Put(key.to_vec().into())));
    store.change_rows(&puts.collect::<Vec<_>>()).await?;

    let selections = [
        vec![everything()],
        vec![range(b"b", b"c")],
        vec![point(b"\0"), point(b"!"), range(b"+", b"a\0"), range(b"z", b"\xff")],
    ];
    for ranges in selections {
        let is_within =
            |key: &&[u8]| ranges.iter().any(|range| (&*range.from..&*range.to).contains(key));
        let row = |key: &[u8]| StoredRow { key: key.to_vec(), value: key.to_vec().into() };
        let expected: Vec<_> = keys.into_iter().filter(is_within).map(row).collect();
        for count in [1, 2, 1024] {
            let rows = subject.read(ranges.clone(), count).await?;
            ensure!(rows == expected, "pages of {count} have the wrong rows for {ranges:?}");
        }
    }

    let size = store.rows_size(subject.table, &range(b"\0\0", b"a")).await?;
    ensure!(size == RowsSize { len: 3, bytes: 8 }, "three rows of 8 bytes measure {size:?}");
    let size = store.rows_size(RowTable(254), &everything()).await?;
    ensure!(size == RowsSize::default(), "an empty table measures {size:?}");
    Ok(())
}

pub(crate) async fn only_a_take_needs_its_row(store: &dyn Store) -> Checked {
    let subject = Subject::new(store, 0, "actions").await?;
    let puts = [b"a", b"b", b"c", b"d"].map(|key| subject.change(key, Put("old".into())));
    store.change_rows(&puts).await?;
    let changes = [
        subject.change(b"a", Put("".into())),
        subject.change(b"b", Update("new".into())),
        subject.change(b"c", Delete),
        subject.change(b"d", Take),
        subject.change(b"e", Update("missing".into())),
        subject.change(b"f", Delete),
    ];

    let failing = [&changes[..], &[subject.change(b"g", Take)]].concat();
    ensure!(is_replaced(&store.change_rows(&failing).await), "a missing row was not rejected");
    ensure!(is_replaced(&subject.write(1, save(), &failing).await), "a write was not rejected");
    ensure!(store.load(&subject.state).await?.state.is_none(), "a rejected write has saved");
    subject.expect_values(&["old"; 4], "a rejected request").await?;

    subject.write(1, save(), &changes).await?;
    subject.expect_values(&["", "new"], "each action").await
}

pub(crate) async fn only_a_new_write_of_the_owner_changes_rows(store: &dyn Store) -> Checked {
    let subject = Subject::new(store, 1, "repeats").await?;
    let rows = [subject.change(b"in", Take), subject.change(b"out", Append("sent".into()))];
    let changes = [save(), StateChange::Keep, StateChange::RemoveIfEmpty, StateChange::Remove];
    let mut sent = Vec::new();
    for (number, change) in (2..).zip(changes) {
        store.change_rows(&[subject.change(b"in", Put("waiting".into()))]).await?;
        let owner = subject.write(number, change.clone(), &rows).await?;
        ensure!(owner == Some(OWNER), "{change:?} has found the owner {owner:?}");
        for repeated in [number, 1] {
            subject.write(repeated, change.clone(), &rows).await?;
        }
        sent.push("sent");
        subject.expect_values(&sent, &format!("a repeated {change:?}")).await?;
    }

    store.take_over(&subject.state, None, 7).await?;
    let owner = subject.write(9, save(), &rows).await?;
    ensure!(owner == Some(7), "a stale write has found the owner {owner:?}");
    subject.expect_values(&sent, "a stale write").await
}

pub(crate) async fn positions_rise_even_if_their_rows_are_gone(store: &dyn Store) -> Checked {
    let subject = Subject::new(store, 2, "positions").await?;
    let changes = [
        subject.change(b"k", Append("first".into())),
        subject.change(b"other", Delete),
        subject.change(b"k", Append("second".into())),
    ];
    let mut previous = vec![0; 8];
    for number in 1..=10 {
        subject.write(number, StateChange::Keep, &changes).await?;
        subject.expect_values(&["first", "second"], "two appends").await?;
        let keys: Vec<_> = subject.all().await?.into_iter().map(|row| row.key).collect();
        let position = keys.first().and_then(|key| key.get(1..9)).ok_or("a key has no position")?;
        let expected = [0_u32, 2].map(|index| [b"k", position, &index.to_be_bytes()].concat());
        ensure!(keys == expected, "the keys are {keys:?} instead of {expected:?}");
        ensure!(*previous < *position, "the position {position:?} follows {previous:?}");

        previous = position.to_vec();
        store.change_rows(&expected.map(|key| subject.change(&key, Take))).await?;
    }
    Ok(())
}

pub(crate) async fn a_row_is_taken_once(store: &dyn Store) -> Checked {
    let subject = Subject::new(store, 3, "race").await?;
    let take = [subject.change(b"k", Take)];
    for number in 1..=30 {
        store.change_rows(&[subject.change(b"k", Put("".into()))]).await?;
        let (write, discard) =
            tokio::join!(subject.write(number, save(), &take), store.change_rows(&take));
        ensure!(write.is_ok() != discard.is_ok(), "two takes returned {write:?} and {discard:?}");
    }
    Ok(())
}

pub(crate) async fn a_page_comes_from_one_snapshot(store: &dyn Store) -> Checked {
    let subject = Subject::new(store, 4, "snapshot").await?;
    let ranges: Vec<_> = (0..1024_u16).map(|key| point(&key.to_be_bytes())).collect();
    let (mut from, mut to) = (0_u16.to_be_bytes(), 1023_u16.to_be_bytes());
    store.change_rows(&[subject.change(&from, Put("".into()))]).await?;
    for _ in 0..20 {
        let changes = [subject.change(&from, Take), subject.change(&to, Put("".into()))];
        let (page, moved) =
            tokio::join!(store.rows(subject.table, &ranges, 9), store.change_rows(&changes));
        moved?;
        let len = page?.rows.len();
        ensure!(len == 1, "a row that moves was read {len} times");
        (from, to) = (to, from);
    }
    Ok(())
}

pub(crate) async fn many_and_large_rows_fit(store: &dyn Store) -> Checked {
    const LEN: u32 = 30_000;
    let subject = Subject::new(store, 5, "sizes").await?;
    let values = || (0..LEN).map(|index| index.to_le_bytes().to_vec());
    let appends = values().map(|value| subject.change(b"k", Append(value.into())));
    subject.write(1, save(), &appends.collect::<Vec<_>>()).await?;
    let rows = subject.all().await?;
    ensure!(rows.iter().map(|row| row.value.to_vec()).eq(values()), "rows are lost or reordered");
    let size = store.rows_size(subject.table, &everything()).await?;
    let expected = RowsSize { len: LEN.into(), bytes: (17 * LEN).into() };
    ensure!(size == expected, "the size is {size:?} instead of {expected:?}");

    let takes: Vec<_> = rows.iter().map(|row| subject.change(&row.key, Take)).collect();
    subject.write(2, save(), &takes).await?;

    let large = vec![7; 1 << 20];
    let append = subject.change(b"k", Append(large.clone().into()));
    for number in 3..9 {
        subject.write(number, save(), slice::from_ref(&append)).await?;
    }
    let rows = subject.all().await?;
    ensure!(rows.iter().map(|row| &row.value).eq([&large; 6]), "large rows have changed");
    Ok(())
}

pub(crate) async fn each_kind_with_a_state_is_listed(store: &dyn Store) -> Checked {
    for kind in ["", "\0", "a:*", "\u{10ffff}"] {
        Subject::new(store, 6, kind).await?.write(1, save(), &[]).await?;
        let kinds = store.kinds().await?;
        ensure!(kinds.iter().any(|listed| listed == kind), "{kind:?} is not among {kinds:?}");
    }
    Ok(())
}
