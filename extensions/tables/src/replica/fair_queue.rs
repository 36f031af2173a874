//! Backpressure for writers: they wait for room, first come first served, for as long as earlier writes make progress.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Limits the number and the total size of writes that are in flight.
#[derive(Debug)]
pub(crate) struct FairQueue {
    limits: Limits,
    bytes: Arc<Semaphore>,
    progress_at: Mutex<Instant>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) writes: usize,
    pub(crate) bytes: usize,
    /// How long a writer waits while no other write makes progress.
    pub(crate) stall: Duration,
}

impl FairQueue {
    pub(crate) fn new(limits: Limits) -> Self {
        let bytes = Arc::new(Semaphore::new(limits.bytes));
        Self { limits, bytes, progress_at: Mutex::new(Instant::now()) }
    }

    /// Takes room for a write of this size if there is some, and nobody waits for it.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.bytes).try_acquire_many_owned(self.permits_for(bytes)).ok()
    }

    /// Waits for room for a write of this size. Returns `None` if the queue has stalled.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.unless_stalled(self.acquire(bytes)).await?
    }

    /// Like [`FairQueue::reserve`], but waits even if the queue has stalled.
    pub(crate) async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.bytes).acquire_many_owned(self.permits_for(bytes)).await.ok()
    }

    /// Awaits a future for as long as this queue makes progress.
    pub(crate) async fn unless_stalled<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        let mut waiting_since = Instant::now();
        loop {
            if let Ok(output) = timeout_at(waiting_since + self.limits.stall, &mut future).await {
                return Some(output);
            }
            let progress_at = *self.progress_at.lock();
            if progress_at <= waiting_since {
                return None;
            }
            waiting_since = progress_at;
        }
    }

    /// Tells the waiting writers that the queue moves. A write that has merely timed out does not count.
    pub(crate) fn note_progress(&self) {
        *self.progress_at.lock() = Instant::now();
    }

    pub(crate) fn since_progress(&self) -> Duration {
        self.progress_at.lock().elapsed()
    }

    /// Each write counts as at least its share of the bytes, so that one semaphore enforces both limits.
    pub(crate) fn permits_for(&self, bytes: usize) -> u32 {
        let Limits { writes, bytes: bytes_max, .. } = self.limits;
        u32::try_from(bytes.clamp(bytes_max / writes, bytes_max)).unwrap_or(u32::MAX)
    }
}
