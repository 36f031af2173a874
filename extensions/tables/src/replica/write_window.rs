//! The room for the writes of one node that have no outcome yet.
//!
//! Writers that find no room wait in a queue. Only a limited number of ordinary writers are in that queue at once, and the rest
//! wait to be admitted. Saved state has a limit of its own and needs no admission, so it never waits for a whole burst.

use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::TableError;
use crate::proto::{REQUESTS_BYTES_MAX, REQUESTS_MAX, WAIT_MAX};
use crate::replica::fair_queue::{FairQueue, Limits};

/// Most bytes of ordinary writes that may be queued ahead of a write of saved state, measured as in the window. This is
/// a quarter of the window, which is enough to refill the room that one commit frees.
const ADMITTED_BYTES_MAX: usize = REQUESTS_BYTES_MAX / 4;

/// Who waits for room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Ordinary,
    SavedState,
}

#[derive(Debug)]
pub(crate) struct WriteWindow {
    room: FairQueue,
    admission: Semaphore,
}

impl Default for WriteWindow {
    fn default() -> Self {
        let limits = Limits { writes: REQUESTS_MAX, bytes: REQUESTS_BYTES_MAX, stall: WAIT_MAX };
        Self { room: FairQueue::new(limits), admission: Semaphore::new(ADMITTED_BYTES_MAX) }
    }
}

impl WriteWindow {
    /// Waits for room for a write of this size, for as long as earlier writes get outcomes.
    pub(crate) async fn reserve(
        &self,
        bytes: usize,
        kind: WriteKind,
    ) -> Result<OwnedSemaphorePermit, TableError> {
        if self.admission.available_permits() == ADMITTED_BYTES_MAX
            && let Some(permit) = self.room.try_reserve(bytes)
        {
            return Ok(permit);
        }
        let waiting = self.room.unless_stalled(async {
            let _admitted = match kind {
                WriteKind::Ordinary => {
                    let weight = self.room.permits_for(bytes.min(ADMITTED_BYTES_MAX));
                    Some(self.admission.acquire_many(weight).await.ok()?)
                }
                WriteKind::SavedState => None,
            };
            self.room.acquire(bytes).await
        });
        // Boxed, to keep the future of every write small.
        Box::pin(waiting).await.flatten().ok_or(TableError::Overloaded)
    }

    /// The time since the last outcome of a write.
    pub(crate) fn since_outcome(&self) -> Duration {
        self.room.since_progress()
    }

    /// A write was committed or refused by the group.
    pub(crate) fn note_outcome(&self) {
        self.room.note_progress();
    }
}
