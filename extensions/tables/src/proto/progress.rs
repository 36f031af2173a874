//! Raft log replication: the leader's view of one follower's log, and what the leader sends to that follower next.
//!
//! `Append` messages (Raft's AppendEntries) are pipelined up to a window, and are not resent on a timer. If a follower
//! has missed entries, its answer to the next heartbeat shows the gap, and the leader rewinds and sends them again.

use std::time::Duration;

use super::replica::Replica;
use super::snapshot_transfer::SnapshotSender;
use super::window::Window;
use super::wire::{Append, Appended, Body, Echo};
use super::{HEARTBEAT, SILENCE_MAX, Sizes};

/// How long the leader remembers the slowest acknowledgement of a follower.
const SLOW_MEMORY: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Progress {
    /// The last entry that the follower is known to have: Raft's `matchIndex`.
    pub(super) match_index: u64,
    /// The latest heartbeat round that the follower has answered. Rounds confirm the leader for linearizable reads.
    pub(super) round: u64,
    /// When the follower last answered.
    pub(super) last_heard: Duration,
    /// The follower still needs the entries after this index, so compaction tries to keep them. During a snapshot
    /// transfer, this is the snapshot's last index. `None` before the follower answers, and after it disconnects.
    pub(super) needs_log_after: Option<u64>,
    /// The last entry that was sent: Raft's `nextIndex`, minus one.
    sent_index: u64,
    /// The highest commit index that the follower has reported or has been sent.
    known_commit: u64,
    /// The leader's last saved entry, as far as the follower has been told.
    known_saved: u64,
    /// Whether the follower has submitted writes since the last heartbeat, and forms a majority with the leader. It then
    /// learns that they are committed a round trip earlier if it is told of the leader's saves.
    wants_saves: bool,
    /// How often the leader has restarted replication to this follower. Answers echo this count, so that an answer to
    /// a message from before the latest rewind cannot cause another rewind.
    rewinds: u64,
    /// Whether the next `flush` must send an `Append`, even without new entries or a new commit index.
    is_due: bool,
    /// Whether `sent_index` is a guess. If so, no entries are sent until the follower has answered.
    is_probing: bool,
    snapshot: Option<SnapshotSender>,
    window: Window,
    /// An entry that is not acknowledged yet, and when it was sent.
    timed: Option<(u64, Duration)>,
    /// The longest recent wait for an acknowledgement, and when it is forgotten.
    slowest: Duration,
    slowest_until: Duration,
    /// The bytes that the leader may append while it [waits](Progress::lags) for this follower: half of what the follower
    /// acknowledges, and one smallest window for each heartbeat.
    credit: u64,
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
            known_saved: 0,
            wants_saves: false,
            rewinds: 0,
            is_due: true,
            is_probing: true,
            snapshot: None,
            window: Window::new(),
            timed: None,
            slowest: Duration::ZERO,
            slowest_until: Duration::ZERO,
            credit: 0,
        }
    }

    /// Whether the follower has answered recently, needs no snapshot, and is at most one window behind.
    pub(super) fn is_caught_up(&self, now: Duration, replica: &Replica, sizes: &Sizes) -> bool {
        let missing = replica.log.weight(self.match_index, replica.last_applied());
        self.match_index >= replica.log.snapshot_index().max(1)
            && missing <= self.window.bytes(sizes)
            && now < self.last_heard + SILENCE_MAX
    }

    /// Whether the follower answers, and is so far behind that it may never catch up unless writers slow down. During a
    /// snapshot transfer, that is when half of the entries that the leader keeps for it have gathered.
    pub(super) fn lags(&self, now: Duration, replica: &Replica, sizes: &Sizes) -> bool {
        let Some(after) = self.needs_log_after else { return false };
        let backlog_max =
            if self.snapshot.is_some() { 4 * sizes.log_bytes } else { self.window.bytes(sizes) };
        now < self.last_heard + 2 * HEARTBEAT
            && replica.log.weight(after, replica.last_applied()) > backlog_max
    }

    /// The longest time that the follower has lately taken to acknowledge an entry.
    pub(super) fn slowest(&self, now: Duration) -> Duration {
        if now < self.slowest_until { self.slowest } else { Duration::ZERO }
    }

    pub(super) const fn has_credit(&self) -> bool {
        self.credit > 0
    }

    pub(super) const fn spend_credit(&mut self, bytes: u64) {
        self.credit = self.credit.saturating_sub(bytes);
    }

    fn add_credit(&mut self, bytes: u64, sizes: &Sizes) {
        self.credit = (self.credit + bytes).min(sizes.log_bytes);
    }

    pub(super) const fn mark_due(&mut self) {
        self.is_due = true;
    }

    /// Until the next heartbeat, makes `flush` tell the follower when the leader has saved further entries.
    pub(super) const fn subscribe_to_leader_saves(&mut self) {
        self.wants_saves = true;
    }

    /// Handles the loss of the follower's connection. Drops any snapshot transfer, which would keep old rows in memory.
    pub(super) fn on_down(&mut self) {
        self.snapshot = None;
        self.needs_log_after = None;
        self.timed = None;
        self.is_probing = true;
    }

    pub(super) fn on_heartbeat(&mut self, sizes: &Sizes, mut send: impl FnMut(Body)) {
        self.add_credit(Window::new().bytes(sizes), sizes);
        self.wants_saves = false;
        self.is_due = true;
        for piece in self.snapshot.iter_mut().flat_map(SnapshotSender::overdue) {
            send(Body::Piece(piece));
        }
    }

    /// Handles the follower's answer to an `Append`. `transfers` counts the snapshot transfers started in this term.
    pub(super) fn on_appended(
        &mut self,
        now: Duration,
        answer: &Appended,
        replica: &Replica,
        sizes: &Sizes,
        transfers: &mut u64,
    ) {
        let log = &replica.log;
        let last = answer.last.index;
        self.last_heard = now;
        self.round = self.round.max(answer.echo.round);
        let is_matched = log.has(answer.last);
        if is_matched {
            self.add_credit(log.weight(self.match_index, last) / 2, sizes);
            self.window.on_acknowledged(now, last);
            if let Some((_, sent_at)) = self.timed.take_if(|(index, _)| *index <= last)
                && now.saturating_sub(sent_at) >= self.slowest(now)
            {
                self.slowest = now.saturating_sub(sent_at);
                self.slowest_until = now + SLOW_MEMORY;
            }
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
        self.window.on_loss();
        if is_matched {
            self.sent_index = self.match_index;
            self.is_probing = false;
        } else if last > log.snapshot_index() {
            // The logs conflict, so probe at the end of the shorter one. A follower that has a different entry at that
            // index drops it.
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

    pub(super) fn on_pieces(&mut self, now: Duration, transfer: u64, count: u64, sizes: &Sizes) {
        self.add_credit(sizes.message_bytes / 2, sizes);
        let is_over = |snapshot: &mut SnapshotSender| {
            !snapshot.confirm(now, transfer, count) || snapshot.is_done()
        };
        if self.snapshot.take_if(is_over).is_some() {
            self.rewinds += 1;
            self.is_due = true;
        }
    }

    /// Sends the entries that fit in the window, any pending heartbeat or commit index, and the next snapshot pieces.
    pub(super) fn flush(
        &mut self,
        now: Duration,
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
        let saved = log.stable_index();
        let mut append = |after, entries, echo| {
            let term = log.term();
            let before = log.position(after).unwrap_or_default();
            send(Body::Append(Append { term, commit, saved, echo, before, entries }));
        };
        while !self.is_probing && self.sent_index < log.last().index {
            if log.weight(self.match_index, self.sent_index) >= self.window.bytes(sizes) {
                self.window.on_full(now, self.sent_index);
                break;
            }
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
            self.timed.get_or_insert((self.sent_index, now));
            self.is_due = false;
            self.known_saved = saved;
            self.known_commit = self.known_commit.max(commit.min(self.sent_index));
        }
        // Send a new commit index on its own only for entries that the follower has acknowledged, because that
        // acknowledgement may show that the follower already knows the index.
        let has_commit = self.known_commit < commit.min(self.match_index);
        let has_save = self.wants_saves && self.known_saved.max(self.known_commit) < saved;
        if self.is_due || (!self.is_probing && (has_commit || has_save)) {
            self.known_saved = saved;
            append(self.sent_index, Vec::new(), echo.filter(|_| self.is_due));
            self.is_due = false;
            self.known_commit = self.known_commit.max(commit.min(self.match_index));
        }
        let piece_bytes = usize::try_from(sizes.message_bytes).unwrap_or(usize::MAX);
        for piece in self.snapshot.iter_mut().flat_map(|it| it.fill(now, piece_bytes)) {
            send(Body::Piece(piece));
        }
    }
}
