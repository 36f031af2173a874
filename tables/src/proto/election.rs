//! What a member does that does not lead: it follows a leader, or asks whether it would be elected.
//!
//! Nobody stands before a majority has said that it would vote. So a member that was cut off raises no term, and
//! deposes no leader when it comes back. Source: Ongaro, *Consensus: Bridging Theory and Practice*, 9.6.

use std::collections::BTreeSet;
use std::time::Duration;

use super::log::{Log, Mail};
use super::wire::{Body, MemberId, Position};
use super::{HEARTBEAT, Random, SILENCE_MAX};

/// The longest first wait of a member that has lost its leader, before it asks for votes. 50 ms: enough that two seldom
/// ask at once. It doubles with each try, up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(50);

/// The longest wait between two tries. 3.2 s: an election over slow links and discs fits into it.
const RETRY_MAX: Duration = Duration::from_millis(3200);

#[derive(Debug)]
pub(super) struct Election {
    leader: Option<MemberId>,
    /// When a leader was last heard, or this member last led or began.
    heard: Duration,
    /// When it asks for votes next.
    deadline: Duration,
    retry: Duration,
    /// Its latest question, and who would vote for it.
    asked: Option<(u64, BTreeSet<MemberId>)>,
}

impl Election {
    /// A member that knows no leader.
    pub(super) const fn new(now: Duration) -> Self {
        Self { leader: None, heard: now, deadline: now, retry: RETRY_MIN, asked: None }
    }

    pub(super) const fn leader(&self) -> Option<MemberId> {
        self.leader
    }

    pub(super) const fn heard(&self) -> Duration {
        self.heard
    }

    pub(super) const fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(super) fn on_leader(&mut self, now: Duration, leader: MemberId) {
        *self = Self { leader: Some(leader), deadline: now + SILENCE_MAX, ..Self::new(now) };
    }

    /// The leader is gone, or a member has come that may complete a majority.
    pub(super) fn hurry(&mut self, now: Duration, random: &mut Random) {
        (self.leader, self.retry) = (None, RETRY_MIN);
        self.deadline = self.deadline.min(now + random.below(RETRY_MIN));
    }

    /// Leaves an election that is under way its time.
    pub(super) fn wait(&mut self, now: Duration, random: &mut Random) {
        (self.leader, self.asked) = (None, None);
        self.deadline = now + self.retry + random.below(self.retry);
    }

    pub(super) fn on_elapsed(
        &mut self,
        now: Duration,
        log: &mut Log,
        random: &mut Random,
        mail: &mut Mail,
    ) {
        if now < self.deadline {
            return;
        }
        if self.leader.is_some() {
            self.deadline = Duration::MAX;
            return self.hurry(now, random);
        }
        self.retry = RETRY_MAX.min(2 * self.retry);
        self.wait(now, random);
        let (me, config, number) = (log.me(), log.config(), random.next());
        if config.is_voter(me) {
            let question = Body::PreVote { number, term: log.term() + 1, last: log.last() };
            let others = config.members().filter(|id| *id != me && config.is_voter(*id));
            mail.extend(others.map(|id| (id, question.clone())));
            self.asked = Some((number, BTreeSet::new()));
            self.on_granted(now, (me, number), log, random, mail);
        }
    }

    /// Whether this member would vote for one that stands for `term`, and whose log ends at `last`.
    pub(super) fn would_vote(&self, now: Duration, log: &Log, term: u64, last: Position) -> bool {
        let is_led = self.leader.is_some() && now + HEARTBEAT < self.heard + SILENCE_MAX;
        !is_led && !log.leads() && term > log.term() && last >= log.last()
    }

    pub(super) fn on_granted(
        &mut self,
        now: Duration,
        (from, number): (MemberId, u64),
        log: &mut Log,
        random: &mut Random,
        mail: &mut Mail,
    ) {
        let Some((_, granted)) = self.asked.as_mut().filter(|(asked, _)| *asked == number) else {
            return;
        };
        granted.insert(from);
        if !log.leads() && log.config().is_quorum(|id| granted.contains(&id)) {
            self.wait(now, random);
            log.stand(mail);
        }
    }
}
