//! One member of one group: its copy, and its role. A learner is a voter that nobody asks.

use std::time::Duration;

use super::election::Election;
use super::leading::Leading;
use super::log::Mail;
use super::members::Members;
use super::replica::Replica;
use super::wire::{Body, Group, MemberId, Standing};
use super::{Halt, Random, Sizes};

/// Terms above this are of no honest member.
const TERM_MAX: u64 = 1 << 62;

#[derive(Debug)]
pub(super) struct Voter {
    pub(super) group: Group,
    pub(super) replica: Replica,
    election: Election,
    leading: Option<Leading>,
    resigned: u64,
    /// Whether its rows are in a reformed group, which it is to follow.
    pub(super) is_reformed: bool,
    random: Random,
}

impl Voter {
    pub(super) const fn new(now: Duration, group: Group, replica: Replica, random: Random) -> Self {
        let election = Election::new(now);
        Self { group, replica, election, leading: None, resigned: 0, is_reformed: false, random }
    }

    /// Begins the log of a new group.
    pub(super) fn found(&mut self, now: Duration, voters: &[MemberId], mail: &mut Mail) {
        self.election.wait(now, &mut self.random);
        self.replica.log.found(voters, mail);
    }

    pub(super) fn me(&self) -> MemberId {
        self.replica.log.me()
    }

    pub(super) fn leader(&self) -> Option<MemberId> {
        if self.leading.is_some() { Some(self.me()) } else { self.election.leader() }
    }

    pub(super) const fn leading(&self) -> Option<&Leading> {
        self.leading.as_ref()
    }

    /// Since when it knows no leader.
    pub(super) fn stalled_since(&self) -> Option<Duration> {
        self.leader().is_none().then(|| self.election.heard())
    }

    pub(super) fn standing(&self) -> Standing {
        Standing {
            id: self.me(),
            group: Some(self.group),
            is_blank: self.replica.is_blank(),
            stalled_at: self.stalled_since().map(|_| self.replica.log.last()),
            resigned: self.resigned,
            has_halted: false,
            is_stuck: false,
        }
    }

    pub(super) fn deadline(&self) -> Duration {
        self.leading.as_ref().map_or_else(|| self.election.deadline(), Leading::deadline)
    }

    /// A member has come or said something new about itself; or, without a standing, it has gone.
    pub(super) fn on_member(&mut self, now: Duration, id: MemberId, standing: Option<&Standing>) {
        if let Some(leading) = &mut self.leading {
            return leading.on_member(id, standing.is_some());
        }
        let has_quit = standing.is_none_or(|it| {
            it.has_halted || it.is_stuck || it.resigned >= self.replica.log.term()
        });
        let leader = self.election.leader();
        if (leader == Some(id) && has_quit) || (leader.is_none() && standing.is_some()) {
            self.election.hurry(now, &mut self.random);
        }
    }

    /// A connected node has named one group, and now names another one.
    ///
    /// Only a member that sees the reform happen follows it, and only if that node's log went as far as its own. Any other
    /// may have writes that the new group lacks, so it keeps its rows.
    pub(super) fn on_change_of_group(&mut self, before: &Standing, after: Option<Group>) {
        let is_later = |it: Group| it.family == self.group.family && it.began > self.group.began;
        let has_all = before.stalled_at.is_some_and(|last| last >= self.replica.log.last());
        self.is_reformed |= has_all
            && before.group == Some(self.group)
            && after.is_some_and(is_later)
            && self.leader().is_none();
    }

