//! One replica of the tables: its log, and the state machine that the committed entries are applied to.

use super::log::{Diverged, HardState, Log};
use super::snapshot_transfer::SnapshotReceiver;
use super::store::{Snapshot, Store, UnknownOp};
use super::wire::{Append, Appended, Echo, Entry, MemberId, Piece};
use super::{HaltReason, Sizes};

/// Terms and indexes above this are of no honest member: the core would overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// A copy.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) log: Log,
    store: Store,
    /// The last entry that is known to be committed, or will be once this member has saved it.
    commit_index: u64,
    last_applied: u64,
    has_ops: bool,
    incoming_snapshot: SnapshotReceiver,
    /// The weight of what was applied since the file got a snapshot; `None` if it needs one.
    bytes_since_snapshot: Option<u64>,
}

impl Replica {
    /// A copy as its file has it.
    pub(super) fn restore(hard_state: HardState, snapshot: Snapshot, entries: Vec<Entry>) -> Self {
        let has_ops = snapshot.head.sessions.begun > 0 || entries.iter().any(is_ops);
        let log = Log::restore(hard_state, &snapshot.head, entries);
        let applied = log.snapshot_index();
        let store = Store::restore(snapshot);
        let incoming_snapshot = SnapshotReceiver::default();
        Self {
            log,
            store,
            commit_index: applied,
            last_applied: applied,
            has_ops,
            incoming_snapshot,
            bytes_since_snapshot: Some(0),
        }
    }

    /// A copy that begins with a snapshot, which no file has yet.
    pub(super) fn new(me: MemberId, snapshot: Snapshot) -> Self {
        let hard_state = HardState { id: me, term: snapshot.head.last.term, voted_for: None };
        Self { bytes_since_snapshot: None, ..Self::restore(hard_state, snapshot, Vec::new()) }
    }

    pub(super) const fn store(&self) -> &Store {
        &self.store
    }

    pub(super) const fn last_applied(&self) -> u64 {
        self.last_applied
    }

    /// The last entry that is committed, as far as is known.
    pub(super) fn commit_index(&self) -> u64 {
        self.commit_index
            .max(self.log.commit_index())
            .min(self.log.stable_index())
            .max(self.last_applied)
    }

