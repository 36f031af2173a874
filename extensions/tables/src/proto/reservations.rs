//! Fairness between nodes that write the same rows.
//!
//! The node nearest to the leader sees each commit first, and would win every race for a busy row. So the leader reserves
//! the rows for a session whose transaction has lost twice: writes of other sessions to them wait until its retry has
//! committed. Sessions are served in the order of their reservations, so two never wait for each other.
//!
//! A reservation only delays proposals. It is not replicated, and cannot affect what a transaction sees.

use std::time::Duration;

use starlings_replication::internal::proto::batch::Message;

use super::keys::Span;
use super::store::Conflict;
use super::wire::{Command, Op, Request, Sessions, Transaction};

/// How long a reservation waits for a retry, which may never come. 500 ms: a round trip between continents, and a save.
const RETRY_WAIT_MAX: Duration = Duration::from_millis(500);

/// How often a session may lose again at rows that it has reserved, before it gives up its place. Its first retries can lose
/// to writes that were proposed before it came first.
const LOSSES_MAX: u8 = 4;

/// Most reservations of a leader. Each write is compared with all of them.
const RESERVATIONS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Reservations {
    /// The oldest first.
    queue: Vec<Reservation>,
}

#[derive(Debug)]
struct Reservation {
    session: u64,
    table: String,
    span: Span,
    losses: u8,
    retry: Retry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Retry {
    Expected {
        until: Duration,
    },
    /// The request with this number has read the rows, and has no outcome yet.
    Arrived(u64),
}

impl Reservation {
    fn overlaps(&self, table: &str, span: &Span) -> bool {
        self.table == table && self.span.overlaps(span)
    }

    fn is_read_by(&self, transaction: &Transaction<'_>) -> bool {
        transaction.change.reads.iter().any(|read| self.overlaps(read.table(), &read.span()))
    }

    fn is_written_by(&self, Transaction { change, command, .. }: &Transaction<'_>) -> bool {
        let has = |table: &str, key: &[u8]| self.table == table && self.span.contains(key);
        change.writes.iter().any(|write| has(write.table, write.key))
            || matches!(command, Some(Command::Add { table, key, .. }) if has(table, key))
    }

    fn is_over(&self, now: Duration, sessions: &Sessions) -> bool {
        let Some(session) = sessions.open.get(&self.session) else { return true };
        self.losses > LOSSES_MAX
            || match self.retry {
                Retry::Expected { until } => until <= now,
                Retry::Arrived(number) => session.has_done(number),
            }
    }
}

impl Reservations {
    /// Takes the conflicts of retries that were applied, and ends the reservations that are used or expired. Returns whether
    /// any has ended.
    pub(super) fn update(
        &mut self,
        now: Duration,
        conflicts: &[Conflict],
        sessions: &Sessions,
    ) -> bool {
        if sessions.open.len() > 1 {
            for loss in conflicts.chunk_by(|one, next| one.request == next.request) {
                self.on_loss(now, loss);
            }
        }
        let count = self.queue.len();
        self.queue.retain(|reservation| !reservation.is_over(now, sessions));
        self.queue.len() < count
    }

    /// Takes the conflicts of one request.
    fn on_loss(&mut self, now: Duration, conflicts: &[Conflict]) {
        let Some(Request { session, number, .. }) = conflicts.first().map(|it| it.request) else {
            return;
        };
        let retry = Retry::Expected { until: now + RETRY_WAIT_MAX };
        let count = self.queue.len();
        for Conflict { table, span, .. } in conflicts {
            let is_own = |it: &Reservation| it.session == session && it.overlaps(table, span);
            if self.queue.len() < RESERVATIONS_MAX && !self.queue.iter().any(is_own) {
                let table = table.clone();
                let span = span.clone();
                self.queue.push(Reservation { session, table, span, losses: 0, retry });
            }
        }
        let has_reserved_more = self.queue.len() > count;
        for own in &mut self.queue {
            if own.session == session && own.retry == Retry::Arrived(number) {
                own.retry = retry;
                own.losses += u8::from(!has_reserved_more);
            }
        }
    }

    /// When the next reservation expires.
    pub(super) fn deadline(&self) -> Option<Duration> {
        let until = |it: &Reservation| {
            if let Retry::Expected { until } = it.retry { Some(until) } else { None }
        };
        self.queue.iter().filter_map(until).min()
    }

    /// Notes an operation that has arrived, and returns whether it may be proposed now.
    pub(super) fn admits(&mut self, message: &Message<'_>) -> bool {
        if self.queue.is_empty() {
            return true;
        }
        let Some(Op::Write(request, bytes)) = Op::read(message) else { return true };
        let Some(transaction) = Transaction::read(message.number, bytes) else { return true };
        let mut has_earlier_reservation = false;
        let mut must_wait = false;
        for reservation in &mut self.queue {
            if reservation.session != request.session {
                must_wait |= !has_earlier_reservation && reservation.is_written_by(&transaction);
            } else if transaction.is_retry && reservation.is_read_by(&transaction) {
                reservation.retry = Retry::Arrived(request.number);
                has_earlier_reservation = true;
            }
        }
        !must_wait
    }
}
