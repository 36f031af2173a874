//! Records that a claim with `newest_wins` has replaced an actor, and tells the actor's supervisor.
//!
//! The exit reason does not show this: a replaced actor may fail before it can stop, and a link passes its reason on to actors
//! that were not replaced. So a supervisor gets a reason of the class `NewerClaim` exactly if its child has the record. All other
//! actors get the real reason.

use std::fmt;

use super::Core;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::{ExitClass, ExitReason};

impl Node {
    /// Records that a claim with `newest_wins` has replaced a local actor.
    #[doc(hidden)]
    pub fn note_replaced(&self, pid: &AnyPid) {
        if let Some(cell) = self.cell_of(pid) {
            cell.core().lifecycle.lock().extras.replacements += 1;
        }
    }

    /// Undoes one [`Node::note_replaced`], because the program has decided that the actor keeps running, or has given it a name again.
    #[doc(hidden)]
    pub fn note_spared(&self, pid: &AnyPid) {
        if let Some(cell) = self.cell_of(pid) {
            let extras = &mut cell.core().lifecycle.lock().extras;
            extras.replacements = extras.replacements.saturating_sub(1);
        }
    }
}

impl Core {
    pub(crate) fn is_replaced(&self) -> bool {
        self.lifecycle.lock().extras.replacements > 0
    }

    /// Returns the reason that the actor's supervisor gets for an exit with `reason`.
    pub(crate) fn reason_for_supervisor(&self, reason: &ExitReason) -> ExitReason {
        if !self.is_replaced() {
            return reason.clone().without_replacement();
        }
        if reason.tells_replacement_of(self.pid()) {
            return reason.clone();
        }
        ExitReason::after_newer_claim(self.pid(), format_args!("it then exited with {reason}"))
    }
}

impl ExitReason {
    /// Creates the reason with which `loser` exits after a claim with `newest_wins` has taken its name.
    #[doc(hidden)]
    pub fn after_newer_claim(loser: &AnyPid, why: impl fmt::Display) -> Self {
        Self::custom(Self::NAME_CONFLICT, format_args!("{}{why}", message_prefix(loser)))
    }

    /// Returns the reason that a supervisor acts on when `child` has exited. Nodes of 0.1.6 and 0.1.7 send the real reason, even if
    /// it has come through a link.
    pub(crate) fn received_from(self, child: &AnyPid) -> Self {
        if child.is_local() || self.tells_replacement_of(child) {
            return self;
        }
        self.without_replacement()
    }

    fn tells_replacement_of(&self, actor: &AnyPid) -> bool {
        self.class() == ExitClass::NewerClaim
            && self.message().is_some_and(|message| message.starts_with(&message_prefix(actor)))
    }

    /// Turns the replacement of another actor into an ordinary name conflict.
    fn without_replacement(self) -> Self {
        match self.message() {
            Some(message) if self.class() == ExitClass::NewerClaim => {
                Self::custom(Self::NAME_CONFLICT, format_args!("another actor exited {message}"))
            }
            Some(_) | None => self,
        }
    }
}

/// Supervisors of 0.1.7 look for this text, so it never changes.
fn message_prefix(loser: &AnyPid) -> String {
    format!("{}<{}.{}> was replaced: ", ExitReason::NEWER_CLAIM, loser.node(), loser.serial())
}
