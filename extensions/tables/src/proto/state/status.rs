//! What a node knows of its group: its members, its leader, and why it has none. Nothing here changes the state.

use starlings_runtime::{NodeId, NodeInstance};

use super::State;
use crate::proto::membership::is_of;
use crate::proto::replica::Replica;
use crate::proto::store::Snapshot;
use crate::proto::wire::{Config, Group, Leadership, MemberId, Standing};
use crate::proto::{HaltReason, NoQuorumCause};

/// What a node knows of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// Its own id.
    pub id: MemberId,
    /// Its group.
    pub group: Option<Group>,
    /// The members, by its latest entry.
    pub config: Config,
    /// The leader, if it knows one.
    pub leader: Option<MemberId>,
    /// Its term.
    pub term: u64,
    /// The last entry that it has applied.
    pub applied: u64,
}

impl State {
    /// What the node knows of its group.
    #[must_use]
    pub fn status(&self) -> Status {
        let replica = self.raft.as_ref().map(|raft| &raft.replica);
        let announced = self.guest.as_ref().and_then(|guest| self.announced_leader(guest.group));
        if let Some((leader, Leadership { term, config, .. })) = announced {
            let applied = self.guest_status().map_or(0, |guest| guest.index);
            let group = self.client_group();
            return Status {
                id: self.id,
                group,
                config: config.clone(),
                leader: Some(leader),
                term: *term,
                applied,
            };
        }
        Status {
            id: self.id,
            group: self.group(),
            config: self.config().cloned().unwrap_or_default(),
            leader: self.leader(),
            term: replica.map_or(0, |replica| replica.log.term()),
            applied: replica.map_or(0, Replica::last_applied),
        }
    }

    /// The index of the last entry of its log. Unlike the applied index, this is also known after a restart without a quorum.
    pub(crate) fn last_index(&self) -> Option<u64> {
        Some(self.fallback.as_ref().or(self.raft.as_ref())?.replica.log.last().index)
    }

    /// If this node leads: how many entries of its log another member is not known to have.
    pub(crate) fn lag_of(&self, id: MemberId) -> Option<u64> {
        self.raft.as_ref()?.lag_of(id)
    }

    /// Its group.
    #[must_use]
    pub fn group(&self) -> Option<Group> {
        self.raft.as_ref().map(|raft| raft.group)
    }

    /// The group that gets its writes. Unlike [`State::group`], this is also known to a guest.
    #[must_use]
    pub fn client_group(&self) -> Option<Group> {
        self.guest.as_ref().map(|guest| guest.group).or_else(|| self.group())
    }

    /// The voters that its program lists, or those that `set_voters` has replaced them with.
    #[must_use]
    pub fn list(&self) -> &[NodeId] {
        self.membership.list()
    }

    /// Whether `node` is this node, or a connected peer whose list of voters overlaps this node's.
    #[must_use]
    pub fn shares_tables_with(&self, node: &NodeInstance) -> bool {
        *node == self.me || self.membership.is_related_to(node)
    }

    /// Whether a connected peer is in this node's group, may join it, or has halted because this group replaces its own. `None`
    /// until the peer has said hello.
    pub(crate) fn is_in_group_with(&self, peer: &NodeInstance) -> Option<bool> {
        let Standing { id, group, has_halted, .. } = self.membership.hello(peer)?.standing;
        let is_replaced = self.group().zip(group).is_some_and(|(own, it)| own.supersedes(it));
        Some(self.membership.is_present(id) || (has_halted && is_replaced))
    }

    /// Whether all connected peers of this node's group have a name on their lists of voters.
    pub(crate) fn is_listed_by_peers(&self, node: &NodeId) -> bool {
        let mut lists = self.membership.present().filter_map(|(id, _)| self.membership.list_of(id));
        lists.all(|list| list.contains(node))
    }

    /// The connected node that has this id.
    #[must_use]
    pub fn node_of(&self, id: MemberId) -> Option<&NodeId> {
        if id == self.id {
            Some(&self.me.node)
        } else {
            self.membership.node_of(id).map(|it| &it.node)
        }
    }

    /// Its copy as it is.
    #[must_use]
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.fallback.as_ref().or(self.raft.as_ref())?.replica.snapshot()
    }

    /// Why it takes no part any more, if so.
    #[must_use]
    pub const fn halt(&self) -> Option<HaltReason> {
        self.halt
    }

    pub(super) fn is_superseded(&self) -> bool {
        self.halt == Some(HaltReason::Superseded)
    }

    /// Why it has no leader.
    #[must_use]
    pub fn cause(&self) -> NoQuorumCause {
        if self.last_hello.standing.is_stuck {
            return NoQuorumCause::Stuck(self.me.node.clone());
        }
        if !self.may_bootstrap && self.raft.is_none() && self.membership.are_all_without_group() {
            return NoQuorumCause::NoGroup;
        }
        let config = self.guest.as_ref().map(|guest| &guest.config).or_else(|| self.config());
        let without_quorum = config.filter(|config| !config.is_quorum(|id| self.is_up(id)));
        let voters =
            without_quorum.into_iter().flat_map(|it| it.members().filter(|id| it.is_voter(*id)));
        match voters.filter(|id| !self.is_up(*id)).find_map(|id| self.node_of(id)) {
            Some(stuck) => NoQuorumCause::Stuck(stuck.clone()),
            None => {
                self.membership.cause(self.id, config, self.leader().is_some() || self.is_guest())
            }
        }
    }

    /// Whether a member is connected, and takes part.
    #[must_use]
    pub fn is_up(&self, id: MemberId) -> bool {
        let other = || Some(self.membership.hello(self.membership.node_of(id)?)?.standing);
        let standing = if id == self.id { Some(self.last_hello.standing) } else { other() };
        standing.is_some_and(|it| !it.is_stuck && !it.has_halted)
    }

    /// Whether this node is a voter that has restarted without its rows, and a leader has yet to give it its vote back.
    #[must_use]
    pub fn lacks_vote(&self) -> bool {
        let voters = self.config().map_or(&[][..], |config| &config.voters);
        let had_vote = voters.is_empty() || voters.iter().any(|id| is_of(*id, &self.me.node));
        self.halt.is_none()
            && self.list().contains(&self.me.node)
            && (self.leader().is_some() || self.membership.is_leader_present())
            && had_vote
            && !voters.contains(&self.id)
    }

    /// Whether this node has halted, or has had no leader for longer than a start or an election takes.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.halt.is_some()
            || (self.leader().is_none() && self.leader_changes.is_leaderless_for_long())
    }

    pub(super) fn leader(&self) -> Option<MemberId> {
        let leader = match &self.guest {
            Some(guest) => self.announced_leader(guest.group).map(|(id, _)| id),
            None => self.raft.as_ref()?.leader(),
        };
        leader.filter(|_| self.halt.is_none() && !self.last_hello.standing.is_stuck)
    }

    pub(super) fn config(&self) -> Option<&Config> {
        self.raft.as_ref().map(|raft| raft.replica.log.config())
    }
}
