//! What the leader sends to one follower, and when.
//!
//! Entries are sent once, within a window. A follower that has missed some says so in its answer to the next heartbeat.

use std::time::Duration;

use super::Sizes;
use super::copying::Sending;
use super::replica::Replica;
use super::wire::{Append, Appended, Body, Echo};

/// Messages of entries that may be on their way to one follower. Count. They fill half of a lane.
const WINDOW: u64 = 8;

#[derive(Debug)]
pub(super) struct Follower {
    /// The last entry that it is known to have.
    pub(super) matched: u64,
    /// The latest round that it has answered.
    pub(super) round: u64,
    /// When it last answered.
    pub(super) heard: Duration,
    /// While it answers: the entry after which it needs the log, now or when it has its snapshot.
    pub(super) needs: Option<u64>,
    /// The last entry that was sent.
    sent: u64,
    /// The last entry that it knows to be committed, or was told.
    told: u64,
    rewinds: u64,
    /// Whether it is to be sent something, even if there is no news.
    is_due: bool,
    /// Whether the entry at `sent` is a guess: then nothing more is sent before it has answered.
    is_probed: bool,
    copy: Option<Sending>,
}

impl Follower {
    /// One of which nothing is known: it is asked whether it has this entry.
    pub(super) const fn new(now: Duration, sent: u64) -> Self {
        Self {
            matched: 0,
            round: 0,
            heard: now,
            needs: None,
            sent,
            told: 0,
            rewinds: 0,
            is_due: true,
            is_probed: true,
            copy: None,
        }
    }

    pub(super) const fn note_due(&mut self) {
        self.is_due = true;
    }

    /// Its session has ended: a snapshot that nobody takes would keep old rows in memory.
    pub(super) fn on_down(&mut self) {
        (self.copy, self.needs, self.is_probed) = (None, None, true);
    }

    pub(super) fn on_heartbeat(&mut self, mut send: impl FnMut(Body)) {
        self.is_due = true;
        self.copy.iter_mut().flat_map(Sending::overdue).for_each(|piece| send(Body::Piece(piece)));
    }

    /// Takes its answer. `transfers` counts the snapshots of the term.
    pub(super) fn on_appended(
        &mut self,
        now: Duration,
        answer: &Appended,
        replica: &Replica,
        transfers: &mut u64,
    ) {
        let (log, last) = (&replica.log, answer.last.index);
        (self.heard, self.round) = (now, self.round.max(answer.echo.round));
        let is_matched = log.has(answer.last);
        if is_matched {
            (self.matched, self.told) = (self.matched.max(last), self.told.max(answer.commit));
            (self.sent, self.needs, self.copy) = (self.sent.max(last), Some(self.matched), None);
        }
        if answer.echo.rewinds != self.rewinds || self.copy.is_some() {
            return;
        }
        if answer.has_fitted && (is_matched || !self.is_probed) {
            self.is_probed = false;
            return;
        }
        self.rewinds += 1;
        if is_matched {
            (self.sent, self.is_probed) = (self.matched, false);
        } else if last > log.base() {
            // It drops the entry that it is asked for, if it has another one there.
            (self.sent, self.is_probed, self.is_due) = (last.min(log.last().index), true, true);
        } else if last >= self.matched || self.matched < log.base() {
            *transfers += 1;
            self.copy = replica.snapshot().map(|it| Sending::new(log.term(), *transfers, &it));
            (self.sent, self.needs, self.is_probed) =
                (replica.applied(), Some(replica.applied()), true);
        }
    }

    pub(super) fn on_pieces(&mut self, transfer: u64, count: u64) {
        let is_over = |copy: &mut Sending| !copy.confirm(transfer, count) || copy.is_done();
        if self.copy.take_if(is_over).is_some() {
            (self.rewinds, self.is_due) = (self.rewinds + 1, true);
        }
    }

    /// Sends what is due.
    pub(super) fn flush(
        &mut self,
        replica: &Replica,
        round: u64,
        sizes: &Sizes,
        mut send: impl FnMut(Body),
    ) {
        let (log, commit) = (&replica.log, replica.commit());
        if self.sent < log.base() {
            (self.sent, self.rewinds, self.is_probed, self.is_due) =
                (log.base(), self.rewinds + 1, true, true);
        }
        let echo = Some(Echo { round, rewinds: self.rewinds });
        let mut append = |after, entries, echo| {
            let (term, saved, before) =
                (log.term(), log.unchanged(), log.position(after).unwrap_or_default());
            send(Body::Append(Append { term, commit, saved, echo, before, entries }));
        };
        while !self.is_probed
            && self.sent < log.last().index
            && log.weight(self.matched, self.sent) < WINDOW * sizes.message_bytes
        {
            let (after, mut entries) = (self.sent, Vec::new());
            for entry in log.after(after) {
                if !entries.is_empty() && log.weight(after, self.sent + 1) > sizes.message_bytes {
                    break;
                }
                entries.push(entry.clone());
                self.sent += 1;
            }
            append(after, entries, echo);
            (self.is_due, self.told) = (false, self.told.max(commit.min(self.sent)));
        }
        // Not before it has answered: that may say that it knows.
        let has_news =
            !self.is_probed && self.matched == self.sent && self.told < commit.min(self.sent);
        if self.is_due || has_news {
            append(self.sent, Vec::new(), echo.filter(|_| self.is_due));
            (self.is_due, self.told) = (false, self.told.max(commit.min(self.matched)));
        }
        let piece_bytes = usize::try_from(sizes.message_bytes).unwrap_or(usize::MAX);
        self.copy
            .iter_mut()
            .flat_map(|copy| copy.fill(piece_bytes))
            .for_each(|it| send(Body::Piece(it)));
    }
}
