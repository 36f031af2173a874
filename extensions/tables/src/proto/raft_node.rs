//! One member of one Raft group: its replica and its role. A learner is a follower that does not vote.

use std::time::Duration;

use super::client::Client;
use super::election::Election;
use super::leader::{LeaderState, Proposed};
use super::log::Outgoing;
use super::membership::Membership;
use super::replica::Replica;
use super::wire::{Appended, Body, Group, MemberId, Position, Report, Standing};
use super::{HaltReason, Random, SILENCE_MAX, Sizes};

/// Messages with a higher term are ignored: no correct member reaches it.
const TERM_MAX: u64 = 1 << 62;

#[derive(Debug)]
pub(super) struct RaftNode {
    pub(super) group: Group,
    pub(super) replica: Replica,
    election: Election,
    leader_state: Option<LeaderState>,
    resigned: u64,
    /// After a handover, it does not campaign before this time.
    campaign_after: Duration,
    reform: Option<Reform>,
    random: Random,
}

/// A reform of this member's group that it has witnessed.
#[derive(Debug, Clone, Copy)]
struct Reform {
    new_group: Group,
    /// The new group has the old log up to this entry.
    last: Position,
}

impl RaftNode {
    pub(super) const fn new(now: Duration, group: Group, replica: Replica, random: Random) -> Self {
        let election = Election::new(now);
        Self {
            group,
            replica,
            election,
            leader_state: None,
            resigned: 0,
            campaign_after: now,
            reform: None,
            random,
        }
    }

    /// Begins the log of a new group.
    pub(super) fn bootstrap(
        &mut self,
        now: Duration,
        voters: &[MemberId],
        outgoing: &mut Outgoing,
    ) {
        self.election.reset_timer(now, &mut self.random);
        self.replica.log.bootstrap(voters, outgoing);
    }

    pub(super) fn me(&self) -> MemberId {
        self.replica.log.me()
    }

    pub(super) fn leader(&self) -> Option<MemberId> {
        if self.leader_state.is_some() { Some(self.me()) } else { self.election.leader() }
    }

    pub(super) const fn leader_state(&self) -> Option<&LeaderState> {
        self.leader_state.as_ref()
    }

    pub(super) const fn leader_heard_at(&self) -> Duration {
        self.election.last_heard()
    }

    /// Since when it has known no leader.
    pub(super) fn leaderless_since(&self) -> Option<Duration> {
        self.leader().is_none().then(|| self.election.last_heard())
    }

    pub(super) fn standing(&self) -> Standing {
        Standing {
            id: self.me(),
            group: Some(self.group),
            is_blank: self.replica.is_blank(),
            stalled_at: self.leaderless_since().map(|_| self.replica.log.last()),
            resigned: self.resigned,
            has_halted: false,
            is_stuck: false,
        }
    }

    pub(super) fn deadline(&self) -> Duration {
        self.leader_state.as_ref().map_or_else(
            || self.election.deadline().max(self.campaign_after),
            LeaderState::deadline,
        )
    }

    /// A member has come or said something new about itself; or, without a standing, it has gone.
    pub(super) fn on_member(&mut self, now: Duration, id: MemberId, standing: Option<&Standing>) {
        if let Some(leader_state) = &mut self.leader_state {
            return leader_state.on_member(id, standing.is_some());
        }
        let has_quit = standing.is_none_or(|it| {
            it.has_halted || it.is_stuck || it.resigned >= self.replica.log.term()
        });
        let leader = self.election.leader();
        if leader == Some(id) && has_quit {
            self.election.on_leader_quit(now);
        } else if leader.is_none() && standing.is_some() {
            self.election.campaign_soon(now, &mut self.random);
        }
    }

    /// A connected node has moved from one group to another.
    ///
    /// A member follows a reform only if it sees it happen: only then does it know how much of the old log the new group has.
    pub(super) fn on_change_of_group(&mut self, before: &Standing, after: Option<Group>) {
        let is_later = |it: &Group| it.family == self.group.family && it.began > self.group.began;
        if before.group == Some(self.group)
            && self.leader().is_none()
            && let Some(new_group) = after.filter(is_later)
            && let Some(last) = before.stalled_at.filter(|last| *last >= self.replica.log.last())
        {
            self.reform = Some(Reform { new_group, last });
        }
    }

