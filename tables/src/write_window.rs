//! The room for the writes of one node that have no outcome yet.

use tokio::sync::OwnedSemaphorePermit;

use crate::error::TableError;
use crate::fair_queue::{FairQueue, Limits};
use crate::proto::{REQUESTS_BYTES_MAX, REQUESTS_MAX, WAIT_MAX};

#[derive(Debug)]
pub(crate) struct WriteWindow(FairQueue);

impl Default for WriteWindow {
    fn default() -> Self {
        Self(FairQueue::new(Limits {
            writes: REQUESTS_MAX,
            bytes: REQUESTS_BYTES_MAX,
            stall: WAIT_MAX,
        }))
    }
}

impl WriteWindow {
    /// Waits for room for a write of this size, for as long as earlier writes get outcomes.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, TableError> {
        if let Some(permit) = self.0.try_reserve(bytes) {
            return Ok(permit);
        }
        // Boxed, to keep the future of every write small.
        Box::pin(self.0.reserve(bytes)).await.ok_or(TableError::Overloaded)
    }

    /// A write was committed or refused by the group.
    pub(crate) fn note_outcome(&self) {
        self.0.note_progress();
    }
}
