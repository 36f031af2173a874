//! The founding of an empty Raft group, by the first voter: by itself, or once at an operator's request.

use std::time::Duration;

use starlings_runtime::NodeId;

use super::{Outbox, State};
use crate::proto::NoQuorumCause;
use crate::proto::log::Outgoing;
use crate::proto::replica::Replica;
use crate::proto::store::Snapshot;
use crate::proto::wire::Group;

/// Why a request has founded no group.
#[derive(Debug)]
pub(crate) enum NotCreated {
    /// This node is in a group already.
    Exists(NodeId),
    NotYet(NoQuorumCause),
}

impl State {
    /// Fails unless all voters are connected, and no connected node with a list of voters is in a group.
    pub(crate) fn check_creation(&self) -> Result<(), NotCreated> {
        if self.group().is_some() {
            return Err(NotCreated::Exists(self.me.node.clone()));
        }

        let mut has_heard_all = true;
        for (peer, _) in self.membership.peers() {
            match self.membership.hello(peer) {
                Some(hello) if hello.standing.group.is_some() && !hello.list.is_empty() => {
                    return Err(NotCreated::Exists(peer.node.clone()));
                }
                Some(_) => {}
                None => has_heard_all = false,
            }
        }
        if has_heard_all && self.membership.are_all_without_group() {
            Ok(())
        } else {
            Err(self.not_yet())
        }
    }

    /// Founds a group now or not at all, even if this node may not do so by itself.
    pub(crate) fn create_group(
        &mut self,
        now: Duration,
        outbox: &mut Outbox,
    ) -> Result<(), NotCreated> {
        self.check_creation()?;
        let mut outgoing = Outgoing::new();
        let is_able = self.halt.is_none() && !self.is_paused() && !self.is_saving();
        if !(is_able && self.bootstrap(now, &mut outgoing)) {
            return Err(self.not_yet());
        }

        self.step_with(now, outgoing, outbox);
        Ok(())
    }

    /// Founds a group if that falls to this node, and returns whether it has.
    pub(super) fn bootstrap(&mut self, now: Duration, outgoing: &mut Outgoing) -> bool {
        let Some(voters) = self.membership.bootstrap_voters(self.id) else { return false };
        let group = Group { family: self.random.next(), began: self.clock(now), salt: 0 };
        self.enter(now, group, Replica::new(self.id, Snapshot::default()));
        if let Some(raft) = &mut self.raft {
            raft.bootstrap(now, &voters, outgoing);
        }
        self.has_bootstrapped = true;
        true
    }

    fn not_yet(&self) -> NotCreated {
        NotCreated::NotYet(self.membership.cause(self.id, None, false))
    }
}
