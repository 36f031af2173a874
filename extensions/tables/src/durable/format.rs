//! Which [`DurableFormat`] a store has, and the switch to rows. [`conversion`](super::conversion) then converts the records.
//!
//! Invariant: an instance handles no message until the store has rows. The switch cannot be undone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use starlings_runtime::internal::services::NodeForServices;
use tokio::time::timeout;

use super::DurableError;
use super::stored::{META, put};
use crate::database::Purpose;
use crate::error::TableError;
use crate::proto::keys::Span;
use crate::proto::{View, WAIT_MAX};
use crate::service::Tables;
use crate::store::DurableFormat;
use crate::table::catalog::{DURABLE_META, HAS_ROWS, IS_NEW, LIVES, STATES, STAYS_EMBEDDED};
use crate::table::fetch::{Direction, Wanted};

/// What a node knows of the format.
#[derive(Default)]
struct Known {
    has_rows: AtomicBool,
    deciding: tokio::sync::Mutex<()>,
}

impl Tables {
    /// Returns how this node's tables or database keep the messages and idempotency keys of durable actors.
    ///
    /// A node that runs durable actors switches its store to `Rows` for good, and converts the records in the background.
    ///
    /// # Errors
    /// `NoQuorum` or `Database`.
    pub async fn durable_format(&self) -> Result<DurableFormat, TableError> {
        if self.database().is_none() {
            self.catch_up().await?;
        }
        self.read_format().await
    }

    /// Whether this node has seen that the store has rows.
    pub(super) fn has_rows(&self) -> bool {
        self.known_format().has_rows.load(SeqCst)
    }

    /// For an operator's request, which must not switch the store. Returns `false` if no durable actor has used the store.
    pub(super) async fn check_for_rows(&self) -> Result<bool, DurableError> {
        match self.durable_format().await? {
            DurableFormat::Rows => Ok(true),
            DurableFormat::Undecided => Ok(false),
            DurableFormat::Embedded => Err(DurableError::Failed(
                "the store is not switched to rows: start a node that runs durable actors, which switches it".to_owned(),
            )),
        }
    }

    /// Switches the store to rows, unless it has them. The caller must have written to the store, or read it with a quorum.
    pub(super) async fn switch_to_rows(&self) -> Result<(), TableError> {
        if self.read_format().await? == DurableFormat::Rows {
            return Ok(());
        }

        let known = self.known_format();
        let _deciding =
            timeout(WAIT_MAX, known.deciding.lock()).await.map_err(|_| self.store_trouble())?;
        match self.read_format().await? {
            DurableFormat::Rows => return Ok(()),
            DurableFormat::Undecided => {}
            DurableFormat::Embedded => {
                tracing::info!(node = %self.node().name(), "switching the store of durable actors to rows");
            }
        }
        self.raise_to_rows().await
    }

    /// Reads the format as of this node's latest write, or later.
    async fn read_format(&self) -> Result<DurableFormat, TableError> {
        if self.has_rows() {
            return Ok(DurableFormat::Rows);
        }

        let format = if let Some(database) = self.database() {
            database.begin().insist(Purpose::Read, || database.store.durable_format()).await?
        } else {
            let mut wanted = Wanted::default();
            for key in [HAS_ROWS, STAYS_EMBEDDED, IS_NEW] {
                wanted.add_key(DURABLE_META, key);
            }
            wanted.add_range(STATES, Span::default(), Direction::Ascending, 1);
            format_in(&self.source(&wanted).await?.view)
        };
        self.known_format().has_rows.fetch_or(format == DurableFormat::Rows, SeqCst);
        Ok(format)
    }

    async fn raise_to_rows(&self) -> Result<(), TableError> {
        if let Some(database) = self.database() {
            let raise = || database.store.raise_durable_format(DurableFormat::Rows);
            database.begin().insist(Purpose::Write, raise).await?;
        } else {
            self.change_rows(&[put(META, HAS_ROWS.to_vec(), &())]).await?;
        }
        self.read_format().await.map(drop)
    }

    fn known_format(&self) -> Arc<Known> {
        self.node().extension(Known::default)
    }
}

pub(super) fn format_in(View { rows, .. }: &View) -> DurableFormat {
    let has = |key| rows.get(DURABLE_META, key).is_some();
    // An excerpt shows only whether there is a state.
    let is_new = has(IS_NEW) || (rows.table(LIVES).is_none() && rows.table(STATES).is_none());
    if has(HAS_ROWS) {
        DurableFormat::Rows
    } else if is_new && !has(STAYS_EMBEDDED) {
        DurableFormat::Undecided
    } else {
        DurableFormat::Embedded
    }
}
