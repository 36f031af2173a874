//! Decides when a node that shuts down may leave its group.
//!
//! A voter without a file takes its vote and its rows with it, and its restarted node joins as a new member. Only a quorum
//! can admit that member. So such a voter stays until the other voters are a quorum without it. It counts only voters
//! that have acknowledged its departure, since any other may be leaving too, or may have failed.
//!
//! A lost connection says nothing about a voter, so it never ends the wait for a quorum.
//!
//! A voter does not wait for a quorum if all other voters have announced their shutdown, or if no quorum can return. An
//! announcement stops counting when the configuration gains a new id with that name. A voter counts as unable to return
//! only while its node is connected under another id. The leader of a group that loses its quorum first sends its whole
//! log to the members that stay.

use super::membership::Membership;
use super::raft_node::RaftNode;
use super::wire::{Config, MemberId};

/// The group as a member that shuts down sees it.
pub(super) struct Departure<'a> {
    pub(super) raft: &'a RaftNode,
    pub(super) membership: &'a Membership,
    pub(super) has_file: bool,
    /// The round that announces the departure. `None` predicts the outcome from the hellos so far.
    pub(super) round: Option<u64>,
}

impl Departure<'_> {
    /// Whether the group would lose its quorum or some writes if this member left now, and waiting may prevent that.
    pub(super) fn must_stay(&self) -> bool {
        if !self.is_volatile_voter() {
            return false;
        }
        if self.quorum_remains() {
            return !self.is_config_settled();
        }
        let lacks_voters = !self.raft.replica.is_blank()
            && !self.are_all_voters_leaving()
            && self.may_quorum_return();
        lacks_voters || self.has_follower_behind()
    }

    /// Whether this voter has no file, leaves no quorum behind, and has a connected voter that does not know so. The end of
    /// its session can overtake its hello, and a voter that missed the hello would wait for this member to return.
    pub(super) fn lacks_acknowledgement(&self) -> bool {
        let Some(round) = self.round.filter(|_| self.is_volatile_voter()) else { return false };
        let mut active = self.other_voters().filter(|id| self.membership.is_active(*id));
        !self.quorum_remains()
            && active.any(|id| !self.membership.has_acknowledged(id, self.raft.me(), round))
    }

    /// Whether another voter could lead, and none does yet. This member's vote may be needed for that.
    pub(super) fn needs_successor(&self) -> bool {
        self.config().is_voter(self.raft.me())
            && self.raft.leader().is_none_or(|leader| leader == self.raft.me())
            && self.other_voters().any(|id| self.membership.is_staying(id))
    }

    /// Whether the group loses its quorum for good if this member leaves now, although it was meant to continue.
    pub(super) fn breaks_quorum(&self) -> bool {
        self.is_volatile_voter()
            && !self.raft.replica.is_blank()
            && !self.quorum_remains()
            && (!self.are_all_voters_leaving()
                || self.config().members().any(|id| self.membership.is_staying(id)))
    }

    fn config(&self) -> &Config {
        self.raft.replica.log.config()
    }

    fn other_voters(&self) -> impl Iterator<Item = MemberId> {
        let config = self.config();
        config.members().filter(move |id| *id != self.raft.me() && config.is_voter(*id))
    }

    fn is_volatile_voter(&self) -> bool {
        !self.has_file && self.config().is_voter(self.raft.me())
    }

    /// Whether the voters that stay are a quorum. Of two voters that wait for each other, the lower id goes first.
    fn quorum_remains(&self) -> bool {
        let me = self.raft.me();
        self.config().is_quorum(|id| {
            let waits_for_me = id > me && self.membership.must_stay(id);
            let stays =
                self.membership.is_staying(id) || (waits_for_me && self.membership.is_active(id));
            stays && self.round.is_none_or(|round| self.membership.has_acknowledged(id, me, round))
        })
    }

    /// Whether the latest configuration is committed, and no restarted voter waits for its vote.
    fn is_config_settled(&self) -> bool {
        let replica = &self.raft.replica;
        let committed = replica.log.at(replica.last_applied());
        committed.is_some_and(|(_, config)| config == *self.config())
            && self.membership.are_replacements_promoted(self.config())
    }

    /// Whether this is a shutdown of the whole cluster: each other voter is leaving or has left, and none has restarted.
    fn are_all_voters_leaving(&self) -> bool {
        self.other_voters().all(|id| self.membership.has_announced_shutdown(id, self.config()))
            && !self.membership.is_restarted_voter_reported()
    }

    /// Whether the other voters can still become a quorum. Those that are gone for good must be replaced first, which takes a
    /// quorum of the present configuration. Only a restart under another id shows that a voter is gone: one that has
    /// announced its shutdown may still be running, or may return with its file.
    fn may_quorum_return(&self) -> bool {
        let is_gone =
            |id| !self.membership.is_present(id) && self.membership.replacement_of(id).is_some();
        let me = self.raft.me();
        self.config().is_quorum(|id| id != me)
            && self.config().is_quorum(|id| id == me || !is_gone(id))
    }

    /// Whether this member leads, and a member that stays lacks entries. `reform` on that member would lose them.
    fn has_follower_behind(&self) -> bool {
        let last = self.raft.replica.log.last().index;
        self.raft.leader_state().is_some_and(|leader| {
            let is_behind = |id| self.membership.is_staying(id) && leader.match_index(id) < last;
            self.config().members().any(is_behind)
        })
    }
}
