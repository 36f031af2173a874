//! Followers and candidates: the election timer, and the pre-vote that comes before each election.
//!
//! A member campaigns only after a quorum has said that it would vote for it. So a member that was partitioned away does
//! not raise its term, and does not depose the leader when it returns. Source: Ongaro, *Consensus: Bridging Theory and
//! Practice*, 9.6.
//!
//! A member does not wait for the leader's silence if the leader's node is lost, or says that it has resigned or is stuck.
//! It then asks at once. All members do so together, so in that first round each gives way to the one with the longest log, or
//! else with the greatest id. Later rounds are spread by random waits, in case that member cannot win.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::RetryPolicy;

use super::log::{Log, Outgoing};
use super::wire::{Body, MemberId, Position};
use super::{HEARTBEAT, Random, SILENCE_MAX};

/// The longest first wait of a member that knows no leader, before it asks for votes. 50 ms: enough that two seldom
/// ask at once. It doubles with each try, up to [`ELECTION_TIMEOUT_MAX`].
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(50);

/// The longest wait between two tries. 3.2 s: an election over slow links and disks fits into it.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_millis(3200);

#[derive(Debug)]
pub(super) struct Election {
    leader: Option<MemberId>,
    /// When a leader was last heard, or this member last led or began.
    last_heard: Duration,
    /// When it asks for votes next.
    deadline: Duration,
    timeout: Duration,
    /// Whether its next pre-vote is the first since its leader quit.
    has_leader_quit: bool,
    pre_vote: Option<PreVote>,
}

/// The latest pre-vote that this member has requested.
#[derive(Debug)]
struct PreVote {
    /// Random. Answers repeat it.
    number: u64,
    granted_by: OrdSet<MemberId>,
    /// Whether the other members are likely to ask at the same time.
    is_contested: bool,
}

impl Election {
    /// A member that knows no leader.
    pub(super) const fn new(now: Duration) -> Self {
        Self {
            leader: None,
            last_heard: now,
            deadline: now,
            timeout: ELECTION_TIMEOUT_MIN,
            has_leader_quit: false,
            pre_vote: None,
        }
    }

    pub(super) const fn leader(&self) -> Option<MemberId> {
        self.leader
    }

    pub(super) const fn last_heard(&self) -> Duration {
        self.last_heard
    }

    pub(super) const fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(super) fn on_leader(&mut self, now: Duration, leader: MemberId) {
        *self = Self { leader: Some(leader), deadline: now + SILENCE_MAX, ..Self::new(now) };
    }

    /// The leader's node is lost, or the leader has given up.
    pub(super) const fn on_leader_quit(&mut self, now: Duration) {
        self.leader = None;
        self.has_leader_quit = true;
        self.deadline = now;
    }

    /// Shortens the election timer: the leader is silent, or a member has connected that may complete a quorum.
    pub(super) fn campaign_soon(&mut self, now: Duration, random: &mut Random) {
        self.leader = None;
        self.timeout = ELECTION_TIMEOUT_MIN;
        self.deadline = self.deadline.min(now + random.below(ELECTION_TIMEOUT_MIN));
    }

    /// Restarts the election timer, which gives an election in progress time to finish.
    pub(super) fn reset_timer(&mut self, now: Duration, random: &mut Random) {
        self.leader = None;
        self.has_leader_quit = false;
        self.pre_vote = None;
        self.deadline = now + self.timeout + random.below(self.timeout);
    }

    pub(super) fn on_elapsed(
        &mut self,
        now: Duration,
        log: &mut Log,
        random: &mut Random,
        outgoing: &mut Outgoing,
    ) {
        if now < self.deadline {
            return;
        }
        if self.leader.is_some() {
            self.deadline = Duration::MAX;
            return self.campaign_soon(now, random);
        }
        let policy = RetryPolicy::new(ELECTION_TIMEOUT_MIN, ELECTION_TIMEOUT_MAX);
        let is_contested = self.has_leader_quit;
        self.timeout = policy.pause_after(self.timeout);
        self.reset_timer(now, random);
        let me = log.me();
        let config = log.config();
        let number = random.next();
        if config.is_voter(me) {
            let question = Body::PreVote { number, term: log.term() + 1, last: log.last() };
            let others = config.members().filter(|id| *id != me && config.is_voter(*id));
            outgoing.extend(others.map(|id| (id, question.clone())));
            self.pre_vote = Some(PreVote { number, granted_by: OrdSet::new(), is_contested });
            self.on_pre_vote_granted(now, me, number, log, random, outgoing);
        }
    }

    /// Returns whether this member would vote for `from`, a candidate for `term` whose log ends at `last`.
    pub(super) fn on_pre_vote(
        &mut self,
        now: Duration,
        from: MemberId,
        term: u64,
        last: Position,
        log: &Log,
        outgoing: &mut Outgoing,
    ) -> bool {
        if let Some(own) = &self.pre_vote
            && own.is_contested
            && (log.last(), log.me()) > (last, from)
        {
            // The other member has only now lost the leader, so it may have refused this question before.
            let (number, term, last) = (own.number, log.term() + 1, log.last());
            outgoing.push((from, Body::PreVote { number, term, last }));
            return false;
        }

        let is_led = self.leader.is_some() && now + HEARTBEAT < self.last_heard + SILENCE_MAX;
        let is_granted = !is_led && !log.is_leader() && term > log.term() && last >= log.last();
        if is_granted && self.pre_vote.as_ref().is_some_and(|own| own.is_contested) {
            // This member gives way.
            self.pre_vote = None;
        }
        is_granted
    }

    pub(super) fn on_pre_vote_granted(
        &mut self,
        now: Duration,
        from: MemberId,
        number: u64,
        log: &mut Log,
        random: &mut Random,
        outgoing: &mut Outgoing,
    ) {
        let Some(pre_vote) = self.pre_vote.as_mut().filter(|it| it.number == number) else {
            return;
        };
        pre_vote.granted_by.insert(from);
        if !log.is_leader() && log.config().is_quorum(|id| pre_vote.granted_by.contains(&id)) {
            self.reset_timer(now, random);
            log.campaign(outgoing);
        }
    }
}
