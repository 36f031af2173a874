//! Batches the confirmations of messages that were delivered from the bulk lane.
//!
//! A confirmation wakes a thread at each end. Confirming each message of a stream separately would account for a tenth
//! of the stream's cost, so messages that are delivered within a few milliseconds are confirmed together. A short
//! message triggers all pending confirmations at once, because its sender must use the bulk lane for as long as any of
//! its messages there is unconfirmed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Session;
use crate::frame::ENVELOPE_BYTES_MAX;
use crate::lane::AppendError;
use crate::proto::session::Input;
use crate::wire::FrameKind;

/// The time between two batches of confirmations, if only long messages are delivered meanwhile.
const INTERVAL: Duration = Duration::from_millis(5);

/// The numbers of messages that are delivered but not yet confirmed. The sender's limit on unconfirmed messages bounds
/// the list.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    delivered: Mutex<Vec<u32>>,
    added: Notify,
    /// Notified when a short message is added.
    urgent: Notify,
}

impl Confirmations {
    /// Adds a delivered message of this many bytes.
    pub(super) fn add(&self, message: u32, bytes: usize) {
        self.delivered.lock().push(message);
        self.added.notify_one();
        if bytes <= ENVELOPE_BYTES_MAX {
            self.urgent.notify_one();
        }
    }

    /// Calls `confirm` with each pending message. The lock is held meanwhile, so when this returns, no other thread is still
    /// confirming an earlier batch.
    fn flush(&self, confirm: impl FnMut(u32)) {
        let mut delivered = self.delivered.lock();
        std::mem::take(&mut *delivered).into_iter().for_each(confirm);
    }

    /// Calls `confirm` with each added message, and `end_batch` after each batch. Never returns.
    async fn drive(&self, mut confirm: impl FnMut(u32), end_batch: impl Fn()) {
        loop {
            self.added.notified().await;
            self.flush(&mut confirm);
            end_batch();
            let _ = tokio::time::timeout(INTERVAL, self.urgent.notified()).await;
        }
    }
}

impl Session {
    /// Confirms all delivered messages without waiting for the next batch.
    pub(super) fn flush_confirmations(&self) {
        self.confirmations.flush(|message| self.confirm(message));
    }

    fn confirm(&self, message: u32) {
        let body = postcard::to_vec(&message).unwrap_or_default();
        if self.append_frame(FrameKind::Delivered, &body) == Err(AppendError::Overflowed) {
            self.handle(Input::Overflowed);
        }
    }
}

/// Confirms delivered messages to the peer, for as long as the session lives.
pub(super) async fn drive_confirmations(session: Arc<Session>) {
    // The receipt lets the peer release the messages, whose memory may belong to its program.
    session
        .confirmations
        .drive(|message| session.confirm(message), || session.send_receipt())
        .await;
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// tokio's clock has a resolution of one millisecond.
    const SOON: Duration = Duration::from_millis(1);

    /// Goal: a lone message and a short one are confirmed at once, and a long one within the interval.
    #[tokio::test(start_paused = true)]
    async fn long_messages_that_follow_each_other_are_confirmed_together() {
        let confirmations = Confirmations::default();
        let start = Instant::now();
        let long = ENVELOPE_BYTES_MAX + 1;
        let said = Mutex::new(Vec::new());
        let deliver = async {
            for (message, bytes) in [long, long, long, 1].into_iter().enumerate() {
                confirmations.add(u32::try_from(message).unwrap(), bytes);
                tokio::time::sleep(SOON).await;
            }
            confirmations.add(4, long);
            tokio::time::sleep(2 * INTERVAL).await;
        };
        tokio::select! {
            () = confirmations.drive(|message| said.lock().push((message, start.elapsed())), || {}) => {}
            () = deliver => {}
        }
        let short = 3 * SOON;
        let later = 3 * SOON + INTERVAL;
        let expected = [(0, Duration::ZERO), (1, short), (2, short), (3, short), (4, later)];
        assert_eq!(*said.lock(), expected);
    }
}
