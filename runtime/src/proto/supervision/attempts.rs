//! Counts the attempts of a child that has a limit, and records how each instance has ended, for the child's owner.
//!
//! An *attempt* is a start in which `init` may have run. It is counted when it ends, unless the supervisor has stopped the
//! child, or the child is *excused*: its node has shut down gracefully, or was never reached.
//!
//! Invariant: unless a caller gets the error of its first start, a child has exactly one final end, which is its last.

use std::time::Duration;

use super::children::{Child, ChildKey, ChildStatus};
use super::restart::ExitOutcome;
use super::rules::Restart;
use super::tracks::Purpose;
use super::{Outbox, State};
use crate::error::SpawnError;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// The end of an instance, of a failed start, or of a child that was removed while it was pending.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChildEnd {
    pub(crate) key: ChildKey,
    pub(crate) pid: Option<AnyPid>,
    pub(crate) reason: ExitReason,
    pub(crate) is_final: bool,
}

/// Returns the exit reason that stands for a failed start, if `init` may have run.
pub(crate) fn reason_of_attempt(error: &SpawnError) -> Option<ExitReason> {
    match error {
        SpawnError::InitFailed(reason) => Some(reason.clone()),
        SpawnError::NoConnection(_) => Some(ExitReason::NoConnection),
        SpawnError::Timeout => Some(ExitReason::error(error)),
        SpawnError::NotSpawnable { .. }
        | SpawnError::NotAllowed(_)
        | SpawnError::BadArguments(_)
        | SpawnError::NameTaken(_)
        | SpawnError::Overloaded
        | SpawnError::ShuttingDown
        | SpawnError::NoPlace { .. } => None,
    }
}

impl Child {
    /// Whether the child has used its last attempt. It then starts again only on request.
    pub(super) fn is_out_of_attempts(&self) -> bool {
        self.rules.attempts_max.is_some_and(|max| self.attempts_used >= max)
    }

    fn use_attempt(&mut self) {
        if self.rules.attempts_max.is_some() {
            self.attempts_used = self.attempts_used.saturating_add(1);
        }
    }

    /// A permanent singleton never finishes, so a standby may take over from it.
    fn outcome_without_attempts(&self) -> ExitOutcome {
        if self.rules.restart == Restart::Permanent {
            ExitOutcome::Drained
        } else {
            ExitOutcome::Finished
        }
    }
}

impl State {
    /// Makes the state machine record the ends of its children, for [`State::take_ends`].
    pub(crate) fn record_ends(&mut self) {
        self.ends = Some(Vec::new());
    }

    pub(crate) const fn records_ends(&self) -> bool {
        self.ends.is_some()
    }

    /// Takes the ends that the last input has caused. The driver must call this before it performs the outputs.
    pub(crate) fn take_ends(&mut self) -> Vec<ChildEnd> {
        let mut ends = self.ends.as_mut().map(std::mem::take).unwrap_or_default();
        // The restart that was to follow may have exceeded the intensity.
        for end in &mut ends {
            end.is_final |= self.phase.is_shutting_down();
        }
        ends
    }

    pub(super) fn note_end(&mut self, end: ChildEnd) {
        if let Some(ends) = &mut self.ends
            && !self.phase.is_shutting_down()
        {
            ends.push(end);
        }
    }

    /// Whether the child has finished if the restart that is in progress uses an attempt and fails.
    pub(crate) fn is_last_start(&self, key: ChildKey) -> bool {
        let Some(child) = self.children.get(key) else { return false };
        let is_last_attempt =
            child.rules.attempts_max.is_some_and(|max| max - 1 <= child.attempts_used);
        // A temporary child has its only start here if it has waited for a place.
        let is_only_start = child.is_temporary() && !child.rules.may_start_pending;
        (is_last_attempt || is_only_start) && self.is_restarting(key)
    }

    pub(super) fn on_excused(&mut self, key: ChildKey) {
        if let Some(child) = self.children.get_mut(key) {
            child.is_excused = true;
        }
    }

    /// Counts the exit of a running child. `outcome` is what the exit means without a limit of attempts.
    pub(super) fn count_exit(&mut self, key: ChildKey, mut outcome: ExitOutcome) -> ExitOutcome {
        let Some(child) = self.children.get_mut(key) else { return outcome };
        let is_excused = std::mem::take(&mut child.is_excused);
        if outcome == ExitOutcome::Restart && !is_excused && !child.is_standby() {
            child.use_attempt();
            if child.is_out_of_attempts() {
                outcome = child.outcome_without_attempts();
            }
        }

        if self.ends.is_some()
            && let ChildStatus::Exited { pid, reason, .. } = &child.status
        {
            let reason = if is_excused { ExitReason::Shutdown } else { reason.clone() };
            let is_final = outcome != ExitOutcome::Restart;
            let end = ChildEnd { key, pid: Some(pid.clone()), reason, is_final };
            self.note_end(end);
        }
        outcome
    }

    /// Records the end of an instance that the supervisor has stopped. `reason` is `None` if it is not known.
    pub(super) fn note_stop(&mut self, key: ChildKey, pid: &AnyPid, reason: Option<ExitReason>) {
        let Some(child) = self.children.get_mut(key) else { return };
        let reason = if std::mem::take(&mut child.is_excused) { None } else { reason };
        let is_final = !child.is_moving;
        let reason = reason.unwrap_or(ExitReason::Shutdown);
        self.note_end(ChildEnd { key, pid: Some(pid.clone()), reason, is_final });
    }

    /// Counts a failed start. Returns whether the child has finished with it, so that nothing is left to decide.
    pub(super) fn count_failed_start(
        &mut self,
        now: Duration,
        key: ChildKey,
        error: &SpawnError,
        outbox: &mut Outbox,
    ) -> bool {
        let is_restart = self.is_restarting(key);
        let is_last = self.is_last_start(key);
        let is_added = matches!(self.purpose_of(key), Some(Purpose::Add(_)));
        let Some(child) = self.children.get_mut(key) else { return false };
        // A child that registers its cluster name itself fails in `init` while it is a standby.
        let is_name_taken = child.is_standby() && !child.rules.has_cluster_name;
        if std::mem::take(&mut child.is_excused) || is_name_taken {
            return false;
        }
        let Some(reason) = reason_of_attempt(error) else { return false };

        child.use_attempt();
        let is_final = is_last || (is_restart && child.is_replaced_by(&reason));
        let outcome = child.outcome_without_attempts();

        if is_restart || (is_added && child.pid_if_starts_pending(error).is_some()) {
            self.note_end(ChildEnd { key, pid: None, reason, is_final });
        }
        if is_last {
            self.act_on(now, key, outcome, outbox);
            self.advance(now, self.track_of(key), outbox);
        }
        is_last
    }
}
