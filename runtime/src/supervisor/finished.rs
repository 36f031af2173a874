//! Makes the restart policy of a singleton apply to the whole cluster.
//!
//! A singleton that has finished says so in the release of its name. Each supervisor that sees this treats its own child as
//! finished, and stays among the candidates with the standing [`Turns::FINISHED`]. When the singleton is started again, all
//! of them become standbys.
//!
//! The standing informs supervisors that start later. It also covers the exits that only the
//! supervisor can judge, such as a stop from outside. For these, the singleton's supervisor stays the first candidate until that
//! child has exited, even during a shutdown.

use super::Supervisor;
use super::introduction::Introduction;
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::hosting::finished::is_announced_as_finished;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, RANK_WAIT, Restart, Sight, Standing, Turns};
use crate::reason::ExitReason;

fn is_finish_known(node: &Node, name: &str) -> bool {
    let Some(names) = node.registry() else { return true };
    names.candidates(node, name).iter().all(|(_, standing)| *standing == Turns::FINISHED)
}

impl Supervisor {
    pub(super) fn has_finished(&self, key: ChildKey) -> bool {
        self.watched_names.get(&key).is_some_and(|watched| watched.is_finished)
    }

    pub(super) fn can_finish(&self, key: ChildKey) -> bool {
        self.records.get(&key).is_some_and(|record| record.spec.restart != Restart::Permanent)
    }

    /// Whether the supervisor must stay a candidate, because its singleton has finished or may be about to.
    pub(super) fn owes_outcome(&self, key: ChildKey) -> bool {
        let is_alive =
            self.driver.state.children().get(key).is_some_and(|child| child.status.pid().is_some());
        self.has_finished(key) || (is_alive && self.can_finish(key))
    }

    /// The instance whose release of the child's name said that it has finished.
    fn finished_owner(&self, key: ChildKey, cx: &Cx<Self>) -> Option<AnyPid> {
        let watched = self.watched_names.get(&key)?;
        if !self.can_finish(key) {
            return None;
        }
        cx.node().registry()?.finished_owner(cx.node(), &watched.name)
    }

    /// Whether the name only looks free, because the news of an exit has overtaken the release.
    pub(super) fn expects_release(&self, key: ChildKey, cx: &Cx<Self>) -> bool {
        let Some(watched) = self.watched_names.get(&key) else { return false };
        let Some(names) = cx.node().registry() else { return false };
        self.can_finish(key) && names.expects_release(cx.node(), &watched.name)
    }

    /// Learns of the finish of this supervisor's child from the release, because no exit is read during a start or a stop.
    pub(super) fn note_own_release(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if !self.has_finished(key)
            && let Some(pid) = self.finished_owner(key, cx)
            && let Some(watched) = self.watched_names.get_mut(&key)
            && watched.instance == Some(pid)
        {
            watched.was_interrupted = false;
            self.announce_finished(key);
        }
    }

    /// Whether a child on another node has finished, even if that node was lost before it could report the exit.
    pub(super) fn has_finished_remotely(&self, pid: &AnyPid, cx: &Cx<Self>) -> bool {
        if pid.is_local() {
            return false;
        }

        let Some(key) = self.driver.state.children().by_pid(pid) else { return false };
        self.has_finished(key) || self.finished_owner(key, cx).as_ref() == Some(pid)
    }

    /// Records that a singleton has started under this supervisor. The instance may have finished already.
    pub(super) fn note_run(&mut self, key: ChildKey, pid: &AnyPid) {
        let can_finish = self.can_finish(key);
        let Some(watched) = self.watched_names.get_mut(&key) else { return };

        watched.instance = Some(pid.clone());
        watched.introduction = Introduction::Over;
        watched.is_finished = false;
        if can_finish {
            watched.candidacy.outlast_drain();
        }
        self.election.note_started(key);
    }

    /// Called for the exit of each linked actor, before the state machine learns of it.
    ///
    /// `Shutdown` does not mean finished if it came through a link, or from a supervisor that gave up. A remote child does
    /// not report those cases, so its `Shutdown` never does.
    pub(super) fn note_singleton_exit(&mut self, pid: &AnyPid, reason: &ExitReason) {
        let was_interrupted = self.interrupted.remove(pid) || !pid.is_local();
        if !self.watched_names.is_empty()
            && let Some(key) = self.driver.state.children().by_pid(pid)
            && let Some(watched) = self.watched_names.get_mut(&key)
        {
            watched.was_interrupted = was_interrupted && *reason == ExitReason::Shutdown;
        }
    }

    pub(super) fn announce_finished(&mut self, key: ChildKey) {
        if let Some(watched) = self.watched_names.get_mut(&key)
            && !watched.was_interrupted
        {
            watched.is_finished = true;
            watched.candidacy.publish(Turns::FINISHED);
            watched.candidacy.outlast_drain();
            self.election.note_finished(self.driver.now(), key);
        }
    }

