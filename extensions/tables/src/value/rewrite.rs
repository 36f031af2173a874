//! Converts rows that are stored by position to the named encoding, so that their type can change.

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::NodeForServices;

use crate::error::TableError;
use crate::proto::keys::{Span, TableKey, after};
use crate::proto::row::{Row, has_names};
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::table::Table;
use crate::transaction::{Encoded, Strategy, Tx};

/// Most rows that one transaction converts. A concurrent write to any of them makes it run again.
const BATCH_ROWS_MAX: usize = 128;

/// Most attempts of a batch before it is halved.
const BATCH_ATTEMPTS_MAX: u32 = 4;

/// A transaction takes no further row once its old rows have this many bytes, since other writes wait behind it.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Most rows that one transaction scans. This limits how long it occupies its thread on rows that are already named.
const SCANNED_ROWS_MAX: usize = 4096;

impl<K: TableKey, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Stores the rows that were written by position with the names of their fields and variants, and returns
    /// how many it has converted.
    ///
    /// Call it once no node has `positional_values`, while `V` is still the type that wrote the rows. When
    /// [`TableStats::rows_without_names`](crate::TableStats::rows_without_names) is 0, the next release can change `V`.
    ///
    /// It works in small transactions, so other writes continue and are never overwritten. Watches see each converted
    /// row as a change. A value is left unchanged if storing it with names would alter it, as with `Some(None)`, or
    /// make it too large.
    ///
    /// ```
    /// # async fn f(orders: &starlings_tables::Table<u64, String>) -> Result<(), starlings_tables::TableError> {
    /// orders.rewrite().await?;
    /// assert_eq!(orders.fresh().await?.stats().rows_without_names, 0);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `BadValue` if this node was built with `positional_values`. `BadValue` for the first row that is not a `V`, after
    /// all other rows were converted. The errors of [`Tables::transaction`].
    ///
    /// # Cancel safety
    /// Rows that were converted stay so, and the next call converts the rest.
    #[doc(alias = "migrate")]
    pub async fn rewrite(&self) -> Result<usize, TableError> {
        let rewrite = Rewrite {
            tables: &self.raw.tables,
            table: self.name(),
            encode: &|row| self.encode(row.key(), &self.value_of(row)?),
            write: &|tx, key, value| tx.change(&self.raw, key, Some(value)),
        };
        rewrite.run(Span::default()).await
    }
}

type Write<'a> = dyn Fn(&mut Tx<'_>, Vec<u8>, Encoded) -> Result<(), TableError> + Sync + 'a;

/// The conversion of one table.
pub(crate) struct Rewrite<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) table: &'a str,
    /// Decodes the value of a row, and encodes it again.
    pub(crate) encode: &'a (dyn Fn(&Row) -> Result<Encoded, TableError> + Sync),
    pub(crate) write: &'a Write<'a>,
}

/// What one transaction has done.
#[derive(Default)]
struct Batch {
    converted: usize,
    /// Why the first row that could not be converted was skipped.
    skipped: Option<TableError>,
    /// The key at which the next batch begins, unless this was the last.
    next: Option<Vec<u8>>,
}

impl Rewrite<'_> {
    pub(crate) async fn run(&self, mut span: Span) -> Result<usize, TableError> {
        if !self.tables.node().has_named_values() {
            let why =
                "to rewrite stored values, the node must be built without `positional_values()`";
            return Err(TableError::BadValue(why.to_owned()));
        }
        self.tables.fresh_view().await?;
        let mut converted = 0;
        let mut skipped = None;
        let mut rows_max = BATCH_ROWS_MAX;
        loop {
            let attempts_max = (rows_max > 1).then_some(BATCH_ATTEMPTS_MAX);
            let strategy = Strategy { attempts_max, ..Strategy::default() };
            let batch = match self.tables.run(strategy, |tx| self.batch(tx, &span, rows_max)).await
            {
                // Fewer rows meet fewer conflicts, and write fewer rows of indexes.
                Err(TableError::Contended | TableError::TooLarge { .. }) if rows_max > 1 => {
                    rows_max /= 2;
                    continue;
                }
                batch => batch?.value,
            };
            converted += batch.converted;
            skipped = skipped.or(batch.skipped);
            let Some(next) = batch.next else { return skipped.map_or(Ok(converted), Err) };
            span.from = next;
            rows_max = BATCH_ROWS_MAX.min(2 * rows_max);
            // A batch without writes has not waited for anything.
            tokio::task::yield_now().await;
        }
    }

    /// Converts the first rows of a span that have no names.
    fn batch(&self, tx: &mut Tx<'_>, span: &Span, rows_max: usize) -> Result<Batch, TableError> {
        tx.check_replica()?;
        let table = self.table.into();
        let mut batch = Batch::default();
        let mut bytes = 0;
        for (scanned, row) in (1..).zip(tx.view.rows.within(self.table, span.clone())) {
            if !has_names(row.form()) {
                bytes += row.bytes().len();
                match (self.encode)(&row) {
                    Ok(value) if has_names(value.1) => {
                        // The read makes a write to this row in the meantime a conflict.
                        tx.row(&table, row.key().to_vec());
                        (self.write)(tx, row.key().to_vec(), value)?;
                        batch.converted += 1;
                    }
                    Ok(_) => {}
                    Err(error) => batch.skipped = batch.skipped.or(Some(error)),
                }
            }
            if batch.converted == rows_max
                || bytes >= BATCH_BYTES_MAX
                || scanned == SCANNED_ROWS_MAX
            {
                batch.next = Some(after(row.key().to_vec()));
                break;
            }
        }
        Ok(batch)
    }
}
