//! Finds a lane whose connection carries nothing although the control lane works, as when a NAT has forgotten it.
//!
//! Each heartbeat of the peer says how many bytes to expect on each lane. A lane is *stuck* if fewer have arrived, and its reader
//! is running and waits for them. So neither a reader that is blocked or applies backpressure, nor a blocked writer, makes a lane
//! stuck. Time counts only while heartbeats arrive, because the silence of all lanes is judged by the silent period.

use std::time::Duration;

/// How long a lane may be stuck before it gets a new connection, and how much longer before the session ends. TCP sends a lost
/// packet again four times within this period.
pub const STALL_MAX: Duration = Duration::from_secs(5);

/// One lane, at the time of a heartbeat of the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneProgress {
    /// The number of bytes that have arrived.
    pub received: u64,
    /// Whether the reader has waited in vain since the previous heartbeat, for bytes that the peer has sent.
    pub is_stuck: bool,
    /// The number of bytes that the peer can read, even if this end's threads are blocked from now on.
    pub sent: u64,
    /// Whether the writer has more bytes than the connection takes.
    pub is_full: bool,
    /// The number of bytes that the peer has read.
    pub acknowledged: u64,
}

/// A lane that has been stuck for too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stall {
    pub(super) lane: u8,
    /// Whether the lane has had its time for a new connection too.
    pub(super) is_final: bool,
}

#[derive(Debug, Default)]
pub(super) struct Stalls {
    lanes: Vec<Lane>,
    heard_at: Duration,
}

#[derive(Debug, Clone, Copy, Default)]
struct Lane {
    received: u64,
    /// For how long the lane has been stuck since `received` last changed.
    stuck_for: Duration,
}

impl Stalls {
    /// Handles a heartbeat of the peer, which sends one in each `interval`. Returns the lanes that have just reached a limit.
    pub(super) fn on_heartbeat(
        &mut self,
        now: Duration,
        interval: Duration,
        progress: &[LaneProgress],
    ) -> Vec<Stall> {
        let elapsed = now.saturating_sub(self.heard_at).min(2 * interval).min(STALL_MAX);
        self.heard_at = now;
        self.lanes.resize(progress.len(), Lane::default());

        let mut stalls = Vec::new();
        for ((index, lane), progress) in (0..=u8::MAX).zip(&mut self.lanes).zip(progress) {
            if progress.received != lane.received {
                *lane = Lane { received: progress.received, stuck_for: Duration::ZERO };
            } else if progress.is_stuck {
                let was_stalled = lane.stuck_for >= STALL_MAX;
                lane.stuck_for += elapsed;
                let limit = if was_stalled { 2 * STALL_MAX } else { STALL_MAX };
                if lane.stuck_for >= limit {
                    stalls.push(Stall { lane: index, is_final: was_stalled });
                }
            }
        }
        stalls
    }

    pub(super) fn has_stalled_lane(&self) -> bool {
        self.lanes.iter().any(|lane| lane.stuck_for >= STALL_MAX)
    }
}