    /// The reformed group that has all of this member's log, while its own group has no leader.
    pub(super) fn reformed_into(&self) -> Option<Group> {
        let has_all = |it: &Reform| it.last >= self.replica.log.last() && self.leader().is_none();
        self.reform.filter(has_all).map(|reform| reform.new_group)
    }

    /// This node is shutting down.
    pub(super) fn on_leaving(&mut self) {
        self.as_leader(|leader, _| leader.on_leaving());
    }

    pub(super) fn on_message(
        &mut self,
        now: Duration,
        from: MemberId,
        body: Body,
        sizes: &Sizes,
        outgoing: &mut Outgoing,
    ) -> Result<(), HaltReason> {
        let term_before = self.replica.log.term();
        let log = &mut self.replica.log;
        match body {
            Body::Vote { term, .. } | Body::Voted { term, .. } | Body::PreVoted { term, .. }
                if term > TERM_MAX => {}
            Body::PreVote { number, term, last } => {
                let is_granted = self.election.on_pre_vote(now, from, term, last, log, outgoing);
                outgoing.push((from, Body::PreVoted { number, term: log.term(), is_granted }));
            }
            Body::PreVoted { number, is_granted: true, .. } => {
                self.election.on_pre_vote_granted(
                    now,
                    from,
                    number,
                    log,
                    &mut self.random,
                    outgoing,
                );
            }
            // A refusal brings the term up to date, so that the next question is about a later one.
            Body::PreVoted { term, .. } => log.on_voted(from, term, false),
            Body::Vote { term, last } => {
                if log.on_vote(from, term, last, outgoing) && self.election.leader() != Some(from) {
                    self.election.reset_timer(now, &mut self.random);
                }
            }
            Body::Voted { term, is_granted } => log.on_voted(from, term, is_granted),
            Body::Append(append) => {
                let answer = self.replica.on_append(from, &append)?;
                outgoing.extend(answer.map(|answer| (from, Body::Appended(answer))));
                self.sync_role(now);
                if append.term == self.replica.log.term() && self.leader_state.is_none() {
                    self.election.on_leader(now, from);
                }
                return Ok(());
            }
            Body::Appended(answer) if answer.term <= TERM_MAX => {
                self.on_appended(now, from, &answer, sizes);
            }
            Body::Piece(piece)
                if piece.term == term_before && self.election.leader() == Some(from) =>
            {
                let count = self.replica.on_piece(&piece);
                outgoing.extend(
                    count.map(|count| (from, Body::Pieces { transfer: piece.transfer, count })),
                );
            }
            Body::Pieces { transfer, count } => {
                self.as_leader(|leader_state, _| {
                    leader_state.on_pieces(now, from, transfer, count, sizes);
                });
            }
            Body::Submit(ops) => {
                self.as_leader(|leader_state, replica| {
                    leader_state.on_submit(now, from, &ops, replica);
                });
            }
            Body::Read { number, session } => {
                self.as_leader(|leader_state, replica| {
                    leader_state.on_read(now, from, number, session, replica);
                });
            }
            Body::Appended(_) | Body::Piece(_) | Body::ReadAt { .. } => {}
        }
        if self.replica.log.term() > term_before && self.election.leader().is_some() {
            self.election.reset_timer(now, &mut self.random);
        }
        self.sync_role(now);
        Ok(())
    }

    fn on_appended(&mut self, now: Duration, from: MemberId, answer: &Appended, sizes: &Sizes) {
        if answer.term > self.replica.log.term() {
            self.replica.log.on_later_term(from, answer.term);
        } else if let Some(leader) = self.leader_state.as_mut().filter(|it| it.term == answer.term)
        {
            leader.on_appended(now, from, answer, &self.replica, sizes);
        }
    }

