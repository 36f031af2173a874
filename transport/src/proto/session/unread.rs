//! Finds a peer that sends heartbeats, but does not read its messages, because its program is stuck.
//!
//! The peer's receipts say how many bytes it has read from each lane. A lane is *unread* while that count stands still, and
//! its connection is full or many more bytes have been sent. Time counts only while heartbeats arrive, because silence is judged by the silent period.

use std::time::Duration;

use super::stalls::LaneProgress;

/// How long a lane may stay unread before the session ends, unless the silent period is longer. A program that reads nothing for
/// a minute is not busy, but stuck.
pub const UNREAD_MAX: Duration = Duration::from_secs(60);

/// Fewer bytes than this do not count while they fit into the sockets' buffers, because they hold up no sender. A node whose
/// threads are blocked therefore keeps the sessions that are little used.
pub(super) const UNREAD_BYTES_MIN: u64 = 1 << 20;

/// The outgoing lanes of one session.
#[derive(Debug, Default)]
pub(super) struct Unread {
    lanes: Vec<Lane>,
    heard_at: Duration,
}

#[derive(Debug, Clone, Copy, Default)]
struct Lane {
    acknowledged: u64,
    /// For how long the lane has been unread since `acknowledged` last changed.
    unread_for: Duration,
}

impl Unread {
    /// Handles a heartbeat of the peer, which sends one in each `interval`. Returns a lane that has been unread for too long.
    pub(super) fn on_heartbeat(
        &mut self,
        now: Duration,
        interval: Duration,
        silent: Duration,
        progress: &[LaneProgress],
    ) -> Option<u8> {
        let elapsed = now.saturating_sub(self.heard_at).min(2 * interval);
        self.heard_at = now;
        self.lanes.resize(progress.len(), Lane::default());

        for (lane, progress) in self.lanes.iter_mut().zip(progress) {
            let unread_bytes = progress.sent.saturating_sub(progress.acknowledged);
            if progress.acknowledged != lane.acknowledged {
                *lane = Lane { acknowledged: progress.acknowledged, unread_for: Duration::ZERO };
            } else if progress.is_full || unread_bytes >= UNREAD_BYTES_MIN {
                lane.unread_for += elapsed;
            }
        }

        let limit = UNREAD_MAX.max(silent);
        let index = self.lanes.iter().position(|lane| lane.unread_for > limit)?;
        u8::try_from(index).ok()
    }
}
