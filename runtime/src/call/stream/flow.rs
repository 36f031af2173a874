//! Tells a stream that is making progress, which a drain waits for, from an idle subscription.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::call::CALL_TIMEOUT_DEFAULT;
use crate::drain::PendingReplies;
use crate::scheduling::running::current_actor;

/// What the sender of a stream records. It reads no clock, which would slow down every item.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    has_new_items: AtomicBool,
    is_fed_by_task: AtomicBool,
}

/// Exists until the reader has all of a stream, or has left.
#[derive(Debug)]
pub(crate) struct OwedStream {
    flow: Weak<Flow>,
    /// When the stream was opened, or a drain last found new items.
    active_at: Mutex<Instant>,
    _pending: Arc<PendingReplies>,
}

impl Flow {
    #[inline]
    pub(super) fn note_item(&self) {
        if !self.has_new_items.load(Relaxed) {
            self.has_new_items.store(true, Relaxed);
            self.is_fed_by_task.store(current_actor().is_none(), Relaxed);
        }
    }
}

impl OwedStream {
    pub(crate) fn new(flow: &Arc<Flow>, pending: Arc<PendingReplies>) -> Self {
        Self { flow: Arc::downgrade(flow), active_at: Instant::now().into(), _pending: pending }
    }

    /// Whether the stream is complete but unread, or has a producer and has been silent for less than a call may be.
    pub(crate) fn is_work(&self, has_background_work: bool) -> bool {
        let Some(flow) = self.flow.upgrade() else { return true };
        let mut active_at = self.active_at.lock();
        if flow.has_new_items.swap(false, Relaxed) {
            *active_at = Instant::now();
        }
        (has_background_work || flow.is_fed_by_task.load(Relaxed))
            && active_at.elapsed() < CALL_TIMEOUT_DEFAULT
    }
}