    /// Checks whether a singleton that has finished runs again under another supervisor.
    pub(super) fn check_finished_name(&mut self, key: ChildKey, cx: &Cx<Self>) {
        self.withdraw_candidacy_if_finish_is_known(key, cx.node());

        // Changes among the candidates are not reported, so a supervisor that waits for them has to look again.
        let otherwise = if self.was_added_and_removed(key) { Sight::InDoubt } else { Sight::Own };
        let sight = self.observe_other_owner(key, cx.node()).unwrap_or(otherwise);
        if self.election.look_after_finish(self.driver.now(), key, sight) {
            self.resume_as_standby(key, cx);
        }
        self.set_alarm(cx);
    }

    /// Only the initial children are few enough to remember. The finish of another is announced until the standbys know of it.
    pub(super) fn withdraw_candidacy_if_finish_is_known(&mut self, key: ChildKey, node: &Node) {
        if let Some(watched) = self.watched_names.get(&key)
            && self.was_added_and_removed(key)
            && is_finish_known(node, &watched.name)
        {
            self.withdraw_candidacy(key);
        }
    }

    fn was_added_and_removed(&self, key: ChildKey) -> bool {
        key.0 > self.initial_len && !self.records.contains_key(&key)
    }

    /// Returns `None` if the name is free, or belongs to this supervisor's child.
    fn observe_other_owner(&self, key: ChildKey, node: &Node) -> Option<Sight> {
        let watched = self.watched_names.get(&key)?;
        let names = node.registry()?;
        let owner = names.owner(node, &watched.name)?;
        if self.is_active(key) || watched.instance.as_ref() == Some(&owner) {
            return None;
        }

        // An owner that waits for a strong name will decline it, unless its supervisor knew of the finish.
        let may_decline = self.records.get(&key).is_none_or(|record| record.spec.has_strong_name());
        if !may_decline {
            return Some(Sight::Taken);
        }

        let is_confirmed =
            names.candidates(node, &watched.name).iter().any(|(supervisor, standing)| {
                *standing == Standing::Holder as u8
                    || (*standing == Turns::FINISHED && supervisor.node() == owner.node())
            });
        Some(if is_confirmed { Sight::Taken } else { Sight::InDoubt })
    }

    fn resume_as_standby(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if let Some(watched) = self.watched_names.get_mut(&key) {
            watched.is_finished = false;
        }
        self.handle_input(Input::ResumedElsewhere { key }, cx);
        self.check_name(key, cx);
    }

    /// Whether this child has finished under another supervisor, and this one has yet to follow.
    pub(super) fn has_finished_elsewhere(&self, key: ChildKey, cx: &Cx<Self>) -> bool {
        let Some(record) = self.records.get(&key) else { return false };
        let Some(name) = record.spec.name_in_cluster() else { return false };
        let Some(names) = cx.node().registry() else { return false };
        if record.spec.restart == Restart::Permanent || self.has_finished(key) {
            return false;
        }

        // If the last owner was this supervisor's child, an announcement is about an earlier run.
        let was_last_owner = self.election.standing(key) == Some(Standing::Holder);
        if was_last_owner || names.owner(cx.node(), name).is_some() {
            return false;
        }
        self.finished_owner(key, cx).is_some() || is_announced_as_finished(cx.node(), name)
    }

    /// Whether the first start of a temporary singleton failed only because it runs, or has run, on another node.
    pub(super) fn runs_once_elsewhere(
        &self,
        key: ChildKey,
        error: &SpawnError,
        cx: &Cx<Self>,
    ) -> bool {
        let SpawnError::NameTaken(name) = error else { return false };
        let Some(record) = self.records.get(&key) else { return false };
        let is_temporary_singleton = record.spec.restart == Restart::Temporary
            && record.spec.name_in_cluster() == Some(name);
        if !self.driver.state.is_initializing() || !is_temporary_singleton {
            return false;
        }

        let owner = cx.node().registry().and_then(|names| names.owner(cx.node(), name));
        owner.is_some() || self.has_finished_elsewhere(key, cx)
    }

    /// Keeps a supervisor that is about to exit until the standbys have learned what has finished, for at most [`RANK_WAIT`].
    pub(super) async fn wait_until_finish_is_known(&self, cx: &Cx<Self>) {
        let node = cx.node();
        let finished = self.watched_names.values().filter(|watched| watched.is_finished);
        let finished: Vec<_> = finished.map(|watched| watched.name.as_str()).collect();
        if finished.is_empty() {
            return;
        }

        let are_all_known = || finished.iter().all(|name| is_finish_known(node, name));
        node.state_waiters().within(RANK_WAIT, are_all_known).await;
    }
}
