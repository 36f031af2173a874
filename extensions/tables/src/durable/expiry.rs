//! The clocks by which request IDs expire, and their deletion: then, or earlier if an operator asks.
//!
//! Each kind and each singleton has a clock, which is a row. Its hosts advance it by the time for which they have seen it unchanged,
//! but by at most [`STEP_MAX`]. Invariant: it never runs faster than real time, and it stands still while no node reaches the store.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

use super::DurableError;
use super::memos::is_memo;
use super::row_store::PAGE_LEN;
use super::stored::{
    EXPIRIES, META, REQUESTS, beginning_with, clock_name, delete, millis, put, take,
};
use super::sweep::SWEEP_INTERVAL;
use crate::error::TableError;
use crate::lock::suspension::suspended;
use crate::proto::keys::{TableKey, after, bytes_of, key_of};
use crate::service::Tables;
use crate::store::{RowRange, StateKey, StoredRow};

/// The name and the time follow this in the key, so that taking the row is a compare-and-swap. Of several rows, the last counts.
const CLOCK: &str = "clock";

/// The most that an outage counts for.
const STEP_MAX: Duration = SWEEP_INTERVAL.saturating_add(Duration::from_secs(1));

/// After how many sweeps any node advances a clock that no host does. That clock has a tenth of its speed, because its hosts may be
/// down instead of gone.
const ABANDONED_SWEEPS: u32 = 12;

pub(super) struct StoreClock {
    name: String,
    reading: Mutex<Reading>,
}

/// The clocks of the kinds that this node has hosted.
#[derive(Default)]
struct Clocks(Mutex<OrdMap<String, Arc<StoreClock>>>);

/// The clock has shown `time_ms` at some moment between the two times of this node.
#[derive(Clone, Copy)]
struct Reading {
    time_ms: u64,
    asked_at: Duration,
    answered_at: Duration,
}

impl Tables {
    /// Deletes up to `count` idempotency keys of a kind with their replies, and returns their number. It begins with those that
    /// expire soonest. For a singleton, pass its name after a slash, as in `"/treasury"`.
    ///
    /// **A retry of a call whose key was deleted runs the handler again.** Use this when keys fill the store, since a lower
    /// `idempotency_secs` applies only to new ones. Lower it afterwards, or the newest keys would expire soonest. The shell's command
    /// is `durable forget-keys`.
    ///
    /// # Errors
    /// `Store`, after which some keys may have been deleted. `Failed` if the store has the [format](Self::durable_format) `Embedded`.
    #[doc(alias("request id", "purge", "RequestIdsFull"))]
    pub async fn forget_idempotency_keys(
        &self,
        kind: &str,
        count: usize,
    ) -> Result<usize, DurableError> {
        if !self.check_for_rows().await? {
            return Ok(0);
        }

        let mut deleted_count = 0;
        let outcome = self.delete_soonest(kind, count, &mut deleted_count).await;
        if deleted_count > 0 {
            tracing::warn!(node = %self.node().name(), kind, count = deleted_count,
                "deleted idempotency keys before their expiry, so a retry of their calls would run again");
        }
        outcome?;
        Ok(deleted_count)
    }

    async fn delete_soonest(
        &self,
        name: &str,
        count: usize,
        deleted_count: &mut usize,
    ) -> Result<(), TableError> {
        // This also includes the keys of a retention that never ends, whose time is `u64::MAX`.
        let mut rest = beginning_with(bytes_of(name));
        let prefix_bytes = expiring_before(name, 0).to.len();

        // Otherwise a large count would go on to delete each new key as soon as it is stored.
        let stored_len = self.measure_rows(EXPIRIES, rest.clone()).await?.len;
        let count = count.min(usize::try_from(stored_len).unwrap_or(usize::MAX));
        while *deleted_count < count {
            let len = PAGE_LEN.min(count - *deleted_count);
            let mut rows = self.read_rows(EXPIRIES, std::slice::from_ref(&rest), len).await?.rows;
            let Some(last) = rows.last() else { break };
            let next = after(last.key.clone());

            // Without its memo, a reminder could take effect twice.
            rows.retain(|row| !is_memo(row.key.get(prefix_bytes..).unwrap_or_default()));
            // If another node has deleted one of these meanwhile, the page is read again.
            if rows.is_empty() || delete_requests(self, &rows, prefix_bytes).await? {
                *deleted_count += rows.len();
                rest.from = next;
            }
        }
        Ok(())
    }
}

impl Reading {
    /// A time that the clock does not pass within `retention`. Its next step may be for time that has passed already.
    fn deadline(self, now: Duration, retention: Duration) -> u64 {
        let ahead = now.saturating_sub(self.asked_at) + STEP_MAX;
        self.time_ms.saturating_add(millis(ahead.saturating_add(retention)))
    }

    /// The time to advance the clock to, unless another node has advanced it since the earlier reading.
    fn next_time(self, earlier: Self) -> Option<u64> {
        let step = millis(self.asked_at.saturating_sub(earlier.answered_at).min(STEP_MAX));
        (self.time_ms == earlier.time_ms && step > 0).then_some(self.time_ms + step)
    }
}

impl StoreClock {
    /// The instances of a kind share their clock. That of a singleton is read anew, since names may come and go.
    pub(super) async fn of(tables: &Tables, actor: &StateKey) -> Result<Arc<Self>, TableError> {
        let name = clock_name(actor);
        let clocks = tables.node().extension(Clocks::default);
        if let Some(clock) = clocks.0.lock().get(&name) {
            return Ok(Arc::clone(clock));
        }

        let (reading, _) = read(tables, &name).await?;
        let clock = Arc::new(Self { name: name.clone(), reading: Mutex::new(reading) });
        if actor.kind.is_empty() {
            return Ok(clock);
        }
        Ok(Arc::clone(clocks.0.lock().entry(name).or_insert(clock)))
    }

