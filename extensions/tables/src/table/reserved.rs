//! Tables for extension crates, such as those of job queues. Their keys and values are plain bytes, they have no indexes,
//! and the program cannot open them.

use std::sync::Arc;

use starlings_runtime::internal::services::NodeForServices;

use crate::error::{TableError, counted};
use crate::proto::View;
use crate::proto::keys::Span;
use crate::proto::row::Row;
use crate::proto::rows::Within;
use crate::service::Tables;
use crate::table::TableStats;
use crate::table::fetch::Direction;
use crate::transaction::{Tx, WRITES_MAX, check_sizes};

/// The name of a reserved table.
#[derive(Debug, Clone)]
pub struct ReservedTable(Arc<str>);

/// A snapshot of the local replica, for reading reserved tables outside of a transaction.
#[derive(Debug, Clone)]
pub struct ReservedSnapshot(Arc<View>);

impl ReservedTable {
    /// The table `starlings.NAME`.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(format!("starlings.{name}").into())
    }

    /// Reads a row.
    ///
    /// # Errors
    /// `NoReplica` on a guest, whose transaction then fetches the row and runs again.
    pub fn get(&self, tx: &mut Tx<'_>, key: &[u8]) -> Result<Option<Row>, TableError> {
        let row = tx.row(&self.0, key.to_vec());
        tx.check_fetched().map(|()| row)
    }

    /// Reads up to `count` rows from the end of the table, with the highest key first.
    ///
    /// # Errors
    /// The same as [`ReservedTable::get`].
    pub fn last(&self, tx: &mut Tx<'_>, count: usize) -> Result<Vec<Row>, TableError> {
        let rows = tx.rows_from(&self.0, Span::default(), Direction::Descending, count);
        tx.check_fetched().map(|()| rows)
    }

    /// Reads the rows whose keys begin with these bytes.
    ///
    /// # Errors
    /// The same as [`ReservedTable::get`].
    pub fn prefix(&self, tx: &mut Tx<'_>, prefix: Vec<u8>) -> Result<Vec<Row>, TableError> {
        let rows = tx.rows(&self.0, Span::beginning_with(prefix), usize::MAX);
        tx.check_fetched().map(|()| rows)
    }

    /// Writes a row, or removes it, without reading it.
    ///
    /// # Errors
    /// `TooLarge`.
    pub fn set(
        &self,
        tx: &mut Tx<'_>,
        key: &[u8],
        value: Option<Vec<u8>>,
    ) -> Result<(), TableError> {
        let value = value.map(|bytes| (bytes, 0));
        check_sizes(key, value.as_ref())?;
        TableError::check_size(counted::WRITES, tx.written + 1, WRITES_MAX)?;
        tx.written += 1;
        tx.write(&self.0, key.to_vec(), value);
        Ok(())
    }
}

impl ReservedSnapshot {
    /// Returns a row.
    #[must_use]
    pub fn get(&self, table: &ReservedTable, key: &[u8]) -> Option<&Row> {
        self.0.rows.get(&table.0, key)
    }

    /// Returns the rows within a span.
    pub fn within(&self, table: &ReservedTable, span: Span) -> Within {
        self.0.rows.within(&table.0, span)
    }

    /// Returns the size of a table, and the version of its last change.
    #[must_use]
    pub fn stats(&self, table: &ReservedTable) -> TableStats {
        TableStats::of(&self.0.rows, &table.0)
    }
}

impl Tables {
    /// Returns `None` on a guest, and until the replica has caught up for the first time.
    #[must_use]
    pub(crate) fn reserved_snapshot(&self) -> Option<ReservedSnapshot> {
        self.shared().view.load_full().map(ReservedSnapshot)
    }

    /// Returns a snapshot with all writes that were acknowledged before this call.
    ///
    /// # Errors
    /// `NoQuorum` or `NoReplica`.
    pub(crate) async fn fresh_reserved_snapshot(&self) -> Result<ReservedSnapshot, TableError> {
        self.fresh_view().await.map(ReservedSnapshot)
    }

    /// Whether other nodes can connect to this node, but do not share its tables.
    #[must_use]
    pub(crate) fn are_private_in_a_cluster(&self) -> bool {
        self.node().has_transport() && self.driver().read(|state| state.list().is_empty())
    }
}

impl Tx<'_> {
    /// The node that runs the transaction.
    #[must_use]
    pub(crate) fn node(&self) -> &starlings_runtime::Node {
        self.tables.node()
    }
}
