//! `set_voters`: whether a change may begin, and when it is complete.
//!
//! A change only writes a [`Roster`]. The leader then reconfigures the group as it does for nodes that were started with the
//! new list, so these checks protect the operator from a change that would not complete, and safety does not depend on them.
//!
//! The change takes one commit, because while a voter is dead, each restart with a new list would cost the quorum.
//! Every node of the new list must be connected, which refuses typing errors as well as lists without a quorum.

use starlings_runtime::NodeId;

use super::State;
use crate::proto::VotersError;
use crate::proto::roster::{ROSTER, Roster};

impl State {
    /// A node that would found a second group if it restarted without its rows, before it could hear of a roster.
    pub(crate) fn lone_founder(&self) -> Option<&NodeId> {
        let is_lone = self.may_bootstrap && self.membership.lists_only_itself();
        let peer = self.membership.node_with_tail(|tail| tail.flags.may_bootstrap_alone);
        is_lone.then_some(&self.me.node).or(peer)
    }

    /// Returns the roster that makes the nodes of a sorted list the voters. It must be written only if the row is still `current`.
    ///
    /// # Errors
    /// `NotConnected` or `InProgress`.
    pub fn plan_voters(&self, current: &Roster, list: &[NodeId]) -> Result<Roster, VotersError> {
        if let Some(node) = self.missing_from(list) {
            return Err(VotersError::NotConnected(node.clone()));
        }
        // A change that has lost one of its nodes may be replaced, or nothing could end it. The leader's list counts, because
        // this node may still follow a roster that restarts with a new list have made obsolete.
        let leader_list = self.leader().and_then(|id| self.membership.list_of(id));
        let pending = current.resolve(leader_list.unwrap_or_else(|| self.list()));
        let is_under_way = !self.status().config.new_voters.is_empty()
            || (pending == current.voters
                && !self.are_only_voters(pending)
                && self.missing_from(pending).is_none());
        if is_under_way && list != pending {
            return Err(VotersError::InProgress);
        }
        Ok(current.next(list, self.membership.lists_in_use()))
    }

    /// Whether the change that has written the roster with this serial is complete, according to this node's latest entry.
    pub(crate) fn has_voters(&self, list: &[NodeId], serial: u64) -> Result<bool, VotersError> {
        let roster = &self.membership.roster;
        if self.are_only_voters(list) {
            return Ok(true);
        }
        if roster.serial > serial && roster.voters != list {
            return Err(VotersError::InProgress);
        }
        self.missing_from(list).map_or(Ok(false), |it| Err(VotersError::Interrupted(it.clone())))
    }

    /// Whether each of these nodes is up and votes, and no change of the configuration is under way.
    pub(crate) fn do_all_vote(&self, list: &[NodeId]) -> bool {
        let config = self.status().config;
        let votes = |node| self.live_id(node).is_some_and(|id| config.voters.contains(&id));
        config.new_voters.is_empty() && list.iter().all(votes)
    }

    /// Whether this node's list has changed since the last call, because a roster replaces it.
    pub(crate) const fn take_list_changed(&mut self) -> bool {
        std::mem::replace(&mut self.membership.is_list_changed, false)
    }

    /// Whether the voters have changed since the last call.
    pub(crate) fn take_voters_changed(&mut self) -> bool {
        let config = self.raft.as_ref().map(|raft| raft.replica.log.config());
        let changed = config.filter(|it| it.voters != self.reported_voters);
        changed.is_some_and(|config| {
            !std::mem::replace(&mut self.reported_voters, config.voters.clone()).is_empty()
        })
    }

    /// Reads the roster from the replica, if its row has changed.
    pub(super) fn read_roster(&mut self) {
        let found = self
            .raft
            .as_ref()
            .and_then(|raft| Some((raft.replica.store().rows().get(ROSTER, &[])?, raft.group)));
        let version = found.map(|(row, group)| (group, row.version()));
        if std::mem::replace(&mut self.roster_version, version) != version {
            self.membership.set_own_roster(Roster::read(found.map(|(row, _)| row)));
        }
    }

    fn are_only_voters(&self, list: &[NodeId]) -> bool {
        self.do_all_vote(list) && self.status().config.voters.len() == list.len()
    }

    fn missing_from<'a>(&self, list: &'a [NodeId]) -> Option<&'a NodeId> {
        list.iter().find(|node| self.live_id(node).is_none())
    }

    fn live_id(&self, node: &NodeId) -> Option<u64> {
        let mut known = self.membership.present().chain([(self.id, &self.me.node)]);
        known.find(|(id, name)| *name == node && self.is_up(*id)).map(|(id, _)| id)
    }
}
