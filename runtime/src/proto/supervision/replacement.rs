//! Recognizes a child that a claim with `newest_wins` has replaced.
//!
//! The child's own node knows that, and tells the supervisor by the class of the exit reason. See `actor/lifecycle/replaced.rs`.
//!
//! A replaced transient child has finished, because its restart would make the newest claim, and so replace its own
//! replacement. A singleton remains a standby, since finishing would end it on every node.

use super::children::Child;
use super::rules::Restart;
use crate::reason::{ExitClass, ExitReason};

impl Child {
    /// Whether an exit with `reason` means that a newer claim has taken the child's place for good. A singleton becomes a standby
    /// instead, because finishing it would end it on every node.
    pub(super) fn is_replaced_by(&self, reason: &ExitReason) -> bool {
        self.rules.restart == Restart::Transient
            && !self.rules.has_cluster_name
            && reason.class() == ExitClass::NewerClaim
    }
}
