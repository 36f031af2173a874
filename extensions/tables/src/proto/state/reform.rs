//! `reform`: one survivor makes a new group of its rows, and the other survivors move over to it.
//!
//! A survivor keeps its old replica, and leaves its file alone, until it has the snapshot of the new group. If the reformer
//! disappears before that, the survivor returns to its old replica, and can itself be reformed.
//!
//! Two connected survivors never both reform. Each first claims the reform in a new round, and waits until the other survivors
//! have acknowledged it. Of two claims, the one with the higher round wins, and then the one with the higher id. A claim that
//! its caller has abandoned therefore hinders no later one.
//!
//! A broken connection is no acknowledgement. After a member has disconnected, a claim waits 5 s for it to return.
//!
//! `reform` and a restore are an operator's decision that the old group is over, so the later group wins even against a
//! quorum. The new group inherits a lineage in its salt, so nothing more is stored, and a second recovery still
//! supersedes the first group. A reform without any voter and a restore for another cluster begin a new lineage,
//! because they say nothing about the old quorum. A superseded member saves its halt, or the old quorum would serve
//! again after a restart. After a mistake, the operator stops the later group and reforms the earlier one.

use std::time::Duration;

use super::{LEADERLESS_MAX, Outbox, State};
use crate::proto::membership::new_id;
use crate::proto::replica::Replica;
use crate::proto::store::Snapshot;
use crate::proto::wire::Group;
use crate::proto::{ReformError, SILENCE_MAX};

impl State {
    /// Claims the reform, and [reforms](Self::reform) the group once all connected survivors have acknowledged that. Returns
    /// `false` until then, and must be called again.
    ///
    /// # Errors
    /// Any [`ReformError`]; the claim is withdrawn, and nothing has changed.
    pub fn reform_by_agreement(
        &mut self,
        now: Duration,
        outbox: &mut Outbox,
    ) -> Result<bool, ReformError> {
        // A claim that was not repeated for long belongs to a call that was abandoned.
        let had_claimed = self.reform_claimed_at.take().is_some_and(|at| now < at + SILENCE_MAX);
        self.check_reform(now)?;
        if !had_claimed {
            self.begin_round();
        }
        if let Some(node) = self.membership.later_claimant(self.id, self.round) {
            return Err(ReformError::Preempted(node.clone()));
        }
        let claim = (self.id, self.round);
        let is_agreed = self.member_lost_at.is_none_or(|at| at + SILENCE_MAX <= now)
            && self.membership.node_with_tail(|tail| !tail.acknowledged.contains(&claim)).is_none();
        if is_agreed {
            self.reform(now, outbox)?;
        } else {
            self.reform_claimed_at = Some(now);
            self.announce(now, outbox);
        }
        Ok(is_agreed)
    }

    /// Makes a new group of this node's rows, with this node as the only voter, whatever the other survivors are about to do.
    ///
    /// # Errors
    /// Any [`ReformError`]; nothing has changed.
    pub fn reform(&mut self, now: Duration, outbox: &mut Outbox) -> Result<(), ReformError> {
        self.check_reform(now)?;
        let clock = self.clock(now);
        let raft = self.raft.as_mut().ok_or(ReformError::NoRows)?;
        let began = clock.max(raft.group.began.saturating_add(1));
        // Replicas that were cut off from all voters must not be able to halt a healthy quorum.
        let survivors = self.membership.survivors().map(|(_, standing, _)| standing.id);
        let has_voter = survivors.chain([self.id]).any(|id| raft.replica.log.config().is_voter(id));
        let random = self.random.next();
        let salt = if has_voter { raft.group.successor_salt(random) } else { random };
        let group = Group { began, salt, ..raft.group };
        // The only member keeps its id, by which it knows that the sessions of the old group have no node any more.
        let kept_id = Some(self.id).filter(|id| raft.replica.log.config().is_only(*id));
        let id = kept_id.unwrap_or_else(|| new_id(&self.me.node, &mut self.random));
        let founded = raft.replica.found_group(id, began);
        self.halt = founded.as_ref().err().copied();
        self.is_halt_reported = false;
        let snapshot = founded.map_err(|_| ReformError::NoRows)?;
        self.leave_group(now, outbox);
        self.enter(now, group, Replica::new(id, snapshot));
        self.step(now, outbox);
        Ok(())
    }

    /// Whether a [`ReformError::NotLost`] only means that it is too early to tell: no quorum is connected.
    #[must_use]
    pub fn seems_lost(&self) -> bool {
        self.raft.as_ref().is_some_and(|raft| {
            !self.membership.have_quorum(self.id, raft.replica.log.config())
                && self.membership.unrelated_member().is_none()
        })
    }

    fn check_reform(&self, now: Duration) -> Result<(), ReformError> {
        // Otherwise a `reform` by mistake would leave no way back to rows that are only in memory.
        let is_superseded = self.is_superseded();
        let raft = self.raft.as_ref().filter(|_| self.halt.is_none() || is_superseded);
        let raft = raft.ok_or(ReformError::NoRows)?;
        if let Some(node) =
            self.fallback.as_ref().and_then(|_| self.membership.node_with_rows_of(raft.group))
        {
            return Err(ReformError::Behind(node.clone()));
        }
        let is_leaderless_for =
            |time| raft.leaderless_since().is_some_and(|since| since + time <= now);
        let has_no_quorum = self.seems_lost() && is_leaderless_for(SILENCE_MAX);
        let cannot_elect = self.membership.unrelated_member().is_none()
            && is_leaderless_for(LEADERLESS_MAX)
            && self.peer_met_at + LEADERLESS_MAX <= now;
        // The only member leaves nobody behind. It gets a new epoch, which a restore from a backup needs.
        let is_only = raft.replica.log.config().is_only(self.id) && !is_superseded;
        // Two connected groups that both have a leader would grant the same locks.
        let is_lost = (has_no_quorum || cannot_elect) && !self.membership.is_other_group_led();
        if self.is_saving() || !(is_lost || is_only) {
            return Err(ReformError::NotLost);
        }
        if raft.replica.is_blank() && !is_only {
            return Err(ReformError::NoRows);
        }
        let successor = self.membership.successor_of(raft.group);
        match successor.or_else(|| self.membership.ahead_of(raft.replica.log.last())) {
            Some(node) => Err(ReformError::Behind(node.clone())),
            None => Ok(()),
        }
    }

    /// Joins the group that was reformed from this node's group, or returns to the old one if the new one is out of reach
    /// before its snapshot has arrived.
    pub(super) fn follow_reform(&mut self, now: Duration, outbox: &mut Outbox) {
        let Some(raft) = &self.raft else { return };
        if raft.replica.last_applied() > 0 {
            self.fallback = None;
        }
        let is_in_reach = |group: &Group| self.membership.node_with_rows_of(*group).is_some();
        if let Some(group) = raft.reformed_into().filter(is_in_reach) {
            let old = self.raft.take();
            self.fallback = self.fallback.take().or(old);
            self.leave_group(now, outbox);
            self.enter(now, group, Replica::new(self.id, Snapshot::default()));
        } else if self.fallback.is_some() && !is_in_reach(&raft.group) {
            self.leave_group(now, outbox);
            if let Some(old) = self.fallback.take() {
                self.set_raft(old);
            }
        }
    }
}
