//! Decides when a lane's writer lets other tasks and threads run. This affects only speed.
//!
//! [`Batching`] waits before a write of short messages, so that more of them fit in. [`Pace`] yields between the writes of long
//! messages, so that they do not delay short ones.

use starlings_runtime::Requeue;
use starlings_runtime::internal::services::Platform;
use starlings_runtime::internal::transport::{Last, RequeueForTransport};

use super::fragments::Frame;
use crate::session::Session;

/// Waits for `future`, and gives up the task's cooperative budget whenever it is pending.
///
/// A task that the writer has woken then runs on this thread. Otherwise, every fourth message of one sender wakes a
/// thread that finds nothing to do.
pub(super) fn give_up_budget_while_pending<F: Future>(
    future: F,
) -> impl Future<Output = F::Output> {
    Last::new(future, || true)
}

/// For how many writes after a busy write the lane still counts as busy.
const BUSY_WRITES: u32 = 16;

/// The size of a write, in bytes, from which it pays to run the writer on a different thread than the sender. That
/// makes streams of short casts 5 to 10 % faster.
const OWN_THREAD_BYTES: usize = 16 << 10;

/// Decides from a lane's recent traffic whether its writer waits for more short messages before it writes.
#[derive(Default)]
pub(super) struct Batching {
    busy_writes_left: u32,
    /// The size of the last write, in bytes.
    written: usize,
    requeue: Option<Requeue>,
}

impl Batching {
    pub(super) fn record_write(&mut self, is_busy: bool, bytes: usize) {
        self.busy_writes_left =
            if is_busy { BUSY_WRITES } else { self.busy_writes_left.saturating_sub(1) };
        self.written = bytes;
    }

    /// Lets senders that are about to send run first. Returns at once if the lane has not been busy recently.
    ///
    /// Without this wait, each wake-up would write only the envelope that caused it: with 64 callers, that gives 1.8
    /// calls per write and three times the processor time. A timer would delay a single call.
    pub(super) async fn wait(&mut self, platform: &Platform) {
        if self.busy_writes_left == 0 {
            return;
        }

        if self.written < OWN_THREAD_BYTES {
            self.requeue.get_or_insert_with(|| Requeue::spawn_on(platform)).wait().await;
        } else {
            // `yield_now` makes tokio wake another thread.
            tokio::task::yield_now().await;
        }
    }
}

/// The number of bytes in one write on the bulk lane, so that the peer is not woken for each fragment.
const WRITE_BYTES: usize = 1 << 20;

/// Replaces `WRITE_BYTES` while the session also carries short messages. The kernel copies a write without
/// interruption, which delays short messages on machines with few processors. The smaller writes cost a tenth of the
/// throughput for messages of 1 MiB.
const WRITE_BYTES_MIXED: usize = 256 << 10;

/// For how many writes after a short message the writer expects more short messages.
const MIXED_WRITES: u32 = 64;

/// The number of bytes written to the bulk lane before the writer yields to the other tasks of its thread, which also
/// lets tokio poll the sockets: see `codec/copy.rs` of the runtime. On a busy thread, such a yield takes
/// milliseconds.
const TASK_YIELD_BYTES: usize = 4 << 20;

/// Decides how much of the bulk lane is written at once, and yields between writes.
#[derive(Default)]
pub(super) struct Pace {
    frames_before: u32,
    mixed_writes_left: u32,
    bytes_since_task_yield: usize,
}

impl Pace {
    /// The size of the next write, in bytes.
    pub(super) fn next_write_bytes(&mut self, session: &Session) -> usize {
        let frames = session.user_frames_delivered();
        let has_short_messages = frames != self.frames_before;
        self.frames_before = frames;

        self.mixed_writes_left = if has_short_messages {
            MIXED_WRITES
        } else {
            self.mixed_writes_left.saturating_sub(1)
        };
        if self.mixed_writes_left > 0 { WRITE_BYTES_MIXED } else { WRITE_BYTES }
    }

    /// Yields after a write: always to other threads, and occasionally to other tasks.
    pub(super) async fn yield_after_write(&mut self, frames: &[Frame]) {
        std::thread::yield_now();

        self.bytes_since_task_yield +=
            frames.iter().map(|frame| frame.piece.range.len()).sum::<usize>();
        if self.bytes_since_task_yield >= TASK_YIELD_BYTES {
            self.bytes_since_task_yield = 0;
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::proto::bulk::Piece;
    use crate::wire::Fragment;

    /// Goal: a socket that always has room does not keep other tasks waiting for the whole of a long
    /// message.
    /// Method: one thread, on which the other task runs only if the writer lets it.
    #[tokio::test(start_paused = true)]
    async fn other_tasks_run_while_a_long_message_is_written() {
        let has_run = Arc::new(AtomicBool::new(false));
        let told = has_run.clone();
        tokio::spawn(async move { told.store(true, Ordering::Relaxed) });
        let head = Fragment { message: 0, start: None };
        let piece = Piece { head, message: Arc::default(), range: 0..WRITE_BYTES };
        let written = [Frame { head: Vec::new(), piece }];
        let mut pace = Pace::default();
        for _ in 0..TASK_YIELD_BYTES / WRITE_BYTES {
            assert!(
                !has_run.load(Ordering::Relaxed),
                "the writer must not yield early, because yields are costly under load"
            );
            pace.yield_after_write(&written).await;
        }
        assert!(has_run.load(Ordering::Relaxed));
    }
}
