//! Hellos: what a node tells the others about itself, and what it concludes from theirs.
//!
//! A hello announces the highest operation that its sender knows, so that a release can withhold a new one until every
//! member understands it. An entry that upgrades the group would instead take every cluster past a point of no return.

use std::time::Duration;

use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_replication::internal::proto::{Machine as _, Output};
use starlings_runtime::NodeInstance;

use super::{Outbox, State};
use crate::proto::membership::{is_behind, is_of};
use crate::proto::raft_node::RaftNode;
use crate::proto::wire::{
    Group, HELLO, Hello, HelloFlags, HelloTail, Leadership, OP_MAX, Standing,
};
use crate::proto::{Event, HEARTBEAT, HaltReason};

impl State {
    pub(super) fn on_hello(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        hello: &Hello,
        tail: HelloTail,
        outbox: &mut Outbox,
    ) {
        let config = self.raft.as_ref().map(|raft| raft.replica.log.config());
        let Some(before) = self.membership.on_hello(from, hello, tail, config) else { return };
        if before.is_none() && self.membership.is_related_to(from) {
            self.peer_met_at = now;
        }
        if hello.asks {
            self.send_hello(vec![from.clone()], false, outbox);
        }
        if hello.marks.iter().any(|(id, mark)| *id == self.id && is_behind(self.opened, *mark)) {
            self.halt.get_or_insert(HaltReason::Backup);
        }
        let standing = hello.standing;
        if before == Some(standing) {
            return;
        }
        let has_other_rows =
            |it: &Standing| !it.is_blank && self.group().is_some_and(|own| it.group != Some(own));
        let is_other = has_other_rows(&standing) && !before.as_ref().is_some_and(has_other_rows);
        if let Some(raft) = &mut self.raft {
            if let Some(replaced) = before.filter(|it| it.id != standing.id) {
                raft.on_member(now, replaced.id, None);
            }
            raft.on_member(now, standing.id, Some(&standing));
            if let Some(before) = &before {
                raft.on_change_of_group(before, standing.group);
            }
        }
        if !self.membership.is_related_to(from) {
            outbox.extend(before.is_none().then(|| Output::Event(Event::Apart(from.node.clone()))));
        } else if self.is_copy_of(&standing) {
            self.halt.get_or_insert(HaltReason::Twin);
        } else if is_other && self.raft.as_ref().and_then(RaftNode::reformed_into).is_none() {
            outbox.push(Output::Event(Event::OtherGroup(from.node.clone())));
        }
    }

    /// Whether this node's file is a copy that it has opened under another name, and a peer has the original. A peer without
    /// a leader may only be a replica that has missed the rename.
    fn is_copy_of(&self, peer: &Standing) -> bool {
        let is_renamed_from = |(own, other): (Group, Group)| {
            own.salt == self.id && own != other && other == Group { salt: other.salt, ..own }
        };
        (peer.id == self.id && !is_of(self.id, &self.me.node))
            || (peer.stalled_at.is_none()
                && self.group().zip(peer.group).is_some_and(is_renamed_from))
    }

    /// Tells the others where this node stands, if that has changed or is due. A paused member repeats what it said last.
    pub(super) fn announce(&mut self, now: Duration, outbox: &mut Outbox) {
        let standing = match (&self.file, &self.raft) {
            (Some(file), _) if file.is_paused() => {
                Standing { is_stuck: file.is_stuck(now), ..self.last_hello.standing }
            }
            (_, Some(raft)) => raft.standing(),
            (_, None) => Standing { id: self.id, is_blank: true, ..Standing::default() },
        };
        let standing = Standing { has_halted: self.halt.is_some(), ..standing };
        let is_leaving = self.client.is_leaving();
        // The standing is out of date during a pause, and may hide a reform. So the claim stays until the pause is over.
        let claims_reform = if self.is_paused() {
            self.last_hello.tail.claims_reform
        } else {
            self.reform_claimed_at.is_some()
        };
        let tail = HelloTail {
            is_leader: self.leader() == Some(self.id),
            is_leaving,
            must_stay: is_leaving && self.would_lose(),
            claims_reform,
            round: self.round,
            acknowledged: self.membership.open_rounds(),
            sees_restarted_voter: is_leaving
                && self.raft.as_ref().is_some_and(|raft| {
                    self.membership.sees_restarted_voter(raft.replica.log.config())
                }),
            leadership: self.leadership(),
            is_guest: self.is_guest(),
            roster: None,
            flags: HelloFlags {
                has_full_disk: self.has_full_disk,
                is_superseded: self.is_superseded(),
                may_bootstrap_alone: self.may_bootstrap && self.membership.lists_only_itself(),
            },
        };
        if standing == self.last_hello.standing
            && tail == self.last_hello.tail
            && now < self.last_hello.next_at
        {
            return;
        }
        let count = u32::try_from(self.membership.peers().count()).unwrap_or(u32::MAX);
        self.last_hello.standing = standing;
        self.last_hello.tail = tail;
        self.last_hello.next_at = now + HEARTBEAT * (1 + count / 16);
        if !self.list().is_empty() && self.halt.is_none() {
            let leader =
                self.leader().and_then(|id| self.node_of(id)).cloned().ok_or_else(|| self.cause());
            outbox.extend(self.leader_changes.note(now, leader).map(Output::Event));
        }
        for asks in [true, false] {
            let is_told = |(peer, is_silent): &(&NodeInstance, bool)| {
                *is_silent == asks && (asks || self.membership.is_related_to(peer))
            };
            let to =
                self.membership.peers().filter(is_told).map(|(peer, _)| peer.clone()).collect();
            self.send_hello(to, asks, outbox);
        }
    }

    fn leadership(&self) -> Option<Leadership> {
        if self.is_paused() {
            return self
                .last_hello
                .tail
                .leadership
                .clone()
                .filter(|_| self.leader() == Some(self.id));
        }
        let raft = self
            .raft
            .as_ref()
            .filter(|_| !self.list().is_empty() && self.leader() == Some(self.id))?;
        let log = &raft.replica.log;
        Some(self.membership.leadership(log.term(), log.config()))
    }

    fn send_hello(&mut self, to: Vec<NodeInstance>, asks: bool, outbox: &mut Outbox) {
        if !to.is_empty() && self.last_hello.standing.id != 0 {
            self.last_hello.serial += 1;
            let standing = self.last_hello.standing;
            let serial = self.last_hello.serial;
            let list = self.list().to_vec();
            let marks = self.membership.marks();
            let hello =
                Hello { serial, asks, list, standing, op_max: OP_MAX, opened: self.opened, marks };
            let tail = &self.last_hello.tail;
            let message = (hello, tail, Some(&self.membership.own_roster), tail.flags);
            outbox.push(Output::Send { to, bytes: Batch::of(HELLO, Need::Required, &message) });
        }
    }
}