    pub(super) fn on_message(
        &mut self,
        now: Duration,
        from: MemberId,
        body: Body,
        mail: &mut Mail,
    ) -> Result<(), Halt> {
        let (term_before, log) = (self.replica.log.term(), &mut self.replica.log);
        match body {
            Body::Vote { term, .. } | Body::Voted { term, .. } | Body::PreVoted { term, .. }
                if term > TERM_MAX => {}
            Body::PreVote { number, term, last } => {
                let is_granted = self.election.would_vote(now, log, term, last);
                mail.push((from, Body::PreVoted { number, term: log.term(), is_granted }));
            }
            Body::PreVoted { number, is_granted: true, .. } => {
                self.election.on_granted(now, (from, number), log, &mut self.random, mail);
            }
            // A refusal brings the term up to date, so that the next question is about a later one.
            Body::PreVoted { term, .. } => log.on_voted(from, term, false),
            Body::Vote { term, last } => {
                if log.on_vote(from, term, last, mail) && self.election.leader() != Some(from) {
                    self.election.wait(now, &mut self.random);
                }
            }
            Body::Voted { term, is_granted } => log.on_voted(from, term, is_granted),
            Body::Append(append) => {
                let answer = self.replica.on_append(from, &append)?;
                mail.extend(answer.map(|answer| (from, Body::Appended(answer))));
                self.follow_role(now);
                if append.term == self.replica.log.term() && self.leading.is_none() {
                    self.election.on_leader(now, from);
                }
                return Ok(());
            }
            Body::Appended(answer) if answer.term <= TERM_MAX => {
                if let Some(leading) = self.leading.as_mut().filter(|it| it.term == answer.term) {
                    leading.on_appended(now, from, &answer, &self.replica);
                }
                self.replica.log.on_appended(from, answer.term, answer.last);
            }
            Body::Piece(piece)
                if piece.term == term_before && self.election.leader() == Some(from) =>
            {
                let count = self.replica.on_piece(&piece);
                mail.extend(
                    count.map(|count| (from, Body::Pieces { transfer: piece.transfer, count })),
                );
            }
            Body::Pieces { transfer, count } => {
                self.lead(|leading, _| leading.on_pieces(from, transfer, count));
            }
            Body::Submit(ops) => self.lead(|leading, replica| leading.on_submit(&ops, replica)),
            Body::Read { number, session } => {
                self.lead(|leading, replica| leading.on_read(now, from, number, session, replica));
            }
            Body::Appended(_) | Body::Piece(_) | Body::ReadAt { .. } => {}
        }
        if self.replica.log.term() > term_before && self.election.leader().is_some() {
            self.election.wait(now, &mut self.random);
        }
        self.follow_role(now);
        Ok(())
    }

    pub(super) fn on_elapsed(&mut self, now: Duration, mail: &mut Mail) {
        match &mut self.leading {
            Some(leading) => {
                if !leading.on_elapsed(now, &self.replica, mail) {
                    self.replica.log.resign();
                }
            }
            None if self.replica.log.leads() => {}
            None => self.election.on_elapsed(now, &mut self.replica.log, &mut self.random, mail),
        }
        self.follow_role(now);
    }

    /// As the leader, answers reads, and appends the next entry; `true` if there was one.
    pub(super) fn advance(
        &mut self,
        now: Duration,
        members: &Members,
        token: u64,
        sizes: &Sizes,
        mail: &mut Mail,
    ) -> bool {
        let Some(leading) = &mut self.leading else { return false };
        leading.confirm(&self.replica, mail);
        leading.propose(now, &mut self.replica, members, token, sizes)
    }

    /// Sends followers what is due, and drops the entries that nobody is likely to need.
    pub(super) fn flush(
        &mut self,
        now: Duration,
        members: &Members,
        sizes: &Sizes,
        mail: &mut Mail,
    ) {
        self.lead(|leading, replica| leading.flush(now, replica, members, sizes, mail));
        self.replica.compact(self.leading.as_ref().and_then(Leading::needed), sizes);
    }

    fn lead(&mut self, act: impl FnOnce(&mut Leading, &Replica)) {
        if let Some(leading) = &mut self.leading {
            act(leading, &self.replica);
        }
    }

    /// Takes the role that the core has.
    fn follow_role(&mut self, now: Duration) {
        let log = &self.replica.log;
        if let Some(leading) = self.leading.take_if(|it| !log.leads() || it.term != log.term()) {
            (self.resigned, self.election) = (leading.term, Election::new(now));
            self.election.wait(now, &mut self.random);
        }
        if log.leads() && self.leading.is_none() {
            self.leading = Some(Leading::new(now, log.term()));
        }
    }
}
