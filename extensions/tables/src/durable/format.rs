//! Which [`DurableFormat`] a store has, and the switch to rows.
//!
//! Invariant: an instance reads the format after its takeover. So once an actor has used rows, all its later instances do.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use tokio::time::{sleep, timeout};

use super::DurableError;
use super::stored::{META, put};
use super::sweep::SWEEP_INTERVAL;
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
    has_advised: AtomicBool,
    deciding: tokio::sync::Mutex<()>,
}

impl Tables {
    /// Returns how this node's tables or database keep the messages and idempotency keys of durable actors.
    ///
    /// # Errors
    /// `NoQuorum` or `Database`.
    pub async fn durable_format(&self) -> Result<DurableFormat, TableError> {
        if self.database().is_none() {
            self.catch_up().await?;
        }
        self.read_format().await
    }

    /// Switches a store of release 0.1.4 to [`DurableFormat::Rows`], for good. Call it on any node.
    ///
    /// Durable actors may be in use: each restarts once, as for a move. After 10 s, this moves the messages that are still in
    /// outboxes, even if no node can start their senders, and returns the number of those senders. The hosts of each kind convert
    /// the rest of its records in the background. Nodes of 0.1.4 that return cannot use the store.
    ///
    /// # Errors
    /// After `Store`, the store may have been switched, so call this again.
    /// A [`Store`](crate::store::Store) that has no rows always fails in that way.
    #[doc(alias("migrate", "upgrade"))]
    pub async fn switch_durable_format(&self) -> Result<u64, DurableError> {
        if self.durable_format().await? != DurableFormat::Rows {
            self.raise_to_rows().await?;
        }

        // A conversion replaces a running instance, so the hosts get the time to notice the switch and to finish their commits.
        sleep(2 * SWEEP_INTERVAL).await;
        Ok(self.convert_outboxes().await?)
    }

    /// Whether this node has seen that the store has rows.
    pub(super) fn has_rows(&self) -> bool {
        self.known_format().has_rows.load(SeqCst)
    }

    /// The same, after a look at the store.
    pub(super) async fn check_for_rows(&self) -> bool {
        self.has_rows() || matches!(self.durable_format().await, Ok(DurableFormat::Rows))
    }

    /// Returns whether an instance that has just taken its record over must use rows. It decides the format of a new store.
    pub(super) async fn must_use_rows(&self) -> Result<bool, TableError> {
        let known = self.known_format();
        if self.read_format().await? == DurableFormat::Undecided {
            let _deciding =
                timeout(WAIT_MAX, known.deciding.lock()).await.map_err(|_| self.store_trouble())?;
            if self.read_format().await? == DurableFormat::Undecided {
                self.raise_to_rows().await?;
            }
        }

        let has_rows = known.has_rows.load(SeqCst);
        if !has_rows && !known.has_advised.swap(true, SeqCst) {
            tracing::warn!(node = %self.node().name(),
                "the store keeps durable messages and idempotency keys in the format of 0.1.4, which has low limits: if the store supports rows, run `durable switch` in the shell, or call `switch_durable_format`");
        }
        Ok(has_rows)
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
