//! The ranks that rise: of two instances of a resident, one with changes that the other lacks beats one without.
//!
//! The first change after a fault raises the rank of that resident alone. If both instances have changed, or neither has, the
//! ranks of their [sides](crate::proto::side) still decide.
//!
//! A change before the fault counts too if a host may lack it, because a partition begins seconds before it is noticed. It
//! belongs to the state, and so outlasts a crash or a move of the instance that has made it.
//!
//! A shard moves with one rank for all its residents. If it moves during a fault, they therefore all count as changed if one has,
//! and on the smaller side they rise no further, so that they cannot rise twice. Both can only favour the larger side. To be exact,
//! a move would have to carry the rank from before the fault, but hosts do not agree on when a fault has begun.
//!
//! With checkpoints, a change is a checkpoint that differs from the last. Without them, the host cannot tell a change from a
//! read, so every message counts, and an original always has changes that its empty copy lacks.
//!
//! Invariant: the claim to a shard has the highest rank of its running residents, so the winner usually keeps running.

use std::sync::Arc;

use super::{Action, Origin, Run, ShardResidents, View};
use crate::proto::side::Rank;

/// What each step of a [`Lead`] adds to a rank. It is more than the claims to one shard during one fault can add.
const STEP: Rank = 1 << 20;

/// The rank of a finish that most hosts have, which nothing overrules.
pub(super) const FINAL: Rank = Rank::MAX;

/// What an instance has that a second one may lack, the weakest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lead {
    #[default]
    Nothing,
    /// No checkpoints: the messages of an empty copy on a side without a majority, which may all be reads.
    Copy,
    /// No checkpoints: the state from before its host was frozen.
    Frozen,
    /// No checkpoints: the finish of such a copy.
    Finished,
    /// No checkpoints: the state from before the fault.
    Used,
    Changes,
}

impl ShardResidents {
    /// A host is lost, while the claim to the shard has this rank. Returns the ids, whose copies will begin from that rank too.
    pub(crate) fn on_fault(&mut self, rank: Rank, lead_max: Lead) -> Vec<Arc<str>> {
        (self.base_rank, self.lead_max) = (rank, lead_max);
        self.held.values_mut().for_each(|held| held.lead = Lead::Nothing);
        self.held.keys().cloned().collect()
    }

    /// Follows [`Self::on_fault`] for each id. Its current instance has `taken` messages so far.
    pub(crate) fn on_rival_possible(
        &mut self,
        view: &View<'_>,
        taken: u64,
        lead: Lead,
    ) -> Vec<Action> {
        if let Some(tenure) = view.current.and_then(|instance| self.tenures.get_mut(&instance)) {
            tenure.taken_before_fault = Some(taken);
        }

        let is_ahead = self.held.get(view.id).is_some_and(|held| held.is_ahead);
        self.on_lead(view, if is_ahead { Lead::Changes } else { lead })
    }

    /// An instance has exited with a checkpoint that a host may lack.
    pub(crate) fn on_left_ahead(&mut self, id: &str) {
        if let Some(held) = self.held.get_mut(id) {
            held.is_ahead = true;
        }
    }

    pub(crate) fn on_lead(&mut self, view: &View<'_>, lead: Lead) -> Vec<Action> {
        let is_due = view.is_open && view.is_in_fault;
        let Some(held) = self.held.get_mut(view.id).filter(|_| is_due) else { return Vec::new() };

        held.lead = held.lead.max(lead.min(self.lead_max));
        let rank = (self.base_rank + STEP * held.lead as Rank).max(held.rank.unwrap_or(0));
        self.raise(view, rank)
    }

    /// Whether a lead would raise the rank of an id.
    pub(crate) fn would_rise(&self, id: &str, lead: Lead) -> bool {
        self.held.get(id).is_some_and(|held| held.lead < lead.min(self.lead_max))
    }

