//! The models' rules for standbys: until a start succeeds, their restarts are not counted, and the delay doubles each
//! time.

use std::time::Duration;

use super::log::{Attempt, Entry, Message, Name};

/// Returns the instance that lost its name, if the entry reports that.
pub(super) fn loser(entry: &Entry) -> Option<(Name, Attempt)> {
    let Entry::Arrived(Message::Exit(name, attempt, reason)) = entry else { return None };
    reason.to_string().starts_with("NameConflict: ").then_some((*name, *attempt))
}

/// The delay before the next start, after `starts` earlier attempts.
pub(super) fn delay(starts: u32) -> Duration {
    Duration::from_secs([1, 2, 4, 8, 16].get(starts as usize).copied().unwrap_or(30))
}
