//! Makes the restart policy of a singleton apply to the whole cluster.
//!
//! A supervisor whose singleton has finished stays among the candidates for its name, with the standing
//! [`Turns::FINISHED`]. A standby that sees this while the name is free treats its own child as finished, and announces
//! the same. The announcements end when the name has an owner again.
//!
//! A standby cannot start before the announcement arrives, because the last owner's supervisor has the first turn.

use super::Supervisor;
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Restart, Standing, TURN, Turns};
use crate::reason::ExitReason;

impl Supervisor {
    pub(super) fn has_finished(&self, key: ChildKey) -> bool {
        self.watched_names.get(&key).is_some_and(|watched| watched.is_finished)
    }

    /// Called for the exit of each linked actor, before the state machine learns of it.
    ///
    /// `Shutdown` does not mean finished if it came through a link, or from a supervisor that gave up. A remote child does
    /// not report those cases, so its `Shutdown` never does.
    pub(super) fn note_singleton_exit(&mut self, pid: &AnyPid, reason: &ExitReason) {
        let was_interrupted = self.interrupted.remove(pid) || !pid.is_local();
        if !self.watched_names.is_empty()
            && let Some(key) = self.state.children().by_pid(pid)
            && let Some(watched) = self.watched_names.get_mut(&key)
        {
            watched.was_interrupted = was_interrupted && *reason == ExitReason::Shutdown;
        }
    }

    pub(super) fn announce_finished(&mut self, key: ChildKey) {
        if let Some(watched) = self.watched_names.get_mut(&key).filter(|it| !it.was_interrupted) {
            watched.is_finished = true;
            watched.candidacy.publish(Turns::FINISHED);
            self.turns.leave(key);
        }
    }

    pub(super) fn withdraw_if_started_again(&mut self, key: ChildKey, cx: &Cx<Self>) {
        let owner = |name: &str| cx.node().registry()?.owner(cx.node(), name);
        if self.watched_names.get(&key).is_some_and(|watched| owner(&watched.name).is_some()) {
            self.withdraw(key);
        }
    }

    /// Whether another supervisor announces that this child has finished, and this one has yet to follow.
    pub(super) fn has_finished_elsewhere(&self, key: ChildKey, cx: &Cx<Self>) -> bool {
        let spec = self.records.get(&key).map(|record| &record.spec);
        let name =
            spec.filter(|it| it.restart != Restart::Permanent).and_then(|it| it.name_in_cluster());
        let Some((name, names)) = name.zip(cx.node().registry()) else { return false };
        // If the last owner was this supervisor's child, an announcement is about an earlier run.
        !self.has_finished(key)
            && self.turns.standing(key) != Some(Standing::Holder)
            && names.owner(cx.node(), name).is_none()
            && names.candidates(cx.node(), name).iter().any(|it| it.1 == Turns::FINISHED)
    }

    /// Whether the first start of a temporary singleton failed only because it runs, or has run, on another node.
    pub(super) fn runs_once_elsewhere(
        &self,
        key: ChildKey,
        error: &SpawnError,
        cx: &Cx<Self>,
    ) -> bool {
        let (SpawnError::NameTaken(name), Some(record)) = (error, self.records.get(&key)) else {
            return false;
        };
        let has_owner =
            || cx.node().registry().is_some_and(|it| it.owner(cx.node(), name).is_some());
        self.state.is_initializing()
            && record.spec.restart == Restart::Temporary
            && record.spec.name_in_cluster() == Some(name)
            && (has_owner() || self.has_finished_elsewhere(key, cx))
    }

    /// Keeps a supervisor that is about to exit until the standbys have learned what has finished, for at most one turn.
    pub(super) async fn wait_until_finish_is_known(&self, cx: &Cx<Self>) {
        let (node, Some(names)) = (cx.node(), cx.node().registry()) else { return };
        let finished = self.watched_names.values().filter(|watched| watched.is_finished);
        let finished: Vec<_> = finished.map(|watched| watched.name.as_str()).collect();
        let is_known =
            |name: &&str| names.candidates(node, name).iter().all(|it| it.1 == Turns::FINISHED);
        if !finished.is_empty() {
            node.state_waiters().within(TURN, || finished.iter().all(is_known)).await;
        }
    }
}
