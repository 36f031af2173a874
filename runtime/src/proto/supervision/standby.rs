//! Standbys: children whose cluster name is held by another actor.
//!
//! A child becomes a standby when it loses the name in a conflict, finds the name taken, or yields to a better candidate
//! after a failure. It remains one until a start succeeds. Its attempts to start never count towards the restart intensity.
//! They back off exponentially, but a standby starts immediately when the name is free and it is elected (see `election`).
//!
//! This is our own design. OTP's supervisors count such attempts as restarts.

use std::time::Duration;

use super::backoff::Backoff;
use super::children::{Child, ChildKey, ChildStatus};
use super::tracks::{Purpose, Work};
use super::{Outbox, State};
use crate::error::SpawnError;
use crate::proto::retry::RetryPolicy;
use crate::reason::ExitReason;

/// The delays between a standby's start attempts. The first limits the rate of restarts of a child that loses its name
/// repeatedly, and the longest bounds the failover time if the owner's exit goes unnoticed.
pub(super) fn backoff() -> Backoff {
    RetryPolicy::BACKGROUND.backoff()
}

impl State {
    /// Whether the child's current start must wait until this supervisor is elected. That applies when a standby is
    /// restarted, and when the supervisor is initializing, because the child may then become a standby.
    pub(crate) fn needs_election(&self, key: ChildKey) -> bool {
        let Some(child) = self.children.get(key) else { return false };
        let purpose = self.purpose_of(key);
        let is_initial_start = matches!(purpose, Some(Purpose::Init)) && !child.is_temporary();
        let waits =
            is_initial_start || (child.is_standby() && matches!(purpose, Some(Purpose::Restart)));

        // In a restart group, only the first child with a cluster name is elected.
        waits && !self.has_earlier_sibling(key, |earlier| earlier.rules.has_cluster_name)
    }

    /// Whether the supervisor runs this child, or will start it without being asked to.
    pub(crate) fn wants(&self, key: ChildKey) -> bool {
        !self.phase.is_shutting_down()
            && self.is_wanted(key)
            && !self.has_earlier_sibling(key, Child::is_standby)
    }

    /// Like [`State::wants`], but regardless of a shutdown and of the child's siblings.
    pub(crate) fn is_wanted(&self, key: ChildKey) -> bool {
        // The operation in progress may start a stopped child.
        self.children.get(key).is_some_and(|child| !child.status.is_stopped() || self.is_busy(key))
    }

    /// Whether an operation is in progress on the child or its restart group.
    pub(crate) fn is_busy(&self, key: ChildKey) -> bool {
        self.tracks.is_busy(self.track_of(key))
    }

    /// Whether the child's restart group has an earlier child that matches `predicate`.
    fn has_earlier_sibling(&self, key: ChildKey, predicate: impl Fn(&Child) -> bool) -> bool {
        let mut earlier = self.children.iter().take_while(|(other, _)| *other < key);
        self.rules.strategy.is_grouped() && earlier.any(|(_, child)| predicate(child))
    }

    /// Whether an input about one child may change the result of [`State::wants`] for other children.
    pub(crate) fn affects_all(&self) -> bool {
        self.phase.is_shutting_down() || self.rules.strategy.is_grouped()
    }

    /// Starts a standby immediately if it is only waiting for its delay to elapse.
    pub(super) fn on_name_freed(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        let Some(child) = self.children.get(key) else { return };
        if child.is_standby()
            && let ChildStatus::Waiting { at } = child.status
        {
            self.submit(now, Work::Due(key, at), outbox);
        }
    }

    /// Makes a finished singleton a standby again, unless it has been terminated since.
    pub(super) fn resume_standby(&mut self, now: Duration, key: ChildKey, outbox: &mut Outbox) {
        if let Some(child) = self.children.get_mut(key)
            && child.is_finished
        {
            child.standby_attempts = Some(0);
            self.restart(now, key, outbox);
        }
    }

    /// Treats a child that waits to start as if it had finished here.
    pub(super) fn finish_standby(&mut self, key: ChildKey, outbox: &mut Outbox) {
        let Some(child) = self.children.get_mut(key) else { return };
        if child.status.is_delayed() {
            child.standby_attempts = None;
            self.finish_child(key, outbox);
        }
    }
}

impl Child {
    /// Makes the child a standby if it exited because of a name conflict, or if it has a cluster name and has lost its saved
    /// state or its store. In the second case, another instance may have the name too. A replaced child does not wait for
    /// the name.
    pub(super) fn note_exit(&mut self, reason: &ExitReason) {
        if self.is_replaced_by(reason) {
            // The exit can arrive after the report of a stop, when the next instance may already be starting.
            self.is_replaced |=
                matches!(self.status, ChildStatus::Running { .. } | ChildStatus::Stopping { .. });
            return;
        }

        let has_lost_state = self.rules.has_cluster_name && reason.class().is_of_store();
        if has_lost_state || reason.class().is_lost_name() {
            self.standby_attempts = Some(0);
        }
    }

    /// Makes the child a standby if its start failed because its cluster name is taken, or for lack of its store.
    pub(super) fn note_start_failure(&mut self, error: &SpawnError) {
        // A temporary child is never started again.
        if !self.rules.has_cluster_name || self.is_temporary() {
            return;
        }

        if let SpawnError::NameTaken(_) = error {
            self.standby_attempts.get_or_insert(0);
        } else if matches!(error, SpawnError::InitFailed(reason) if reason.class().is_of_store()) {
            // The attempt itself has waited for the store, so the next one needs no longer delay.
            self.standby_attempts = Some(0);
        }
    }

    /// Whether another actor has the child's cluster name, as far as this supervisor knows.
    pub(crate) fn is_standby(&self) -> bool {
        self.standby_attempts.is_some()
    }
}