    /// Whether it has never had an operation.
    pub(super) const fn is_blank(&self) -> bool {
        !self.has_ops
    }

    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        let (last, config) = self.log.at(self.last_applied)?;
        Some(self.store.snapshot(last, config))
    }

    pub(super) fn propose(&mut self, entry: Entry) {
        self.has_ops |= is_ops(&entry);
        self.log.propose(entry);
    }

    /// Handles a leader's entries, and returns the answer if one is wanted.
    pub(super) fn on_append(
        &mut self,
        from: MemberId,
        append: &Append,
    ) -> Result<Option<Appended>, HaltReason> {
        let Append { term, saved, echo, before, ref entries, .. } = *append;
        let terms = entries
            .iter()
            .filter_map(|it| if let Entry::Term(term) = it { Some(*term) } else { None });
        if term > NUMBER_MAX
            || before.index > NUMBER_MAX
            || ![before.term].into_iter().chain(terms).chain([term]).is_sorted()
        {
            return Ok(None);
        }
        let is_current = term >= self.log.term();
        let has_fitted =
            is_current && (self.log.has(before) || before.index < self.log.snapshot_index());
        self.log.on_append(from, append).map_err(|Diverged| HaltReason::Diverged)?;
        if self.log.stable_index() < self.last_applied {
            return Err(HaltReason::Diverged);
        }
        let last = self.log.last();
        let me = self.log.me();
        if has_fitted {
            self.incoming_snapshot.abandon();
        }
        self.has_ops |= has_fitted && entries.iter().any(is_ops);
        // An entry of the leader's own term is committed once a majority has saved it. Of three voters, the leader and
        // this one are that, so no caller here waits for the leader's word.
        let is_on_majority = last.term == term
            && last.index <= saved
            && self.log.config().is_quorum(|id| id == from || id == me);
        if is_current && is_on_majority {
            self.commit_index = self.commit_index.max(last.index);
        }
        let term = self.log.term();
        let commit = self.commit_index.max(self.log.commit_index());
        // The sender may lead a later term by the time that the answer comes, with other rounds.
        let echo = echo.map(|echo| if is_current { echo } else { Echo::default() });
        Ok(echo.map(|echo| Appended { term, last, commit, has_fitted, echo }))
    }

    /// Handles a chunk of the leader's snapshot, and returns how many consecutive chunks have arrived.
    pub(super) fn on_piece(&mut self, piece: &Piece) -> Option<u64> {
        let (count, whole) = self.incoming_snapshot.take(piece)?;
        let is_news =
            |it: &Snapshot| (self.last_applied + 1..NUMBER_MAX).contains(&it.head.last.index);
        if let Some(snapshot) = whole.filter(is_news)
            && self.log.install_snapshot(snapshot.head.last, &snapshot.head.config)
        {
            self.last_applied = snapshot.head.last.index;
            self.bytes_since_snapshot = None;
            self.has_ops |= snapshot.head.sessions.begun > 0;
            self.store = Store::restore(snapshot);
        }
        Some(count)
    }

    /// Applies the entries that are committed.
    pub(super) fn apply(&mut self) -> Result<(), HaltReason> {
        self.commit_index = self.commit_index.max(self.commit_index());
        self.apply_up_to(self.commit_index())
    }

    /// Applies the entries up to one, committed or not.
    pub(super) fn apply_up_to(&mut self, last: u64) -> Result<(), HaltReason> {
        for (index, entry) in (self.last_applied + 1..=last).zip(self.log.after(self.last_applied))
        {
            if let Entry::Ops(batches) = entry {
                self.store.apply(index, batches).map_err(|UnknownOp| HaltReason::LaterBuild)?;
            }
            self.last_applied = index;
            self.bytes_since_snapshot =
                self.bytes_since_snapshot.map(|weight| weight + entry.weight());
        }
        Ok(())
    }

    /// Drops the older half of the applied entries once they weigh too much. Those after `needed` stay until they weigh
    /// eight times as much: a follower that is catching up needs them.
    pub(super) fn compact(&mut self, needed: Option<u64>, sizes: &Sizes) {
        let is_alone = self.log.config().is_only(self.log.me());
        let kept =
            if is_alone { sizes.log_bytes.min(sizes.message_bytes) } else { sizes.log_bytes };
        let base = self.log.snapshot_index();
        let applied = self.last_applied;
        let weight = self.log.weight(base, applied);
        if weight <= kept {
            return;
        }
        let needed = needed.filter(|needed| *needed >= base && weight <= 8 * sizes.log_bytes);
        let last = (base + (applied - base).div_ceil(2)).min(needed.unwrap_or(u64::MAX));
        if let Some((last, config)) = self.log.at(last).filter(|_| last > base) {
            self.log.install_snapshot(last, &config);
        }
    }

    /// Whether the file lacks something.
    pub(super) fn is_saved(&self) -> bool {
        self.log.is_saved() && self.bytes_since_snapshot.is_some()
    }

    /// The snapshot for the next save, if one is due.
    pub(super) fn take_due_snapshot(&mut self, sizes: &Sizes) -> Option<Snapshot> {
        if self.bytes_since_snapshot.is_some_and(|weight| weight <= sizes.snapshot_after_bytes) {
            return None;
        }
        self.bytes_since_snapshot = Some(0);
        self.snapshot()
    }

    /// Without a file, all counts as saved at once.
    pub(super) fn mark_saved_without_file(&mut self) {
        self.log.mark_saved();
        self.bytes_since_snapshot = Some(0);
    }
}

const fn is_ops(entry: &Entry) -> bool {
    matches!(entry, Entry::Ops(_))
}
