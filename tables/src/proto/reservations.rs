//! Fairness between nodes that write the same rows.
//!
//! The node nearest to the leader sees each commit first, and would win every race for a busy row. So the leader reserves
//! the rows for a session that has lost twice: writes of other sessions to them wait until its retry has committed. Sessions
//! get their turns in the order of their first losses, so two never wait for each other.
//!
//! A reservation only delays proposals. It is not replicated, and cannot affect what a transaction sees.

use std::time::Duration;

use starlings_replication::proto::batch::Message;

use super::keys::Span;
use super::store::Conflict;
use super::wire::{Command, Op, Request, Sessions, Transaction};

/// How long rival writes wait for the retry of one session, which may never come.
const RESERVED_MAX: Duration = Duration::from_millis(250);

/// How long a first loss is remembered.
const LOSS_MEMORY: Duration = Duration::from_secs(1);

/// Most claims that a leader keeps. Each write is compared with all of them while one is a reservation.
const CLAIMS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Reservations {
    /// In the order of their first losses.
    claims: Vec<Claim>,
}

/// Rows for which a session has lost a race.
#[derive(Debug)]
struct Claim {
    session: u64,
    table: String,
    span: Span,
    stage: Stage,
    /// The number of its request that has read the rows since, and has no outcome yet.
    retry: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    LostOnce {
        until: Duration,
    },
    /// It waits behind an earlier reservation of the same rows.
    Queued,
    Reserved {
        until: Duration,
    },
}

impl Claim {
    const fn is_reservation(&self) -> bool {
        !matches!(self.stage, Stage::LostOnce { .. })
    }

    const fn until(&self) -> Option<Duration> {
        match self.stage {
            Stage::LostOnce { until } | Stage::Reserved { until } => Some(until),
            Stage::Queued => None,
        }
    }

    fn overlaps(&self, table: &str, span: &Span) -> bool {
        self.table == table && self.span.overlaps(span)
    }

    fn is_written_by(&self, Transaction { change, command }: &Transaction<'_>) -> bool {
        let has = |table: &str, key: &[u8]| self.table == table && self.span.contains(key);
        change.writes.iter().any(|write| has(write.table, write.key))
            || matches!(command, Some(Command::Add { table, key, .. }) if has(table, key))
    }
}

impl Reservations {
    /// Takes the outcomes that were applied, and ends the reservations that are used or expired. Returns whether any has
    /// ended or begun.
    pub(super) fn update(
        &mut self,
        now: Duration,
        conflicts: &[Conflict],
        sessions: &Sessions,
    ) -> bool {
        let mut has_changed = false;
        for conflict in conflicts.iter().filter(|_| sessions.open.len() > 1) {
            has_changed |= self.on_conflict(now, conflict);
        }
        self.claims.retain(|claim| {
            let session = sessions.open.get(&claim.session);
            let is_used =
                session.is_none_or(|it| claim.retry.is_some_and(|retry| it.has_done(retry)));
            let is_over = is_used || claim.until().is_some_and(|until| until <= now);
            has_changed |= is_over && claim.is_reservation();
            !is_over
        });
        if has_changed {
            self.start_turns(now);
        }
        has_changed
    }

    /// Returns whether the conflict makes a reservation.
    fn on_conflict(&mut self, now: Duration, Conflict { request, table, span }: &Conflict) -> bool {
        let Request { session, number, .. } = *request;
        for claim in self.claims.iter_mut().filter(|claim| claim.session == session) {
            claim.retry = claim.retry.filter(|retry| *retry != number);
        }
        let has_room = self.claims.len() < CLAIMS_MAX;
        match self.claims.iter_mut().find(|it| it.session == session && it.overlaps(table, span)) {
            Some(claim) if !claim.is_reservation() => {
                claim.stage = Stage::Queued;
                return true;
            }
            None if has_room => {
                let stage = Stage::LostOnce { until: now + LOSS_MEMORY };
                let claim =
                    Claim { session, table: table.clone(), span: span.clone(), stage, retry: None };
                self.claims.push(claim);
            }
            Some(_) | None => {}
        }
        false
    }

    /// Starts the time of each reservation that no longer waits for an earlier one.
    fn start_turns(&mut self, now: Duration) {
        for at in 0..self.claims.len() {
            if let Some((earlier, [claim, ..])) = self.claims.split_at_mut_checked(at)
                && claim.stage == Stage::Queued
                && !earlier
                    .iter()
                    .any(|it| it.is_reservation() && it.overlaps(&claim.table, &claim.span))
            {
                claim.stage = Stage::Reserved { until: now + RESERVED_MAX };
            }
        }
    }

    /// When the next reservation expires.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.claims.iter().filter(|claim| claim.is_reservation()).filter_map(Claim::until).min()
    }

    /// Whether an operation may be proposed now.
    pub(super) fn admits(&mut self, message: &Message<'_>) -> bool {
        if !self.claims.iter().any(Claim::is_reservation) {
            return true;
        }
        let Some(Op::Write(request, bytes)) = Op::read(message) else { return true };
        let Some(transaction) = Transaction::read(message.number, bytes) else { return true };
        let is_retry_of = |claim: &Claim| {
            let mut reads = transaction.change.reads.iter();
            claim.session == request.session
                && reads.any(|it| claim.overlaps(it.table(), &it.span()))
        };
        let reservations = self.claims.iter().filter(|claim| claim.is_reservation());
        let mut earlier = reservations.take_while(|claim| !is_retry_of(claim));
        if earlier.any(|it| it.session != request.session && it.is_written_by(&transaction)) {
            return false;
        }
        for claim in self.claims.iter_mut().filter(|claim| is_retry_of(claim)) {
            claim.retry = Some(request.number);
        }
        true
    }
}
