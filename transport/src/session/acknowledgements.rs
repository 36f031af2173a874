//! Tells the peer how many frames of each user lane were delivered, and counts the casts that the peer has not acknowledged.
//!
//! An acknowledgement precedes the next frame of the control lane, so it needs neither a timer nor a write of its own. That
//! lane carries a frame at least once per heartbeat interval, and ends with the goodbye.

use std::sync::atomic::Ordering;

use starlings_runtime::DownReason;

use super::Session;
use crate::lane::Lane;
use crate::wire::{self, ACKNOWLEDGEMENTS_SINCE, CONTROL_LANE, FrameKind};

impl Session {
    /// Appends an acknowledgement to the control lane, if frames were delivered since the last one.
    pub(super) fn acknowledge(&self) {
        let delivered = self.user_frames_delivered();
        if self.version >= ACKNOWLEDGEMENTS_SINCE
            && self.acknowledged.swap(delivered, Ordering::Relaxed) != delivered
            && let Some(control) = self.lanes.get(usize::from(CONTROL_LANE))
        {
            let frames = of_user_lanes(&self.progress).iter();
            let frames: Vec<_> = frames.map(|lane| lane.frames.load(Ordering::Relaxed)).collect();
            let body = postcard::to_allocvec(&frames).unwrap_or_default();
            // If the lane is full or has ended, the frame that follows is refused too.
            drop(control.append_frame(FrameKind::Heartbeat, &body));
        }
    }

    /// Handles the body of a heartbeat. Returns `false` if it is not an acknowledgement that this session allows.
    pub(super) fn on_acknowledgement(&self, body: &[u8]) -> bool {
        let lanes = of_user_lanes(&self.lanes);
        let Some(frames) = wire::decode::<Vec<u32>>(body) else { return false };
        if self.version < ACKNOWLEDGEMENTS_SINCE || frames.len() != lanes.len() {
            return false;
        }
        lanes.iter().zip(frames).for_each(|(lane, frames)| lane.acknowledge(frames));
        true
    }

    /// The number of accepted casts that may not have been delivered, or 0 if the peer sends no acknowledgements.
    pub(super) fn count_unconfirmed_casts(&self) -> u64 {
        // The peer answers a goodbye by closing the lanes, after it has delivered everything before that goodbye. A process that
        // was replaced does not answer, but its host closes the lanes too.
        let is_graceful =
            matches!(self.closed.get(), Some(DownReason::Shutdown | DownReason::Disconnected));
        if self.version < ACKNOWLEDGEMENTS_SINCE || is_graceful && self.state.lock().is_drained() {
            return 0;
        }
        self.lanes.iter().map(Lane::unconfirmed_casts).sum::<u64>() + self.bulk.unconfirmed_casts()
    }
}

/// Leaves out the entries of the control lane and the bulk lane.
fn of_user_lanes<T>(all: &[T]) -> &[T] {
    if let [_control, user @ .., _bulk] = all { user } else { &[] }
}
