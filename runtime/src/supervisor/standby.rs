//! The driver of `proto::supervision::turns`: it publishes that the supervisor is a candidate for the cluster names
//! of its children, looks at these names, and starts a standby when its turn has come.

use super::Supervisor;
use super::reports::Report;
use crate::actor::context::Cx;
use crate::error::SpawnError;
use crate::node::journal::Topic;
use crate::node::registry::{Candidacy, RegistryPort};
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, Input, Sight, Standing, Turns};

/// A cluster name for which the supervisor is a candidate.
#[derive(Debug)]
pub(super) struct Followed {
    name: String,
    candidacy: Box<dyn Candidacy>,
    /// The last owner that was seen.
    owner: Option<AnyPid>,
}

impl Supervisor {
    /// Refuses a start that is not this supervisor's to make.
    pub(super) fn check_turn(&mut self, key: ChildKey, cx: &Cx<Self>) -> Result<(), SpawnError> {
        let name = self.cluster_name_of(key);
        let Some((name, names)) = name.zip(cx.node().registry()) else { return Ok(()) };
        let is_its_turn = if !self.state.takes_turns(key) {
            // A holder whose restart has failed gives way. Where nobody comes before it, its own rules go on.
            let has_failed =
                self.state.is_restarting(key) && self.turns.standing(key) == Some(Standing::Unfit);
            !(has_failed
                && matches!(self.sight(key, names, cx), Some(Sight::Free { rank: 1.., .. })))
        } else if self.followed.contains_key(&key) {
            self.look(key, cx)
        } else {
            names.candidates(cx.node(), &name).is_empty() && !cx.node().is_leaving()
        };
        if is_its_turn { Ok(()) } else { Err(SpawnError::NameTaken(name)) }
    }

    /// Notes the outcome of a start, before the state machine gets it.
    pub(super) fn note_start(&mut self, key: ChildKey, report: &Input, cx: &Cx<Self>) {
        let is_taken = matches!(report, Input::StartFailed { error: SpawnError::NameTaken(_), .. });
        if let Input::Started { pid, .. } = report {
            if let Some(name) = self.cluster_name_of(key) {
                let why = format_args!("a supervisor has started the singleton on {}", pid.node());
                cx.node().journal().note((Topic::Names, "Taken"), &name, Some(pid), &why);
            }
            self.follow(key, cx);
            self.turns.note_started(key);
        } else if is_taken {
            if self.follow(key, cx) && self.state.takes_turns(key) {
                let (node, supervisor, child) = (cx.node().name(), cx.pid(), self.id_of(key));
                tracing::info!(%node, %supervisor, child, "another actor holds the singleton's cluster name: this child waits as a standby");
            }
        } else {
            self.turns.note_failed(self.started.elapsed(), key);
        }
    }

    /// Starts a standby if its turn has come.
    pub(super) fn take_turn(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if self.look(key, cx) {
            self.decide(Input::Freed { key }, cx);
        }
    }

    /// Ends the candidacies for children that will not be started any more, after an input about this one.
    pub(super) fn withdraw_unwanted(&mut self, about: Option<ChildKey>) {
        if self.followed.is_empty() {
            return;
        }
        let mut keys: Vec<_> = match self.state.affects_all() {
            true => self.followed.keys().copied().collect(),
            false => about.into_iter().collect(),
        };
        keys.retain(|key| !self.state.wants(*key));
        keys.into_iter().for_each(|key| self.withdraw(key));
    }

    pub(super) fn withdraw(&mut self, key: ChildKey) {
        self.followed.remove(&key);
        self.turns.leave(key);
    }

    /// Looks at the cluster name of a child. Returns whether it is the turn of this supervisor.
    pub(super) fn look(&mut self, key: ChildKey, cx: &Cx<Self>) -> bool {
        let Some(sight) = cx.node().registry().and_then(|names| self.sight(key, names, cx)) else {
            return false;
        };
        if cx.node().is_leaving() {
            self.withdraw(key);
            return false;
        }
        let is_its_turn = self.turns.look(self.started.elapsed(), key, sight);
        if let Some((followed, standing)) =
            self.followed.get_mut(&key).zip(self.turns.standing(key))
        {
            followed.candidacy.publish(standing as u8);
        }
        self.set_alarm(cx);
        is_its_turn
    }

    fn sight(&mut self, key: ChildKey, names: &dyn RegistryPort, cx: &Cx<Self>) -> Option<Sight> {
        let (Followed { name, owner: last, .. }, node) = (self.followed.get_mut(&key)?, cx.node());
        let Some(owner) = names.owner(node, name) else {
            let standing = self.turns.standing(key).unwrap_or(Standing::Ready);
            let me = (self.reports.supervisor(), standing);
            let rank = Turns::rank(name, me, &names.candidates(node, name));
            let last = last.as_ref().filter(|last| !last.is_local());
            let is_lost = last.is_some_and(|last| node.has_lost(last.instance()));
            let may_live = last.filter(|last| is_lost || node.is_alive(last));
            if may_live.is_some_and(|last| names.is_in_doubt(node, name, last.instance())) {
                return Some(Sight::InDoubt);
            }
            return Some(Sight::Free { rank, is_lost });
        };
        let child = self.state.children().get(key)?;
        let sight = match child.life.pid() {
            Some(pid) if *pid == owner => Sight::Own,
            Some(_) => Sight::Displaced,
            // A child that is being restarted has the name before its start is reported.
            None if child.life.takes_a_place() && !child.is_standby() => Sight::Own,
            None => Sight::Taken,
        };
        *last = Some(owner);
        Some(sight)
    }

    /// Becomes a candidate for the cluster name of a child; `false` if there is nothing to become.
    fn follow(&mut self, key: ChildKey, cx: &Cx<Self>) -> bool {
        let is_new = |_: &String| !self.followed.contains_key(&key) && !cx.node().is_leaving();
        let name = self.cluster_name_of(key).filter(is_new);
        let Some((name, names)) = name.zip(cx.node().registry()) else { return false };
        let reports = self.reports.clone();
        let on_change = Box::new(move || reports.push(Report::OwnerChanged(key)));
        let Some(candidacy) = names.stand(cx.node(), &name, self.reports.supervisor(), on_change)
        else {
            return false;
        };
        self.followed.insert(key, Followed { name, candidacy, owner: None });
        self.turns.enter(self.started.elapsed(), key);
        true
    }

    fn cluster_name_of(&self, key: ChildKey) -> Option<String> {
        self.specs.get(&key)?.spec.name_in_cluster().map(ToOwned::to_owned)
    }
}
