//! Commits the transactions of saved state. They wait for room in order, and settle unknown outcomes themselves.
//!
//! A node may start or stop a million actors at once. Together they use at most half of the node's open writes and half
//! of their bytes, so locks and the program's own transactions do not queue behind all of them.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::AnyPid;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::error::{PendingWrite, TableError};
use crate::fair_queue::{FairQueue, Limits};
use crate::proto::NoQuorumCause;
use crate::service::Tables;
use crate::transaction::Tx;
use crate::write_window::WriteKind;

/// Most writes of saved state that one node has in flight, which is half of its limit for all writes. Further ones
/// wait.
const SAVES_MAX: usize = 512;

/// The limit on their total size in bytes, which is half of the node's limit.
const SAVES_BYTES_MAX: usize = 8 << 20;

/// How long a write of saved state waits for slow voters or an unknown outcome, and how long it waits for room while no other one
/// is committed. 15 s: that outlasts the election after a leader has fallen silent. Without a limit, an actor on a minority
/// node would block in its handler, and answer no read until the partition heals.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// Shared by all instances on one node.
struct Queue(FairQueue);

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
        let limits = Limits { writes: SAVES_MAX, bytes: SAVES_BYTES_MAX, stall: OUTAGE_MAX };
        let queue = tables.node().extension(|| Queue(FairQueue::new(limits)));
        let _permit = match queue.0.try_reserve(bytes) {
            Some(permit) => permit,
            None => {
                let _queued = tables.node().queue_start(actor);
                queue.0.reserve(bytes).await.ok_or_else(|| tables.store_trouble())?
            }
        };
        Ok(Self { tables, queue, _permit })
    }

    /// Awaits an operation on a database.
    pub(super) async fn run<T>(
        self,
        operation: impl Future<Output = Result<T, TableError>>,
    ) -> Result<T, TableError> {
        operation.await.inspect(|_| self.queue.0.note_progress())
    }

    /// Runs a transaction. If its outcome is unknown, waits for it, and runs the transaction again if it was not committed.
    pub(super) async fn commit<T>(
        self,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let deadline = Instant::now() + OUTAGE_MAX;
        loop {
            let mut value = None;
            let transaction = self.tables.transaction(|tx| {
                tx.kind = WriteKind::SavedState;
                body(tx).map(|it| value = Some(it))
            });
            let is_committed = match transaction.await {
                Ok(()) => true,
                Err(TableError::Unknown(unsettled)) => settle(unsettled, deadline).await?,
                // The voters may only be slow with a burst or with their disks, and the node's other writes may fill its queue.
                Err(
                    TableError::NoQuorum(NoQuorumCause::Electing | NoQuorumCause::Stuck(_))
                    | TableError::Overloaded,
                ) => false,
                Err(error) => return Err(error),
            };
            if let Some(value) = value.filter(|_| is_committed) {
                self.queue.0.note_progress();
                return Ok(value);
            }
            if deadline <= Instant::now() {
                return Err(self.tables.trouble());
            }
        }
    }
}

async fn settle(mut unsettled: PendingWrite, deadline: Instant) -> Result<bool, TableError> {
    loop {
        match unsettled.settle().await {
            Err(TableError::Unknown(again)) if Instant::now() < deadline => unsettled = again,
            outcome => return outcome,
        }
    }
}
