//! Removes all rows of a table, or the table itself, in one operation of the log.

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::ordered::OrdSet;

use super::Table;
use crate::error::TableError;
use crate::proto::keys::TableKey;
use crate::proto::wire::Command;
use crate::service::Tables;
use crate::table::catalog::{
    CATALOG, Description, INDEX_TABLES, check_name, index_table, index_tables,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    Rows,
    Table,
}

impl<K: TableKey, V: Serialize + DeserializeOwned> Table<K, V> {
    /// Removes all rows atomically, however many there are. The table's indexes stay, and are empty.
    ///
    /// Each node with a file removes the rows from it in one transaction, and writes pause once they have filled a log of 2
    /// MiB. The pause grows with the smaller of this table and all rows that stay, each row counting as its size plus 1
    /// KiB. It takes seconds if both have hundreds of thousands of rows, or hundreds of megabytes; after 5 s the disk
    /// counts as stuck, and after 8 s locks are lost. To avoid that, remove about a thousand rows per transaction instead.
    ///
    /// # Errors
    /// The same as [`Tables::clear`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the table may still be cleared.
    #[doc(alias("truncate", "delete_all_objects"))]
    pub async fn clear(&self) -> Result<(), TableError> {
        self.raw.tables.clear(self.name()).await.map(drop)
    }
}

impl Tables {
    /// Removes all rows of a table atomically, whatever its types are. Returns `false` if there is no such table.
    ///
    /// # Errors
    /// `BadName`, and those of [`Tables::transaction`].
    pub async fn clear(&self, name: &str) -> Result<bool, TableError> {
        self.remove(name, Removal::Rows).await
    }

    /// Removes a table atomically, with its rows, its indexes and its key type. Returns `false` if there is no such table.
    ///
    /// Handles of the table stay valid: they find no rows, and the next write creates the table again.
    ///
    /// # Errors
    /// The same as [`Tables::clear`].
    #[doc(alias("delete_table"))]
    pub async fn drop_table(&self, name: &str) -> Result<bool, TableError> {
        self.remove(name, Removal::Table).await
    }

    async fn remove(&self, name: &str, removal: Removal) -> Result<bool, TableError> {
        check_name(name)?;
        let removed = self.transaction(|tx| {
            let catalog = CATALOG.into();
            let Some(row) = tx.row(&catalog, name.as_bytes().to_vec()) else { return Ok(false) };
            let indexes = Description::decode(Some(&row))?.map(|it| it.indexes).unwrap_or_default();
            let mut indexes: OrdSet<_> =
                indexes.iter().map(|index| index_table(name, index.name)).collect();
            // Indexes that were removed earlier have left their tables behind.
            indexes.extend(tx.peek(INDEX_TABLES, name.as_bytes()).map_or_else(
                || index_tables(&tx.view.rows, name),
                |fetched| postcard::from_bytes(fetched.value()).unwrap_or_default(),
            ));
            let tables = indexes.iter().map(String::as_str).chain([name]).collect();
            match removal {
                Removal::Rows => tx.command(&Command::Clear(tables)),
                Removal::Table => {
                    tx.write(&catalog, name.as_bytes().to_vec(), None);
                    tx.command(&Command::Drop(tables));
                }
            }
            Ok(true)
        });
        removed.await
    }
}
