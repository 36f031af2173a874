//! Decides the leader's next change of the group: a new configuration, or a new leader.
//!
//! A new node joins as a learner. Once it has caught up, it replaces the voter with its name. A new list replaces the
//! voters once all nodes on it, and a quorum of the present voters, have been started with it, or have a list that
//! the roster replaces with it.
//!
//! A leader never appends a configuration without itself. If it did, and only it had that entry, it could not campaign,
//! and no other member could win its vote. It hands over to a voter that stays, and that successor removes it.

use starlings_runtime::NodeId;

use super::membership::{Membership, is_of};
use super::wire::{Config, MemberId};

/// A change of the group.
#[derive(Debug)]
pub(super) enum Change {
    /// The leader appends this configuration.
    Config(Config),
    /// The leader hands over to one of these voters.
    Leader(Vec<MemberId>),
}

/// The group as its leader sees it, while the configuration is committed.
pub(super) struct Reconfiguration<'a> {
    pub(super) me: MemberId,
    /// Whether the leader is shutting down, or its disk is slow.
    pub(super) wants_successor: bool,
    pub(super) config: &'a Config,
    pub(super) membership: &'a Membership,
    /// Whether a follower answers, and has nearly all entries.
    pub(super) is_caught_up: &'a dyn Fn(MemberId) -> bool,
    /// Whether a follower has not answered for long.
    pub(super) is_away: &'a dyn Fn(MemberId) -> bool,
}

impl Reconfiguration<'_> {
    /// The change that is due, if any.
    pub(super) fn next(&self) -> Option<Change> {
        if !self.config.new_voters.is_empty() {
            return None;
        }
        let learners = self.learners();
        if learners != self.config.learners {
            return Some(Change::Config(Config { learners, ..self.config.clone() }));
        }
        let voters = &self.config.voters;
        let mut wanted = self.agreed_voters().unwrap_or_else(|| self.voters_after_restarts());
        let successors: Vec<_> = voters
            .iter()
            .copied()
            .filter(|id| wanted.contains(id) && self.is_eligible(*id))
            .collect();
        let is_omitted = !wanted.contains(&self.me);
        if is_omitted && successors.is_empty() {
            // No voter stays. The new ones are added first, so that one of them can take over.
            wanted.extend(voters);
        }
        wanted.sort_unstable();
        wanted.dedup();
        if wanted.contains(&self.me) && wanted != *voters {
            let learners = learners.into_iter().filter(|id| !wanted.contains(id)).collect();
            return Some(Change::Config(Config {
                voters: voters.clone(),
                new_voters: wanted,
                learners,
            }));
        }
        let hands_over = (is_omitted || self.wants_successor) && !successors.is_empty();
        hands_over.then_some(Change::Leader(successors))
    }

    /// Whether a follower may be given a vote, or the lead.
    fn is_eligible(&self, id: MemberId) -> bool {
        self.membership.is_staying(id) && (self.is_caught_up)(id)
    }

    /// The learners, with the nodes that have connected and without those that are gone.
    fn learners(&self) -> Vec<MemberId> {
        let Self { config, membership, .. } = self;
        let is_gone = |id| {
            (self.is_away)(id)
                || membership.replacement_of(id).is_some()
                || self.is_awaited_by_guest(id)
        };
        let mut learners = config.learners.clone();
        learners.retain(|id| membership.is_present(*id) || !is_gone(*id));
        let is_new = |id| !config.members().any(|member| member == id);
        for (id, node) in membership.present().filter(|(id, _)| is_new(*id)) {
            let will_vote =
                membership.is_listed(id) || config.voters.iter().any(|voter| is_of(*voter, node));
            // Otherwise a rolling restart under new names would run out of places. A guest can wait, so a replica
            // does not lose its place with each broken connection.
            if config.voters.len() + learners.len() >= membership.copies_max()
                && !membership.is_guest(id)
            {
                learners.retain(|id| membership.is_present(*id));
            }
            if will_vote || config.voters.len() + learners.len() < membership.copies_max() {
                learners.push(id);
            }
        }
        learners
    }

    /// Whether a member has shut down, and a guest can take its place.
    fn is_awaited_by_guest(&self, id: MemberId) -> bool {
        self.membership.has_announced_shutdown(id, self.config)
            && self.membership.present().any(|(id, _)| self.membership.is_guest(id))
    }

    /// The members of a list that all nodes on it, and a quorum of the voters, were started with.
    fn agreed_voters(&self) -> Option<Vec<MemberId>> {
        let list_of = |id| {
            if id == self.me { Some(self.membership.list()) } else { self.membership.list_of(id) }
        };
        self.config.voters.iter().filter_map(|id| list_of(*id)).find_map(|list| {
            let has_list = |id| list_of(id) == Some(list);
            if list.is_empty() || !self.config.is_quorum(has_list) {
                return None;
            }
            let member =
                |name| self.eligible_member(|node| node == name).filter(|id| has_list(*id));
            list.iter().map(member).collect()
        })
    }

    /// The voters, with each restarted node in the place of its previous instance.
    fn voters_after_restarts(&self) -> Vec<MemberId> {
        let latest = |id: MemberId| {
            let is_here = id == self.me || self.membership.is_present(id);
            self.eligible_member(|node| !is_here && is_of(id, node)).unwrap_or(id)
        };
        self.config.voters.iter().copied().map(latest).collect()
    }

    fn eligible_member(&self, is_wanted: impl Fn(&NodeId) -> bool) -> Option<MemberId> {
        if is_wanted(self.membership.name()) {
            return Some(self.me);
        }
        let mut present = self.membership.present();
        present.find(|(id, node)| is_wanted(node) && self.is_eligible(*id)).map(|(id, _)| id)
    }
}
