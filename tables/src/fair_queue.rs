//! Backpressure for writers: they wait, first come first served, until the node has room for another unfinished write.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::error::TableError;
use crate::proto::{REQUESTS_BYTES_MAX, REQUESTS_MAX, WAIT_MAX};

/// The least room that a write takes. Bytes. With it, one semaphore enforces both the count and the size of the writes.
const WRITE_BYTES_MIN: usize = REQUESTS_BYTES_MAX / REQUESTS_MAX;

/// The room for the writes of one node that have no outcome yet.
#[derive(Debug)]
pub(crate) struct WriteWindow {
    bytes: Arc<Semaphore>,
    /// How many writes have got an outcome. Waiting writers see by it whether the queue moves.
    outcomes: AtomicU64,
}

impl Default for WriteWindow {
    fn default() -> Self {
        Self { bytes: Arc::new(Semaphore::new(REQUESTS_BYTES_MAX)), outcomes: AtomicU64::new(0) }
    }
}

impl WriteWindow {
    /// Waits for room for a write of this size, for as long as earlier writes get outcomes.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, TableError> {
        let bytes = u32::try_from(bytes.max(WRITE_BYTES_MIN)).unwrap_or(u32::MAX);
        if let Ok(permit) = Arc::clone(&self.bytes).try_acquire_many_owned(bytes) {
            return Ok(permit);
        }
        // Boxed, to keep the future of every write small.
        Box::pin(self.wait_for_room(bytes)).await
    }

    async fn wait_for_room(&self, bytes: u32) -> Result<OwnedSemaphorePermit, TableError> {
        let mut room = std::pin::pin!(Arc::clone(&self.bytes).acquire_many_owned(bytes));
        loop {
            let outcomes = self.outcomes.load(Ordering::Relaxed);
            match timeout(WAIT_MAX, &mut room).await {
                Ok(permit) => return permit.map_err(|_| TableError::Closed),
                Err(_) if self.outcomes.load(Ordering::Relaxed) != outcomes => {}
                Err(_) => return Err(TableError::Overloaded),
            }
        }
    }

    /// A write was committed or refused by the group. One that has merely timed out does not count.
    pub(crate) fn note_outcome(&self) {
        self.outcomes.fetch_add(1, Ordering::Relaxed);
    }
}
