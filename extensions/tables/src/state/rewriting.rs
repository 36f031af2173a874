//! Converts saved states that are stored by position to the named encoding, so that their type can change.

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::internal::services::{NodeForServices, ReadBack};

use crate::durable::record::{Parts, join, split};
use crate::error::TableError;
use crate::proto::keys::{Span, bytes_of};
use crate::proto::tree::Item as _;
use crate::service::Tables;
use crate::table::TableStats;
use crate::table::catalog::STATES;
use crate::value::rewrite::Rewrite;
use crate::value::state_text;

impl Tables {
    /// Like [`Table::rewrite`](crate::Table::rewrite), for the saved states of the keyed actors of one kind.
    ///
    /// `T` is the type that they pass to [`saved`](crate::SaveState::saved). Running actors keep the ownership of their
    /// states, and no actor is started.
    ///
    /// This method, `rewrite_singleton_state` and `saved_state_stats` work only on states in the tables, not in a
    /// database.
    ///
    /// # Errors
    /// The same as [`Table::rewrite`](crate::Table::rewrite).
    pub async fn rewrite_keyed_states<T: Serialize + DeserializeOwned>(
        &self,
        kind: &str,
    ) -> Result<usize, TableError> {
        self.rewrite_states::<T>(bytes_of(kind)).await
    }

    /// Like [`Tables::rewrite_keyed_states`], for the saved state of the actor with this cluster name or strong name.
    ///
    /// # Errors
    /// The same as [`Table::rewrite`](crate::Table::rewrite).
    pub async fn rewrite_singleton_state<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<usize, TableError> {
        self.rewrite_states::<T>(bytes_of(&("", name))).await
    }

    /// The number and size of the saved states of all actors, and how many of them are stored without names.
    ///
    /// # Errors
    /// `NoQuorum` until this node's replica has been up to date once.
    pub fn saved_state_stats(&self) -> Result<TableStats, TableError> {
        Ok(TableStats::of(&self.view()?.rows, STATES))
    }

    /// Converts the saved states whose keys begin with these bytes.
    async fn rewrite_states<T: Serialize + DeserializeOwned>(
        &self,
        prefix: Vec<u8>,
    ) -> Result<usize, TableError> {
        let rewrite = Rewrite {
            tables: self,
            table: STATES,
            encode: &|row| {
                let Parts { state, ledger } = split(row.value(), row.form());
                let (bytes, form) = state.unwrap_or_default();
                let state = self.node().read_kept::<T>(bytes, form).map_err(TableError::BadValue);
                let encoded = state
                    .and_then(|state| self.encode_value(&state, &[ReadBack::unchanged::<T>()]))
                    .map(|state| join(Some(&state), ledger).unwrap_or(state));
                encoded.map_err(|error| error.about(|| state_text(row.key())))
            },
            write: &|tx, key, value| {
                tx.write(&STATES.into(), key, Some(value));
                Ok(())
            },
        };
        rewrite.run(Span::beginning_with(prefix)).await
    }
}
