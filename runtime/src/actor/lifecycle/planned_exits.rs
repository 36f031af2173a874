//! Tells the exits that the runtime has planned from those for which a program has chosen the same words.

use super::{Core, Milestone};
use crate::reason::{ExitClass, ExitReason};

impl Core {
    pub(crate) fn note_passivated(&self) {
        self.milestones.record(Milestone::Passivated);
    }

    #[cfg(feature = "ractor")]
    pub(crate) fn note_stopped_by_ractor(&self) {
        self.milestones.record(Milestone::StoppedByRactor);
    }

    /// Whether the actor exits with `reason` because it was passivated. A kill or a crash may have come first.
    pub(crate) fn is_passivated(&self, reason: &ExitReason) -> bool {
        self.milestones.has(Milestone::Passivated) && reason.class() == ExitClass::Passivation
    }

    /// Whether the actor exits with `reason` because the ractor actor that it hosts has stopped with a text.
    pub(crate) fn is_stopped_by_ractor(&self, reason: &ExitReason) -> bool {
        self.milestones.has(Milestone::StoppedByRactor) && reason.class() == ExitClass::Stopped
    }
}