    pub(super) fn on_elapsed(&mut self, now: Duration, sizes: &Sizes, outgoing: &mut Outgoing) {
        match &mut self.leader_state {
            Some(leader_state) => {
                if !leader_state.on_elapsed(now, &self.replica, sizes, outgoing) {
                    self.replica.log.step_down();
                }
            }
            None if self.replica.log.is_leader() || now < self.campaign_after => {}
            None => {
                self.election.on_elapsed(now, &mut self.replica.log, &mut self.random, outgoing);
            }
        }
        self.sync_role(now);
    }

    /// Commits and applies the entries that a quorum has saved.
    pub(super) fn apply(&mut self, now: Duration) -> Result<(), HaltReason> {
        if let Some(leader_state) = &self.leader_state {
            leader_state.count_matches(&mut self.replica);
        }
        self.replica.apply()?;
        if let Some(leader_state) = &mut self.leader_state {
            leader_state.on_applied(now, &mut self.replica);
        }
        let journal = self.replica.journal();
        journal.members.clear();
        journal.conflicts.clear();
        Ok(())
    }

    /// A guest has sent the request that is handled next.
    pub(super) fn on_guest(&mut self, now: Duration, guest: MemberId) {
        self.as_leader(|leader, _| leader.on_guest(now, guest));
    }

    /// As the leader, takes the reports that are due for guests.
    pub(super) fn take_reports(&mut self) -> Vec<(MemberId, Report)> {
        self.leader_state.as_mut().map(|it| it.take_reports(&self.replica)).unwrap_or_default()
    }

    /// As the leader, answers reads, and appends the next entry or hands over. Returns whether it has done one of the two.
    pub(super) fn advance(
        &mut self,
        now: Duration,
        members: &Membership,
        client: &Client,
        sizes: &Sizes,
        outgoing: &mut Outgoing,
    ) -> bool {
        let Some(leader_state) = &mut self.leader_state else { return false };
        leader_state.confirm_reads(&self.replica, outgoing);
        let proposed = leader_state.propose(now, &mut self.replica, members, client, sizes);
        if proposed == Proposed::Handover {
            // The followers learn of this from the next hello, and campaign at once.
            self.replica.log.step_down();
            self.sync_role(now);
            self.campaign_after = now + SILENCE_MAX;
        }
        proposed != Proposed::Nothing
    }

    /// Sends the followers or the leader what is due, and drops the entries that nobody is likely to need.
    pub(super) fn flush(
        &mut self,
        now: Duration,
        members: &Membership,
        sizes: &Sizes,
        outgoing: &mut Outgoing,
    ) {
        self.as_leader(|leader_state, replica| {
            leader_state.flush(now, replica, members, sizes, outgoing);
        });
        outgoing
            .extend(self.replica.take_answer().map(|(to, answer)| (to, Body::Appended(answer))));
        self.replica
            .compact(self.leader_state.as_ref().and_then(LeaderState::oldest_needed), sizes);
    }

    /// If this member leads: how many entries of its log another member is not known to have.
    pub(super) fn lag_of(&self, id: MemberId) -> Option<u64> {
        let leader = self.leader_state.as_ref().filter(|_| id != self.replica.log.me())?;
        Some(self.replica.log.last().index.saturating_sub(leader.match_index(id)))
    }

    fn as_leader(&mut self, act: impl FnOnce(&mut LeaderState, &Replica)) {
        if let Some(leader_state) = &mut self.leader_state {
            act(leader_state, &self.replica);
        }
    }

    /// Takes the role that the core has.
    fn sync_role(&mut self, now: Duration) {
        let log = &self.replica.log;
        if let Some(leader_state) =
            self.leader_state.take_if(|it| !log.is_leader() || it.term != log.term())
        {
            self.resigned = leader_state.term;
            self.election = Election::new(now);
            self.election.reset_timer(now, &mut self.random);
        }
        if log.is_leader() && self.leader_state.is_none() {
            self.leader_state = Some(LeaderState::new(now, log.term()));
        }
    }
}
