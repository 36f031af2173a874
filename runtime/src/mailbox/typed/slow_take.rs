//! Takes the next batch from a mailbox that has a stop request, waiting senders, or messages from other nodes.

use std::task::{Context, Poll};

use super::{LockedQueue, Mailbox, State};
use crate::lazy::SmallReason;
use crate::mailbox::Item;
use crate::mailbox::queue::Queue;

impl State {
    /// Whether taking a batch involves more than swapping the queues. Recording the size of a message from another node makes
    /// `may_have_backpressure` true, so the fast path has no bytes to account for.
    #[inline(always)]
    pub(super) fn needs_slow_take(&self) -> bool {
        self.may_have_backpressure() || self.stopping.is_requested()
    }
}

impl<M: Send + 'static> Mailbox<M> {
    /// Like [`Mailbox::take_queue`], but first obeys a stop request, and afterwards wakes the senders for which there is room.
    #[inline(never)]
    pub(super) fn take_slow_path(
        &self,
        mut locked: LockedQueue<'_, M>,
        batch: &mut Queue<Item<M>>,
        task: &Context<'_>,
    ) -> Poll<Result<(), SmallReason>> {
        let has_queued = !locked.queue.is_empty();
        if locked.state.stopping.is_requested()
            && let Some(reason) = locked.state.stopping.close_if_due(has_queued)
        {
            return Poll::Ready(Err(reason));
        }

        // Messages from other nodes count against a byte limit until they are handled, so their size moves with them.
        locked.state.move_queue_bytes_to_batch();
        let polled = self.take_queue(&mut locked, batch, task);

        if !locked.state.pressure.waiting.is_empty() {
            let senders = self.take_waiters_for_batch(&mut locked.state);
            drop(locked);
            senders.wake(self);
        }
        polled
    }
}
