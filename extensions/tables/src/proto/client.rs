//! The node as a user of its group: its requests, its reads, and the rows that it holds under its lease.

use std::time::Duration;

use bytes::Bytes;
use starlings_runtime::internal::ordered::OrdMap;

use super::reads::Reads;
use super::requests::{Answer, Content, Requests};
use super::wire::{Body, MemberId, Outcome, Sessions};
use super::{Event, LEASE_TIME, Random, Sizes};

/// What became of a write whose rows have an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Holder {
    /// It has no outcome yet; and whether anybody still wants its rows.
    Taking {
        is_wanted: bool,
    },
    Held,
}

/// The state of the group after one entry, as far as it concerns this node. It comes from the replica, or from the leader's
/// report to a guest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Applied<'a> {
    pub(super) index: u64,
    pub(super) sessions: &'a Sessions,
    pub(super) may_have_forgotten: bool,
    pub(super) is_sole_voter: bool,
}

#[derive(Debug)]
pub(super) struct Client {
    requests: Requests,
    reads: Reads,
    holders: OrdMap<u64, Holder>,
    /// Until when the rows of the session are this node's for certain.
    lease: Duration,
    /// The leader and its term.
    leader: Option<(MemberId, u64)>,
    /// No other node can end its session.
    is_alone: bool,
    /// Whether the same is assumed while it is the only voter.
    trusts_sole_voter: bool,
    is_leaving: bool,
    random: Random,
}

impl Client {
    pub(super) fn new(is_alone: bool, mut random: Random) -> Self {
        let requests = Requests::new(random.next());
        let reads = Reads::new(random.next());
        let holders = OrdMap::new();
        let lease = Duration::ZERO;
        Self {
            requests,
            reads,
            holders,
            lease,
            leader: None,
            is_alone,
            trusts_sole_voter: false,
            is_leaving: false,
            random,
        }
    }

    pub(super) const fn trust_sole_voter(&mut self) {
        self.trusts_sole_voter = true;
    }

    pub(super) const fn token(&self) -> u64 {
        self.requests.token()
    }

    pub(super) const fn is_current(&self) -> bool {
        self.reads.is_current()
    }

    pub(super) const fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Whether it serves callers in an open session, and all its requests have their outcomes.
    pub(super) fn is_idle(&self) -> bool {
        self.is_current()
            && !self.is_leaving
            && self.requests.is_empty()
            && self.requests.session().is_some()
    }

    pub(super) fn has_left(&self) -> bool {
        self.requests.is_empty() && self.requests.session().is_none()
    }

    pub(super) fn write(&mut self, now: Duration, change: Bytes, content: Content) -> Option<u64> {
        let number = self.requests.write(now, change, content)?;
        let is_owned = content == Content::OwnedRows;
        self.holders.extend(is_owned.then_some((number, Holder::Taking { is_wanted: true })));
        Some(number)
    }

    pub(super) fn read(&mut self, now: Duration) -> u64 {
        self.reads.ask(now)
    }

    /// Gives up the rows of a write, now or once it has its outcome.
    pub(super) fn release(&mut self, number: u64) {
        match self.holders.remove(&number) {
            Some(Holder::Held) => self.requests.release(number),
            Some(Holder::Taking { .. }) => {
                self.holders.insert(number, Holder::Taking { is_wanted: false });
            }
            None => {}
        }
    }

    pub(super) fn on_read_at(&mut self, number: u64, index: u64) {
        self.reads.on_answer(number, index);
    }

    /// The node gives up all that it holds, and ends its session once its requests have their outcomes.
    pub(super) fn set_leaving(&mut self, is_leaving: bool, events: &mut Vec<Event>) {
        self.is_leaving = is_leaving;
        self.set_lease(Duration::ZERO, Duration::ZERO, events);
    }

    /// The node is in no group any more, or in another one.
    pub(super) fn reset(&mut self, now: Duration, events: &mut Vec<Event>) {
        let mut answers = Vec::new();
        self.requests.reset(false, &mut self.random, &mut answers);
        self.reads.reset();
        self.leader = None;
        self.set_lease(now, Duration::ZERO, events);
        self.answer(now, answers, events);
    }