    /// An instance finishes after `taken` messages. A finish that no message has preceded since the fault may come from the fault
    /// itself, as when a session hears nothing from its user, so it is no change.
    pub(crate) fn on_finishing(
        &mut self,
        view: &View<'_>,
        instance: u64,
        taken: u64,
    ) -> Vec<Action> {
        let is_due = view.is_open && view.is_in_fault && view.current == Some(instance);
        let Some(tenure) = self.tenures.get(&instance).filter(|_| is_due) else {
            return Vec::new();
        };
        let run = tenure.origin.map(|origin| origin.run);
        if tenure.ends_here || run != self.run(view) || self.lead_max == Lead::Nothing {
            return Vec::new();
        }

        let lead = if view.is_smaller {
            // The host cannot tell whether a message has caused the finish, or has only preceded it.
            Lead::Nothing
        } else if taken > tenure.taken_before_fault.unwrap_or(0) {
            Lead::Changes
        } else if tenure.is_recording {
            return Vec::new();
        } else if tenure.taken_before_fault.is_none() {
            // An empty copy that has finished beats a frozen original.
            self.lead_max.max(Lead::Finished)
        } else {
            // The state from before the fault has ended with the instance.
            Lead::Nothing
        };
        self.set_rank(view, self.base_rank + STEP * lead as Rank);

        // A finish needs no shard, and must not take this one from the running residents of another host.
        let others = self.held.iter().filter(|(id, _)| ***id != *view.id);
        let ranks = others.filter_map(|(_, held)| held.rank);
        vec![Action::RankClaim(ranks.fold(self.base_rank, Rank::max))]
    }

    /// Most hosts have the finish of a run. Its instance may have been told that it ends, so no change of a rival may undo that.
    pub(crate) fn on_finish_decided(view: &View<'_>, run: Run) -> Vec<Action> {
        match view.record.finish {
            Some(finish) if finish.run == run && finish.rank != FINAL => {
                vec![Action::WriteFinish(Origin { run, rank: FINAL })]
            }
            Some(_) | None => Vec::new(),
        }
    }

    /// The loser of a conflict has left a state or nothing of this origin. If that outranks the state or the finish here, the
    /// resident continues from it.
    pub(crate) fn on_rival(&mut self, view: &View<'_>, rival: Origin) -> Vec<Action> {
        let overrules_finish = view.record.finish.is_some_and(|finish| rival.outranks(finish));
        if view.record.start.is_some_and(|start| start.run != rival.run)
            || (view.record.finish.is_some() && !overrules_finish)
            || !self.admit(view, rival.run)
        {
            return Vec::new();
        }

        let (base_rank, may_rise) = (self.base_rank, self.lead_max != Lead::Nothing);
        let held = self.hold(view.id, rival.run);
        let mut actions = Vec::new();
        if overrules_finish || (may_rise && held.rank.unwrap_or(base_rank) < rival.rank) {
            // The present instance keeps its rank, so that none of its further checkpoints is confirmed.
            held.is_outranked = held.rank.unwrap_or(base_rank) < rival.rank;
            held.rank = held.rank.max(Some(base_rank.max(rival.rank + 1)));
            actions.push(Action::RankClaim(view.claim_rank.max(rival.rank + 1)));
        }
        if overrules_finish && view.record.start.is_some() {
            actions.extend([Action::SetListed(true), Action::RemoveFinish]);
        }
        actions
    }

    /// Returns the rank of an id's next instance, or of the state that its last one has left.
    pub(crate) fn rank_of(&self, id: &str, run: Run) -> Rank {
        let held = self.held.get(id).filter(|held| held.run == run);
        held.and_then(|held| held.rank).unwrap_or(0).max(self.base_rank)
    }

    pub(super) fn raise(&mut self, view: &View<'_>, rank: Rank) -> Vec<Action> {
        if self.set_rank(view, rank) == Some(rank) {
            return Vec::new();
        }
        vec![Action::RankClaim(rank.max(view.claim_rank)), Action::RankCheckpoint(rank)]
    }

    /// Returns the earlier rank.
    fn set_rank(&mut self, view: &View<'_>, rank: Rank) -> Option<Rank> {
        let tenure = view.current.and_then(|instance| self.tenures.get_mut(&instance));
        if let Some(origin) = tenure.and_then(|tenure| tenure.origin.as_mut()) {
            origin.rank = rank;
        }
        self.held.get_mut(view.id)?.rank.replace(rank)
    }
}
