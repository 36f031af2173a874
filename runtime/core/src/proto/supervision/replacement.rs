//! Recognizes a child that a claim with `newest_wins` has replaced.
//!
//! The exit reason decides, because it also arrives from other nodes. Links pass that reason on, so its message names the
//! replaced actor.

use std::fmt;

use super::children::Child;
use super::rules::Restart;
use crate::pid::AnyPid;
use crate::reason::{ExitClass, ExitReason};

impl ExitReason {
    /// Creates the reason with which `loser` exits after a claim with `newest_wins` has taken its name.
    #[doc(hidden)]
    pub fn after_newer_claim(loser: &AnyPid, why: impl fmt::Display) -> Self {
        Self::custom(Self::NAME_CONFLICT, format_args!("{}{why}", message_prefix(loser)))
    }
}

impl Child {
    /// Whether a newer claim takes the child's place for good. A singleton becomes a standby instead, because finishing it
    /// would end it on every node.
    pub(super) fn can_be_replaced(&self) -> bool {
        self.rules.restart == Restart::Transient && !self.rules.has_cluster_name
    }

    /// Whether the instance `pid` has exited because it was replaced for good. A node of 0.1.6 does not name the replaced
    /// actor, so this is `false` for the children that it runs.
    pub(crate) fn is_replaced_by(&self, pid: &AnyPid, reason: &ExitReason) -> bool {
        self.can_be_replaced()
            && reason.class() == ExitClass::NewerClaim
            && reason.message().is_some_and(|message| message.starts_with(&message_prefix(pid)))
    }
}

/// Names the replaced actor with its node, so that the text is the same on every node.
fn message_prefix(loser: &AnyPid) -> String {
    format!("{}<{}.{}> was replaced: ", ExitReason::NEWER_CLAIM, loser.node(), loser.serial())
}