    /// Takes the outcomes of the entries that were applied. Readers get its rows before these events.
    pub(super) fn observe(&mut self, now: Duration, applied: Applied<'_>, events: &mut Vec<Event>) {
        let mut answers = Vec::new();
        self.requests.observe(
            now,
            applied.sessions,
            applied.may_have_forgotten,
            &mut self.random,
            &mut answers,
        );
        events.extend(
            self.reads.observe(applied.index).map(|ticket| Event::Read { ticket, is_fresh: true }),
        );
        let renewed = self.reads.renewed(self.requests.session()).filter(|_| !self.is_leaving);
        let is_endless = self.is_alone || (self.trusts_sole_voter && applied.is_sole_voter);
        let until = |at| if is_endless { Duration::MAX } else { at + LEASE_TIME };
        self.set_lease(now, renewed.map_or(Duration::ZERO, until), events);
        self.answer(now, answers, events);
    }

    pub(super) fn on_elapsed(&mut self, now: Duration, events: &mut Vec<Event>) {
        self.set_lease(now, self.lease, events);
        let mut answers = Vec::new();
        self.requests.on_elapsed(now, &mut answers);
        self.answer(now, answers, events);
        events.extend(
            self.reads.on_elapsed(now).map(|ticket| Event::Read { ticket, is_fresh: false }),
        );
    }

    /// Sets the end of the lease. Anything that was held when it expired is lost, even if the lease is renewed later.
    fn set_lease(&mut self, now: Duration, until: Duration, events: &mut Vec<Event>) {
        let until = if until <= now { Duration::ZERO } else { until };
        if !self.lease.is_zero() && self.lease.min(until) <= now {
            for (number, _) in self.holders.extract_if(.., |_, holder| *holder == Holder::Held) {
                self.requests.release(number);
                events.push(Event::Lost(number));
            }
        }
        if std::mem::replace(&mut self.lease, until) != until {
            events.push(Event::Lease(until));
        }
    }

    fn answer(&mut self, now: Duration, answers: Vec<(u64, Answer)>, events: &mut Vec<Event>) {
        for (number, mut answer) in answers {
            match (self.holders.remove(&number), answer) {
                (Some(Holder::Taking { is_wanted: true }), Answer::Done(Outcome::Committed(_)))
                    if now < self.lease =>
                {
                    self.holders.insert(number, Holder::Held);
                }
                (Some(_), Answer::Done(Outcome::Committed(_))) => {
                    self.requests.release(number);
                    answer = Answer::Done(Outcome::Conflict);
                }
                (Some(_), Answer::Unknown) => {
                    self.holders.insert(number, Holder::Taking { is_wanted: false });
                }
                _ => {}
            }
            events.push(Event::Answer(number, answer));
        }
    }

    /// The session, if it needs renewals.
    fn renews(&self) -> Option<u64> {
        self.requests
            .session()
            .filter(|_| self.lease != Duration::MAX && !(self.is_alone && self.is_leaving))
    }

    /// The next message for the leader, if there is one that can commit.
    pub(super) fn flush(
        &mut self,
        now: Duration,
        me: MemberId,
        leader: Option<(MemberId, u64)>,
        sizes: &Sizes,
    ) -> Option<(MemberId, Body)> {
        if std::mem::replace(&mut self.leader, leader) != leader {
            self.requests.resend_all();
            self.reads.resend_all();
        }
        let (leader, _) = leader?;
        let ops = match self.is_leaving && self.requests.is_empty() {
            true => self.requests.end(now),
            false => self.requests.flush(now, me, now < self.lease || self.is_leaving, sizes),
        };
        Some((leader, ops.map(Body::Submit).or_else(|| self.reads.flush(now, self.renews()))?))
    }

    /// When time alone changes something. `can_send`: nothing keeps it from the leader.
    pub(super) fn deadline(&self, can_send: bool) -> Option<Duration> {
        let lease = Some(self.lease).filter(|until| !until.is_zero() && *until != Duration::MAX);
        let ask = self.reads.ask_at(self.renews()).filter(|_| can_send && self.leader.is_some());
        [lease, ask, self.requests.deadline(), self.reads.deadline()].into_iter().flatten().min()
    }
}
