//! Fresh reads of this node, and the lease of its session: both are a question to the leader.
//!
//! The leader answers with an index, once a majority has confirmed it after the question came. When this copy has
//! applied that entry, it has all that was acknowledged before the question was sent. If the session is still open then,
//! no leader ends it within [`SESSION_TIME`](super::SESSION_TIME) of that moment.
//!
//! In a group of three, a follower commits by itself, which saves a message. A linearizable read therefore waits for
//! the leader's last entry, and not for its commit index.

use std::collections::VecDeque;
use std::time::Duration;

use super::wire::Body;
use super::{HEARTBEAT, WAIT_MAX};

/// Most questions that await an answer. If one is dropped, a later one serves its callers.
const QUESTIONS_MAX: usize = 8;

#[derive(Debug)]
struct Question {
    number: u64,
    sent: Duration,
    /// The last ticket that was given out before.
    ticket: u64,
    session: Option<u64>,
    index: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Reads {
    tickets: u64,
    /// The tickets that wait, each with its deadline. Reads that come within one millisecond share a ticket.
    waiting: VecDeque<(u64, Duration)>,
    questions: VecDeque<Question>,
    numbers: u64,
    /// When the last question was sent to the present leader, its ticket, and the session that it named.
    asked: Option<(Duration, u64, Option<u64>)>,
    /// When the last question was sent that has renewed the session.
    renewed: Option<(u64, Duration)>,
    /// Whether this copy has served a question.
    is_current: bool,
}

impl Reads {
    /// Whether this copy has once had all that was acknowledged.
    pub(super) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// When this session was last renewed.
    pub(super) fn renewed(&self, session: Option<u64>) -> Option<Duration> {
        self.renewed.filter(|(renewed, _)| Some(*renewed) == session).map(|(_, at)| at)
    }

    /// Starts a read, and returns its ticket.
    pub(super) fn ask(&mut self, now: Duration) -> u64 {
        let is_unasked = self.questions.back().is_none_or(|it| it.ticket < self.tickets);
        let is_recent = |(_, at): &(u64, Duration)| now + WAIT_MAX < *at + Duration::from_millis(1);
        if !(is_unasked && self.waiting.back().is_some_and(is_recent)) {
            self.tickets += 1;
            self.waiting.push_back((self.tickets, now + WAIT_MAX));
        }
        self.tickets
    }

    /// There is another leader.
    pub(super) const fn resend_all(&mut self) {
        self.asked = None;
    }

    /// The copy is of another group.
    pub(super) fn reset(&mut self) {
        self.asked = None;
        self.renewed = None;
        self.is_current = false;
        self.questions.clear();
    }

    pub(super) fn on_answer(&mut self, number: u64, index: u64) {
        if let Some(question) = self.questions.iter_mut().find(|it| it.number == number) {
            question.index.get_or_insert(index);
        }
    }

    /// Returns the last waiting ticket that a replica can serve once it has applied this entry, if there is one.
    pub(super) fn observe(&mut self, applied: u64) -> Option<u64> {
        let at =
            self.questions.iter().rposition(|it| it.index.is_some_and(|index| index <= applied))?;
        let question = self.questions.drain(..=at).next_back()?;
        self.renewed = question.session.map(|session| (session, question.sent)).or(self.renewed);
        self.is_current = true;
        self.take(|ticket, _| ticket <= question.ticket)
    }

    /// Returns the last ticket that has timed out, if any.
    pub(super) fn on_elapsed(&mut self, now: Duration) -> Option<u64> {
        self.take(|_, deadline| deadline <= now)
    }

    fn take(&mut self, is_over: impl Fn(u64, Duration) -> bool) -> Option<u64> {
        let over =
            std::iter::from_fn(|| self.waiting.pop_front_if(|(ticket, at)| is_over(*ticket, *at)));
        over.last().map(|(ticket, _)| ticket)
    }

    /// When the next question is due. `renews`: the session that needs renewals.
    pub(super) fn ask_at(&self, renews: Option<u64>) -> Option<Duration> {
        if self.waiting.is_empty() && self.is_current() && renews.is_none() {
            return None;
        }
        let Some((sent, ticket, session)) = self.asked else { return Some(Duration::ZERO) };
        let is_answered = self.questions.back().is_none_or(|it| it.index.is_some());
        let has_news = self.waiting.back().is_some_and(|it| it.0 > ticket)
            || renews.is_some_and(|it| Some(it) != session);
        Some(if has_news && is_answered { Duration::ZERO } else { sent + HEARTBEAT })
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.waiting.front().map(|(_, deadline)| *deadline)
    }

    /// The next question for the leader.
    pub(super) fn flush(&mut self, now: Duration, renews: Option<u64>) -> Option<Body> {
        self.ask_at(renews).filter(|at| *at <= now)?;
        self.numbers += 1;
        self.asked = Some((now, self.tickets, renews));
        let number = self.numbers;
        let ticket = self.tickets;
        let session = renews;
        self.questions.push_back(Question { number, sent: now, ticket, session, index: None });
        if self.questions.len() > QUESTIONS_MAX {
            // The oldest answer is the first that a copy which lags can reach.
            let has_answer = self.questions.front().is_some_and(|it| it.index.is_some());
            self.questions.remove(usize::from(has_answer));
        }
        Some(Body::Read { number, session })
    }

    /// Numbers of questions begin at random: a member with a file gets answers that were meant for its last process.
    pub(super) fn new(first: u64) -> Self {
        Self { numbers: first >> 32 << 16, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sequence: each answer names an entry that the replica applies only twenty answers later.
    #[test]
    fn a_replica_that_lags_by_many_answers_serves_its_reads() {
        let mut reads = Reads::new(0);
        let served = (0..40_u64).find_map(|round| {
            let now = Duration::from_millis(10 * round);
            reads.ask(now);
            let Some(Body::Read { number, .. }) = reads.flush(now, None) else { return Some(0) };
            reads.on_answer(number, round + 20);
            reads.observe(round)
        });
        assert_eq!(served, Some(1));
    }
}
