//! The store's clock, by which request IDs expire, and the task that deletes them.
//!
//! The clock is a row. A node advances it by the time for which the node has seen it unchanged, but by at most [`STEP_MAX`].
//! Invariant: it never runs faster than real time. It ignores wall clocks, and stands still during an outage.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::row_store::PAGE_LEN;
use super::stored::{EXPIRIES, META, REQUESTS, beginning_with, millis, put, take};
use super::sweep::SWEEP_INTERVAL;
use crate::error::TableError;
use crate::proto::keys::{bytes_of, key_of};
use crate::service::Tables;
use crate::store::{RowAction, RowChange, RowRange, StoredRow};
use crate::suspension::suspended;

/// The time follows this in the key, so that taking the row is a compare-and-swap. Of several rows, the last counts.
const CLOCK: &str = "clock";

/// The most that an outage counts for.
const STEP_MAX: Duration = SWEEP_INTERVAL.saturating_add(Duration::from_secs(1));

/// A node's latest reading of the clock.
#[derive(Default)]
pub(super) struct StoreClock(Mutex<Option<Reading>>);

/// The clock has shown `time_ms` at some moment between the two times of this node.
#[derive(Clone, Copy, Default)]
struct Reading {
    time_ms: u64,
    asked_at: Duration,
    answered_at: Duration,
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
    /// Returns the node's clock, which has a reading. The first call starts the task.
    pub(super) async fn of(tables: &Tables) -> Result<Arc<Self>, TableError> {
        let clock = tables.node().extension(Self::default);
        if clock.0.lock().is_none() {
            let (reading, _) = read(tables).await?;
            if clock.0.lock().replace(reading).is_none() {
                tables.node().run(Arc::clone(&clock).drive(tables.clone()));
            }
        }
        Ok(clock)
    }

    /// The expiry of a request ID that is stored now.
    pub(super) fn deadline(&self, tables: &Tables, retention: Duration) -> u64 {
        self.0.lock().unwrap_or_default().deadline(now(tables), retention)
    }

    async fn drive(self: Arc<Self>, tables: Tables) {
        let mut deleting: Option<tokio::task::JoinHandle<_>> = None;
        while !tables.node().is_closing() {
            sleep(SWEEP_INTERVAL).await;

            // The actors report a store that fails. The deletion has its own task, so that it does not slow the clock down.
            if let Ok(Some(time_ms)) = self.advance(&tables).await
                && deleting.as_ref().is_none_or(tokio::task::JoinHandle::is_finished)
            {
                deleting = Some(tables.node().run(delete_expired(tables.clone(), time_ms)));
            }
        }
    }

    /// Returns the new time if this node has advanced the clock. A store without request IDs is not written to.
    async fn advance(&self, tables: &Tables) -> Result<Option<u64>, TableError> {
        let (reading, rows) = read(tables).await?;
        let earlier = self.0.lock().replace(reading);
        let Some(time_ms) = earlier.and_then(|earlier| reading.next_time(earlier)) else {
            return Ok(None);
        };
        if tables.read_rows(EXPIRIES, &[before(u64::MAX)], 1).await?.rows.is_empty() {
            return Ok(None);
        }

        let mut changes: Vec<_> = rows.into_iter().map(|row| take(META, row.key)).collect();
        changes.push(put(META, bytes_of(&(CLOCK, time_ms)), &()));
        if !tables.change_rows(&changes).await? {
            return Ok(None);
        }

        *self.0.lock() = Some(Reading { time_ms, answered_at: now(tables), ..reading });
        Ok(Some(time_ms))
    }
}

async fn read(tables: &Tables) -> Result<(Reading, Vec<StoredRow>), TableError> {
    let asked_at = now(tables);
    let rows = tables.read_rows(META, &[beginning_with(bytes_of(CLOCK))], PAGE_LEN).await?.rows;
    let (_, time_ms) =
        rows.last().and_then(|row| key_of::<(String, u64)>(&row.key)).unwrap_or_default();
    Ok((Reading { time_ms, asked_at, answered_at: now(tables) }, rows))
}

/// Each expiry is taken, so a deletion that arrives late cannot delete an ID that has been used again.
async fn delete_expired(tables: Tables, time_ms: u64) -> Result<(), TableError> {
    loop {
        let page = tables.read_rows(EXPIRIES, &[before(time_ms)], PAGE_LEN).await?;
        let mut changes = Vec::new();
        for row in page.rows {
            let key = row.key.get(size_of::<u64>()..).unwrap_or_default().to_vec();
            changes.push(RowChange { table: REQUESTS, key, action: RowAction::Delete });
            changes.push(take(EXPIRIES, row.key));
        }

        if changes.is_empty() || !tables.change_rows(&changes).await? || !page.has_more {
            return Ok(());
        }
    }
}

fn before(time_ms: u64) -> RowRange {
    RowRange { from: Vec::new(), to: bytes_of(&time_ms) }
}

fn now(tables: &Tables) -> Duration {
    tables.driver().now() + suspended()
}
