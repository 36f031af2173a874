//! The node's queue for the takeovers and commits of saved state.
//!
//! A node may start or stop a million actors at once. Together they use at most half of the node's open writes and half
//! of their bytes, so locks and the program's own transactions do not queue behind all of them.

use std::sync::Arc;

use starlings_runtime::AnyPid;
use starlings_runtime::internal::hosting::NodeForHosting;
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::OwnedSemaphorePermit;

use crate::error::TableError;
use crate::replica::fair_queue::{FairQueue, Limits};
use crate::retries::OUTAGE_MAX;
use crate::service::Tables;

/// Most writes of saved state that one node has in flight, which is half of its limit for all writes. Further ones
/// wait.
const SAVES_MAX: usize = 512;

/// The limit on their total size in bytes, which is half of the node's limit.
const SAVES_BYTES_MAX: usize = 8 << 20;

/// Shared by all instances on one node.
struct Queue(FairQueue);

/// The permission to have one write in flight.
pub(crate) struct WritePermit {
    queue: Arc<Queue>,
    _permit: OwnedSemaphorePermit,
}

impl WritePermit {
    /// Waits behind earlier writes for as long as they make progress. If the actor is starting, the wait does not count
    /// towards its timeout.
    pub(crate) async fn wait(
        tables: &Tables,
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
        Ok(Self { queue, _permit })
    }

    /// Awaits an operation on the store.
    pub(crate) async fn run<T>(
        &self,
        operation: impl Future<Output = Result<T, TableError>>,
    ) -> Result<T, TableError> {
        operation.await.inspect(|_| self.queue.0.note_progress())
    }
}
