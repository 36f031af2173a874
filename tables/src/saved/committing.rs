//! Commits the transactions of saved state. They wait for room in order, and settle unknown outcomes themselves.
//!
//! A node may start or stop a million actors at once. Together they use at most half of the node's open writes and half
//! of their bytes, so locks and the program's own transactions do not queue behind all of them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::AnyPid;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::error::{TableError, Unsettled};
use crate::proto::Cause;
use crate::service::Tables;
use crate::transaction::Tx;

/// Writes of saved state that one node has in flight. Count. Half of all its open writes; further ones wait.
const SAVES_MAX: usize = 512;

/// A write counts once more for each of these. Bytes. So all in flight have at most 8 MiB, half of the node's limit.
const PERMIT_BYTES: usize = 16 << 10;

/// How long a write of saved state waits for slow voters or an unknown outcome, and how long it waits for room while no other one
/// is committed. 15 s: that outlasts the election after a leader has fallen silent.
const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// Shared by all instances on one node.
struct Queue {
    permits: Arc<Semaphore>,
    committed_at: Mutex<Instant>,
}

/// The permission to have one write in flight.
pub(super) struct Room<'a> {
    tables: &'a Tables,
    queue: Arc<Queue>,
    _permit: OwnedSemaphorePermit,
}

impl<'a> Room<'a> {
    /// Waits behind earlier writes for as long as they make progress. If the actor is starting, the wait does not count
    /// towards its timeout.
    pub(super) async fn wait(
        tables: &'a Tables,
        actor: &AnyPid,
        bytes: usize,
    ) -> Result<Self, TableError> {
        let mut progress_at = Instant::now();
        let queue = tables.node().extension(|| Queue {
            permits: Arc::new(Semaphore::new(SAVES_MAX)),
            committed_at: Mutex::new(progress_at),
        });
        let is_full = queue.permits.available_permits() == 0;
        let _queued = is_full.then(|| tables.node().queue_start(actor));
        let count = (1 + bytes / PERMIT_BYTES).min(SAVES_MAX) as u32;
        let mut permit = pin!(Arc::clone(&queue.permits).acquire_many_owned(count));
        loop {
            if let Ok(permit) = timeout_at(progress_at + OUTAGE_MAX, &mut permit).await {
                let _permit = permit.map_err(|_| TableError::Closed)?;
                return Ok(Self { tables, queue, _permit });
            }
            let committed_at = *queue.committed_at.lock();
            if committed_at <= progress_at {
                return Err(tables.trouble());
            }
            progress_at = committed_at;
        }
    }

    /// Runs a transaction. If its outcome is unknown, waits for it, and runs the transaction again if it was not committed.
    pub(super) async fn commit<T>(
        self,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let deadline = Instant::now() + OUTAGE_MAX;
        loop {
            let mut value = None;
            let transaction = self.tables.transaction(|tx| body(tx).map(|it| value = Some(it)));
            let is_committed = match transaction.await {
                Ok(()) => true,
                Err(TableError::Unknown(unsettled)) => settle(unsettled, deadline).await?,
                // The voters are connected, and may only be slow with a burst or with their disks.
                Err(TableError::NoQuorum(Cause::Electing | Cause::Stuck(_))) => false,
                Err(error) => return Err(error),
            };
            if let Some(value) = value.filter(|_| is_committed) {
                *self.queue.committed_at.lock() = Instant::now();
                return Ok(value);
            }
            if deadline <= Instant::now() {
                return Err(self.tables.trouble());
            }
        }
    }
}

async fn settle(mut unsettled: Unsettled, deadline: Instant) -> Result<bool, TableError> {
    loop {
        match unsettled.settle().await {
            Err(TableError::Unknown(again)) if Instant::now() < deadline => unsettled = again,
            outcome => return outcome,
        }
    }
}