    /// The expiry of a request ID that is stored now.
    pub(super) fn deadline(&self, tables: &Tables, retention: Duration) -> u64 {
        self.reading.lock().deadline(now(tables), retention)
    }

    /// A host drives the clock of its kind, even if no actor runs.
    pub(super) async fn drive_kind(tables: &Tables, kind: &str) {
        let actor = StateKey { kind: kind.into(), key: "".into() };
        loop {
            if tables.has_rows()
                && let Ok(clock) = Self::of(tables, &actor).await
            {
                return clock.drive(tables).await;
            }
            sleep(SWEEP_INTERVAL).await;
        }
    }

    pub(super) async fn drive(&self, tables: &Tables) {
        let mut deleting: Option<tokio::task::JoinHandle<_>> = None;
        while !tables.node().is_closing() {
            sleep(SWEEP_INTERVAL).await;

            // The actors report a store that fails. The deletion has its own task, so that it does not slow the clock down.
            if let Ok(Some(time_ms)) = self.advance(tables).await
                && deleting.as_ref().is_none_or(tokio::task::JoinHandle::is_finished)
            {
                deleting =
                    Some(tables.node().run(delete_expired(tables.clone(), self.before(time_ms))));
            }
        }
    }

    fn before(&self, time_ms: u64) -> RowRange {
        expiring_before(&self.name, time_ms)
    }

    /// Returns the new time if this node has advanced the clock. Without request IDs, it stands still.
    async fn advance(&self, tables: &Tables) -> Result<Option<u64>, TableError> {
        let (reading, rows) = read(tables, &self.name).await?;
        let earlier = std::mem::replace(&mut *self.reading.lock(), reading);
        let Some(time_ms) = reading.next_time(earlier) else {
            return Ok(None);
        };
        if tables.read_rows(EXPIRIES, &[self.before(u64::MAX)], 1).await?.rows.is_empty() {
            return Ok(None);
        }

        let mut changes: Vec<_> = rows.into_iter().map(|row| take(META, row.key)).collect();
        changes.push(put(META, bytes_of(&(CLOCK, &self.name, time_ms)), &()));
        if !tables.change_rows(&changes).await? {
            return Ok(None);
        }

        *self.reading.lock() = Reading { time_ms, answered_at: now(tables), ..reading };
        Ok(Some(time_ms))
    }
}

pub(super) async fn drive_abandoned_clocks(tables: &Tables) {
    let mut clocks = OrdMap::<String, StoreClock>::new();
    loop {
        sleep(ABANDONED_SWEEPS * SWEEP_INTERVAL).await;
        let mut earlier = std::mem::take(&mut clocks);
        let mut rest = beginning_with(Vec::new());
        while tables.has_rows()
            && let Some(key) = tables.first_key(EXPIRIES, &rest).await
            && let Some(name) = <String as TableKey>::take(&mut &*key)
        {
            rest.from = beginning_with(bytes_of(&name)).to;
            if let Some(clock) = earlier.remove(&name) {
                if let Ok(Some(time_ms)) = clock.advance(tables).await {
                    let _ = delete_expired(tables.clone(), clock.before(time_ms)).await;
                }
                clocks.insert(name, clock);
            } else if let Ok((reading, _)) = read(tables, &name).await {
                clocks.insert(name.clone(), StoreClock { name, reading: Mutex::new(reading) });
            }
        }
    }
}

async fn read(tables: &Tables, name: &str) -> Result<(Reading, Vec<StoredRow>), TableError> {
    let asked_at = now(tables);
    let rows =
        tables.read_rows(META, &[beginning_with(bytes_of(&(CLOCK, name)))], PAGE_LEN).await?.rows;
    let (.., time_ms) =
        rows.last().and_then(|row| key_of::<(String, String, u64)>(&row.key)).unwrap_or_default();
    Ok((Reading { time_ms, asked_at, answered_at: now(tables) }, rows))
}

fn expiring_before(name: &str, time_ms: u64) -> RowRange {
    RowRange { from: bytes_of(name), to: bytes_of(&(name, time_ms)) }
}

async fn delete_expired(tables: Tables, expired: RowRange) -> Result<(), TableError> {
    loop {
        let page = tables.read_rows(EXPIRIES, std::slice::from_ref(&expired), PAGE_LEN).await?;
        if page.rows.is_empty()
            || !delete_requests(&tables, &page.rows, expired.to.len()).await?
            || !page.has_more
        {
            return Ok(());
        }
    }
}

/// Deletes the IDs of these expiries, in whose keys they follow a prefix. Returns `false`, and deletes none, if one is gone.
///
/// Each expiry is taken, so a deletion that arrives late cannot delete an ID that has been used again.
async fn delete_requests(
    tables: &Tables,
    expiries: &[StoredRow],
    prefix_bytes: usize,
) -> Result<bool, TableError> {
    let mut changes = Vec::new();
    for StoredRow { key, .. } in expiries {
        changes.push(delete(REQUESTS, key.get(prefix_bytes..).unwrap_or_default().to_vec()));
        changes.push(take(EXPIRIES, key.clone()));
    }
    tables.change_rows(&changes).await
}

fn now(tables: &Tables) -> Duration {
    tables.driver().now() + suspended()
}
