//! The leader's view of one follower's log, and what it sends to that follower next.
//!
//! Entries are sent once, within a window. A follower that has missed some says so in its answer to the next heartbeat.

use std::time::Duration;

use super::replica::Replica;
use super::snapshot_transfer::SnapshotSender;
use super::wire::{Append, Appended, Body, Echo};
use super::{SILENCE_MAX, Sizes};

/// Most messages of entries that are in flight to one follower. They fill half of a lane.
const WINDOW: u64 = 8;

#[derive(Debug)]
pub(super) struct Progress {
    /// The last entry that it is known to have.
    pub(super) match_index: u64,
    /// The latest round that it has answered.
    pub(super) round: u64,
    /// When it last answered.
    pub(super) last_heard: Duration,
    /// While it answers: the entry after which it needs the log, now or when it has its snapshot.
    pub(super) needs_log_after: Option<u64>,
    /// The last entry that was sent: Raft's `nextIndex`, minus one.
    sent_index: u64,
    /// The last entry that it knows to be committed, or was told.
    known_commit: u64,
    rewinds: u64,
    /// Whether it is to be sent something, even if there is no news.
    is_due: bool,
    /// Whether `sent_index` is a guess. If so, no entries are sent until the follower has answered.
    is_probing: bool,
    snapshot: Option<SnapshotSender>,
}

impl Progress {
    /// A follower whose log is unknown. It is first asked whether it has the entry at `sent_index`.
    pub(super) const fn new(now: Duration, sent_index: u64) -> Self {
        Self {
            match_index: 0,
            round: 0,
            last_heard: now,
            needs_log_after: None,
            sent_index,
            known_commit: 0,
            rewinds: 0,
            is_due: true,
            is_probing: true,
            snapshot: None,
        }
    }

    /// Whether it answers, and lacks no more entries than one window holds.
    pub(super) fn is_caught_up(&self, now: Duration, replica: &Replica, sizes: &Sizes) -> bool {
        let missing = replica.log.weight(self.match_index, replica.last_applied());
        self.match_index >= replica.log.snapshot_index().max(1)
            && missing <= WINDOW * sizes.message_bytes
            && now < self.last_heard + SILENCE_MAX
    }

    pub(super) const fn mark_due(&mut self) {
        self.is_due = true;
    }

    /// Its session has ended: a snapshot that nobody takes would keep old rows in memory.
    pub(super) fn on_down(&mut self) {
        self.snapshot = None;
        self.needs_log_after = None;
        self.is_probing = true;
    }

    pub(super) fn on_heartbeat(&mut self, mut send: impl FnMut(Body)) {
        self.is_due = true;
        for piece in self.snapshot.iter_mut().flat_map(SnapshotSender::overdue) {
            send(Body::Piece(piece));
        }
    }

    /// Takes its answer. `transfers` counts the snapshots of the term.
    pub(super) fn on_appended(
        &mut self,
        now: Duration,
        answer: &Appended,
        replica: &Replica,
        transfers: &mut u64,
    ) {
        let log = &replica.log;
        let last = answer.last.index;
        self.last_heard = now;
        self.round = self.round.max(answer.echo.round);
        let is_matched = log.has(answer.last);
        if is_matched {
            self.match_index = self.match_index.max(last);
            self.known_commit = self.known_commit.max(answer.commit);
            self.sent_index = self.sent_index.max(last);
            self.needs_log_after = Some(self.match_index);
            self.snapshot = None;
        }
        if answer.echo.rewinds != self.rewinds || self.snapshot.is_some() {
            return;
        }
        if answer.has_fitted && (is_matched || !self.is_probing) {
            self.is_probing = false;
            return;
        }
        self.rewinds += 1;
        if is_matched {
            self.sent_index = self.match_index;
            self.is_probing = false;
        } else if last > log.snapshot_index() {
            // It drops the entry that it is asked for, if it has another one there.
            self.sent_index = last.min(log.last().index);
            self.is_probing = true;
            self.is_due = true;
        } else if last >= self.match_index || self.match_index < log.snapshot_index() {
            *transfers += 1;
            self.snapshot =
                replica.snapshot().map(|it| SnapshotSender::new(log.term(), *transfers, &it));
            self.sent_index = replica.last_applied();
            self.needs_log_after = Some(replica.last_applied());
            self.is_probing = true;
        }
    }

    pub(super) fn on_pieces(&mut self, transfer: u64, count: u64) {
        let is_over = |snapshot: &mut SnapshotSender| {
            !snapshot.confirm(transfer, count) || snapshot.is_done()
        };
        if self.snapshot.take_if(is_over).is_some() {
            self.rewinds += 1;
            self.is_due = true;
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
        let log = &replica.log;
        let commit = replica.commit_index();
        if self.sent_index < log.snapshot_index() {
            self.sent_index = log.snapshot_index();
            self.rewinds += 1;
            self.is_probing = true;
            self.is_due = true;
        }
        let echo = Some(Echo { round, rewinds: self.rewinds });
        let mut append = |after, entries, echo| {
            let term = log.term();
            let saved = log.stable_index();
            let before = log.position(after).unwrap_or_default();
            send(Body::Append(Append { term, commit, saved, echo, before, entries }));
        };
        while !self.is_probing
            && self.sent_index < log.last().index
            && log.weight(self.match_index, self.sent_index) < WINDOW * sizes.message_bytes
        {
            let after = self.sent_index;
            let mut entries = Vec::new();
            for entry in log.after(after) {
                if !entries.is_empty()
                    && log.weight(after, self.sent_index + 1) > sizes.message_bytes
                {
                    break;
                }
                entries.push(entry.clone());
                self.sent_index += 1;
            }
            append(after, entries, echo);
            self.is_due = false;
            self.known_commit = self.known_commit.max(commit.min(self.sent_index));
        }
        // Not before it has answered: that may say that it knows.
        let has_news = !self.is_probing
            && self.match_index == self.sent_index
            && self.known_commit < commit.min(self.sent_index);
        if self.is_due || has_news {
            append(self.sent_index, Vec::new(), echo.filter(|_| self.is_due));
            self.is_due = false;
            self.known_commit = self.known_commit.max(commit.min(self.match_index));
        }
        let piece_bytes = usize::try_from(sizes.message_bytes).unwrap_or(usize::MAX);
        for piece in self.snapshot.iter_mut().flat_map(|it| it.fill(piece_bytes)) {
            send(Body::Piece(piece));
        }
    }
}
