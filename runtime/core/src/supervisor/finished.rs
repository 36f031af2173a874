//! Makes the restart policy of a singleton apply to the whole cluster.
//!
//! A singleton that has finished says so as it releases its name, through a report that its supervisor reads even while it
//! starts or stops. The supervisor stays among the candidates for the name, with the standing [`Turns::FINISHED`]. A standby
//! that sees this while the name is free treats its own child as finished, and announces the same. When the singleton is
//! started again, all of them become standbys.
//!
//! Invariant: the supervisor of a singleton that can finish keeps the first turn until that child has exited, even during a
//! shutdown. The standbys therefore wait for the outcome, for up to one turn.

use super::branch::Branch;
use super::reports::Report;
use super::{Supervisor, is_supervisor};
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::life::core::Core;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, Restart, Sight, Standing, TURN, Turns};
use crate::reason::ExitReason;
use crate::remote::carrier::BoxFuture;

/// The reason with which a singleton has stopped itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Finish {
    Normal,
    /// While its supervisor or its node stops, this may also mean that it has abandoned its work.
    Shutdown,
}

/// Called when an actor stops itself.
#[inline]
pub(crate) fn note_own_stop(actor: &Core, reason: &ExitReason) {
    if actor.is_supervised()
        && let Some(handoff) = actor.handoff()
    {
        if *reason == ExitReason::Normal {
            handoff.note_finish(Finish::Normal);
        } else if *reason == ExitReason::Shutdown && !actor.is_exiting() && !is_supervisor(actor) {
            handoff.note_finish(Finish::Shutdown);
        }
    }
}

/// Called just before an actor that has exited releases its names.
pub(crate) fn report_if_finished(node: &Node, actor: &Core, reason: &ExitReason) {
    if actor.is_supervised()
        && let Some(parent) = actor.parent()
        && let Some(handoff) = actor.handoff()
        && let Some(finish) = handoff.finish(reason)
        && let Some((_, name)) = handoff.name()
        && let Some(branch) = Branch::of(node, parent)
    {
        branch.reports.push(Report::Finished { pid: actor.pid().clone(), name, finish });
    }
}

/// Waits for a strong name. Supervisors that start together are granted it one after another, so all but the winner of the
/// registry's name must decline it.
pub(crate) async fn unless_run_elsewhere(
    node: Node,
    name: String,
    pid: AnyPid,
    granted: BoxFuture<'static, Result<(), SpawnError>>,
) -> Result<(), SpawnError> {
    granted.await?;
    let owner = node.registry().and_then(|names| names.owner(&node, &name));
    if owner != Some(pid) || is_announced_as_finished(&node, &name) {
        return Err(SpawnError::NameTaken(name));
    }
    Ok(())
}

fn is_announced_as_finished(node: &Node, name: &str) -> bool {
    let Some(names) = node.registry() else { return false };
    names.candidates(node, name).iter().any(|(_, standing)| *standing == Turns::FINISHED)
}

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
            self.state.children().get(key).is_some_and(|child| child.status.pid().is_some());
        self.has_finished(key) || (is_alive && self.can_finish(key))
    }

    /// Handles [`Report::Finished`].
    pub(super) fn on_finished(&mut self, pid: AnyPid, name: &str, finish: Finish, cx: &Cx<Self>) {
        // A running supervisor judges a `Shutdown` when it reads the exit, and by then it knows of any drain.
        if finish == Finish::Shutdown && (!self.state.is_initializing() || cx.node().is_leaving()) {
            return;
        }

        let has_name = |key: &ChildKey| {
            self.records.get(key).is_some_and(|record| record.spec.name_in_cluster() == Some(name))
        };
        let starting = || self.cancels.keys().copied().find(has_name);
        let key = self.state.children().by_pid(&pid).or_else(starting);
        let Some(key) = key.filter(|key| self.can_finish(*key)) else { return };

        self.become_candidate(key, cx);
        if let Some(watched) = self.watched_names.get_mut(&key) {
            watched.instance = Some(pid);
            watched.was_interrupted = false;
        }
        self.announce_finished(key);
        self.set_alarm(cx);
    }

    /// Records that a singleton has started under this supervisor. The instance may have finished already.
    pub(super) fn note_run(&mut self, key: ChildKey, pid: &AnyPid) {
        let can_finish = self.can_finish(key);
        let Some(watched) = self.watched_names.get_mut(&key) else { return };
        if watched.instance.replace(pid.clone()).as_ref() == Some(pid) {
            return;
        }

        watched.is_finished = false;
        if can_finish {
            watched.candidacy.outlast_drain();
        }
        self.turns.note_started(key);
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
            watched.candidacy.outlast_drain();
            self.turns.note_finished(self.started.elapsed(), key);
        }
    }

    /// Checks whether a singleton that has finished runs again under another supervisor.
    pub(super) fn check_finished_name(&mut self, key: ChildKey, cx: &Cx<Self>) {
        self.withdraw_if_finish_is_known(key, cx.node());

        // Changes among the candidates are not reported, so a supervisor that waits for them has to look again.
        let otherwise = if self.was_added_and_removed(key) { Sight::InDoubt } else { Sight::Own };
        let sight = self.observe_other_owner(key, cx.node()).unwrap_or(otherwise);
        if self.turns.look_after_finish(self.started.elapsed(), key, sight) {
            self.resume_as_standby(key, cx);
        }
        self.set_alarm(cx);
    }

    /// Only the initial children are few enough to remember. The finish of another is announced until the standbys know of it.
    pub(super) fn withdraw_if_finish_is_known(&mut self, key: ChildKey, node: &Node) {
        if let Some(watched) = self.watched_names.get(&key)
            && self.was_added_and_removed(key)
            && is_finish_known(node, &watched.name)
        {
            self.withdraw(key);
        }
    }

    fn was_added_and_removed(&self, key: ChildKey) -> bool {
        key.0 > self.initial_len && !self.records.contains_key(&key)
    }

    /// Returns `None` if the name is free, or belongs to this supervisor's child.
    fn observe_other_owner(&self, key: ChildKey, node: &Node) -> Option<Sight> {
        let (watched, names) = self.watched_names.get(&key).zip(node.registry())?;
        let owner = names.owner(node, &watched.name)?;
        if self.is_active(key) || watched.instance.as_ref() == Some(&owner) {
            return None;
        }

        // An owner that waits for a strong name will decline it, unless its supervisor knew of the finish.
        let may_decline = self.records.get(&key).is_none_or(|record| record.spec.has_strong_name());
        let vouches = |(supervisor, standing): &(AnyPid, u8)| {
            *standing == Standing::Holder as u8
                || (*standing == Turns::FINISHED && supervisor.node() == owner.node())
        };
        let is_in_doubt = may_decline && !names.candidates(node, &watched.name).iter().any(vouches);
        Some(if is_in_doubt { Sight::InDoubt } else { Sight::Taken })
    }

    fn resume_as_standby(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if let Some(watched) = self.watched_names.get_mut(&key) {
            watched.is_finished = false;
        }
        self.handle_input(Input::ResumedElsewhere { key }, cx);
        self.check_name(key, cx);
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
            && is_announced_as_finished(cx.node(), name)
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
        let node = cx.node();
        let finished = self.watched_names.values().filter(|watched| watched.is_finished);
        let finished: Vec<_> = finished.map(|watched| watched.name.as_str()).collect();
        let is_known = |name: &&str| is_finish_known(node, name);
        if !finished.is_empty() {
            node.state_waiters().within(TURN, || finished.iter().all(is_known)).await;
        }
    }
}
