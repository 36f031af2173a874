//! One copy of the tables: its log, and the store that the committed entries have made.

use super::copying::Receiving;
use super::log::{Diverged, Log};
use super::store::{Snapshot, Store, UnknownOp};
use super::wire::{Append, Appended, Echo, Entry, MemberId, Piece};
use super::{Halt, Sizes};

/// Terms and indexes above this are of no honest member: the core would overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// A copy.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) log: Log,
    store: Store,
    /// The last entry that is known to be committed, or will be once this member has saved it.
    commit: u64,
    applied: u64,
    has_ops: bool,
    receiving: Receiving,
    /// The weight of what was applied since the file got a snapshot; `None` if it needs one.
    unsnapped: Option<u64>,
}

impl Replica {
    /// A copy as its file has it.
    pub(super) fn restore(
        member: (MemberId, u64, Option<MemberId>),
        snapshot: Snapshot,
        entries: Vec<Entry>,
    ) -> Self {
        let has_ops = snapshot.head.sessions.begun > 0 || entries.iter().any(is_ops);
        let log = Log::restore(member, (snapshot.head.last, &snapshot.head.config), entries);
        let (applied, store) = (log.base(), Store::restore(snapshot));
        let receiving = Receiving::default();
        Self { log, store, commit: applied, applied, has_ops, receiving, unsnapped: Some(0) }
    }

    /// A copy that begins with a snapshot, which no file has yet.
    pub(super) fn new(me: MemberId, snapshot: Snapshot) -> Self {
        let term = snapshot.head.last.term;
        Self { unsnapped: None, ..Self::restore((me, term, None), snapshot, Vec::new()) }
    }

    pub(super) const fn store(&self) -> &Store {
        &self.store
    }

    pub(super) const fn applied(&self) -> u64 {
        self.applied
    }

    /// The last entry that is committed, as far as is known.
    pub(super) fn commit(&self) -> u64 {
        self.commit.max(self.log.commit()).min(self.log.unchanged()).max(self.applied)
    }

    /// Whether it has never had an operation.
    pub(super) const fn is_blank(&self) -> bool {
        !self.has_ops
    }

    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        let (last, config) = self.log.at(self.applied)?;
        Some(self.store.snapshot(last, config))
    }

    pub(super) fn propose(&mut self, entry: Entry) {
        self.has_ops |= is_ops(&entry);
        self.log.propose(entry);
    }

    /// Takes the entries of a leader, and gives the answer if one is wanted.
    pub(super) fn on_append(
        &mut self,
        from: MemberId,
        append: &Append,
    ) -> Result<Option<Appended>, Halt> {
        let Append { term, commit, saved, echo, before, ref entries } = *append;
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
        let has_fitted = is_current && (self.log.has(before) || before.index < self.log.base());
        self.log
            .on_append((from, term, commit), before, entries)
            .map_err(|Diverged| Halt::Diverged)?;
        if self.log.unchanged() < self.applied {
            return Err(Halt::Diverged);
        }
        let (last, me) = (self.log.last(), self.log.me());
        if has_fitted {
            self.receiving.abandon();
        }
        self.has_ops |= has_fitted && entries.iter().any(is_ops);
        // An entry of the leader's own term is committed once a majority has saved it. Of three voters, the leader and
        // this one are that, so no caller here waits for the leader's word.
        let is_on_majority = last.term == term
            && last.index <= saved
            && self.log.config().is_quorum(|id| id == from || id == me);
        if is_current && is_on_majority {
            self.commit = self.commit.max(last.index);
        }
        let (term, commit) = (self.log.term(), self.commit.max(self.log.commit()));
        // The sender may lead a later term by the time that the answer comes, with other rounds.
        let echo = echo.map(|echo| if is_current { echo } else { Echo::default() });
        Ok(echo.map(|echo| Appended { term, last, commit, has_fitted, echo }))
    }

    /// Takes a piece of the leader's snapshot, and gives how many it has.
    pub(super) fn on_piece(&mut self, piece: &Piece) -> Option<u64> {
        let (count, whole) = self.receiving.take(piece)?;
        let is_news = |it: &Snapshot| (self.applied + 1..NUMBER_MAX).contains(&it.head.last.index);
        if let Some(snapshot) = whole.filter(is_news)
            && self.log.cut(snapshot.head.last, &snapshot.head.config)
        {
            (self.applied, self.unsnapped) = (snapshot.head.last.index, None);
            self.has_ops |= snapshot.head.sessions.begun > 0;
            self.store = Store::restore(snapshot);
        }
        Some(count)
    }

    /// Applies the entries that are committed.
    pub(super) fn apply(&mut self) -> Result<(), Halt> {
        self.commit = self.commit.max(self.commit());
        self.apply_up_to(self.commit())
    }

    /// Applies the entries up to one, committed or not.
    pub(super) fn apply_up_to(&mut self, last: u64) -> Result<(), Halt> {
        for (index, entry) in (self.applied + 1..=last).zip(self.log.after(self.applied)) {
            if let Entry::Ops(batches) = entry {
                self.store.apply(index, batches).map_err(|UnknownOp| Halt::LaterBuild)?;
            }
            self.applied = index;
            self.unsnapped = self.unsnapped.map(|weight| weight + entry.weight());
        }
        Ok(())
    }

    /// Drops the older half of the applied entries once they weigh too much. Those after `needed` stay until they weigh
    /// eight times as much: a follower that is catching up needs them.
    pub(super) fn compact(&mut self, needed: Option<u64>, sizes: &Sizes) {
        let is_alone = self.log.config().is_only(self.log.me());
        let kept =
            if is_alone { sizes.log_bytes.min(sizes.message_bytes) } else { sizes.log_bytes };
        let (base, applied) = (self.log.base(), self.applied);
        let weight = self.log.weight(base, applied);
        if weight <= kept {
            return;
        }
        let needed = needed.filter(|needed| *needed >= base && weight <= 8 * sizes.log_bytes);
        let last = (base + (applied - base).div_ceil(2)).min(needed.unwrap_or(u64::MAX));
        if let Some((last, config)) = self.log.at(last).filter(|_| last > base) {
            self.log.cut(last, &config);
        }
    }

    /// Whether the file lacks something.
    pub(super) fn is_saved(&self) -> bool {
        self.log.is_saved() && self.unsnapped.is_some()
    }

    /// The snapshot for the next save, if one is due.
    pub(super) fn take_due_snapshot(&mut self, sizes: &Sizes) -> Option<Snapshot> {
        if self.unsnapped.is_some_and(|weight| weight <= sizes.snapshot_after_bytes) {
            return None;
        }
        self.unsnapped = Some(0);
        self.snapshot()
    }

    /// Without a file, all counts as saved at once.
    pub(super) fn note_unfiled(&mut self) {
        self.log.note_saved();
        self.unsnapped = Some(0);
    }
}

const fn is_ops(entry: &Entry) -> bool {
    matches!(entry, Entry::Ops(_))
}
