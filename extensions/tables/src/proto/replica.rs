//! One replica of the tables: its log, and the state machine that the committed entries are applied to.
//!
//! A restarted member applies its log up to the last configuration but one, which is committed, so it knows the roster
//! of its voters before any election.

use super::log::{Diverged, HardState, Log};
use super::rows::Rows;
use super::snapshot_transfer::SnapshotReceiver;
use super::spare::Spares;
use super::store::{Journal, Snapshot, Store, UnknownOp};
use super::wire::{
    Append, Appended, Change, Config, Echo, Entry, MemberId, Outcome, Piece, Position, first_index,
};
use super::{HaltReason, Sizes};

/// Terms and indexes above this are of no honest member: the core would overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// A copy.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) log: Log,
    store: Store,
    /// The last entry that is known to be committed.
    commit_index: u64,
    last_applied: u64,
    has_ops: bool,
    incoming_snapshot: SnapshotReceiver,
    /// The weight of what was applied since the file got a snapshot; `None` if it needs one.
    bytes_since_snapshot: Option<u64>,
    /// The bytes of the rows that were removed since then. The file keeps them, and so does memory.
    freed_since_snapshot: u64,
    last_append: Option<LastAppend>,
}

/// The latest `Append` of the leader that wanted an answer. It is answered again whenever more entries are saved.
#[derive(Debug, Clone, Copy)]
struct LastAppend {
    leader: MemberId,
    term: u64,
    has_fitted: bool,
    echo: Echo,
    /// The last entry that the leader has saved.
    leader_saved: u64,
    /// The entry that the last answer named; `None` if an answer is due at once.
    answered: Option<Position>,
}

impl Replica {
    /// A copy as its file has it.
    pub(super) fn restore(hard_state: HardState, snapshot: Snapshot, entries: Vec<Entry>) -> Self {
        let has_ops = snapshot.head.sessions.begun > 0 || entries.iter().any(is_ops);
        // A leader appends a configuration only after the previous one is committed. So the roster that has led to the latest
        // voters applies at once, and nodes whose own lists are out of date find each other without a leader.
        let indexed = (snapshot.head.last.index + 1..).zip(&entries);
        let configs: Vec<_> = indexed.filter(|(_, it)| matches!(it, Entry::Config(_))).collect();
        let commit_index = configs.iter().nth_back(1).map_or(0, |(index, _)| *index);
        let log = Log::restore(hard_state, &snapshot.head, entries);
        let applied = log.snapshot_index();
        let store = Store::restore(snapshot);
        let incoming_snapshot = SnapshotReceiver::default();
        Self {
            log,
            store,
            commit_index: commit_index.max(applied),
            last_applied: applied,
            has_ops,
            incoming_snapshot,
            bytes_since_snapshot: Some(0),
            freed_since_snapshot: 0,
            last_append: None,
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

    /// What has been applied since the journal was last cleared.
    pub(super) const fn journal(&mut self) -> &mut Journal {
        self.store.journal()
    }

    pub(super) const fn spares(&mut self) -> &mut Spares {
        self.store.spares()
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

    /// Applies the whole log, and returns the first snapshot of a new group whose only member is `founder`.
    pub(super) fn found_group(
        &mut self,
        founder: MemberId,
        began: u64,
    ) -> Result<Snapshot, HaltReason> {
        let Position { term, index } = self.log.last();
        // Entries that are not known to be committed are applied too: some may have been acknowledged.
        self.apply_up_to(index)?;
        let config = Config { voters: vec![founder], ..Config::default() };
        // The log begins after the first entry, so that nodes that join get the snapshot.
        Ok(self.store.snapshot(Position { term, index: first_index(began, index) }, config))
    }

    /// Returns the rows after all saved entries, committed or not, and the index of the last of those.
    pub(super) fn saved_rows(&self) -> Option<(Rows, u64)> {
        let (mut store, last) = (Store::restore(self.snapshot()?), self.log.stable_index());
        for (index, it) in (self.last_applied + 1..=last).zip(self.log.after(self.last_applied)) {
            if let Entry::Ops(batches) = it {
                store.apply(index, batches).ok()?;
            }
        }
        Some((store.rows().clone(), last.max(self.last_applied)))
    }

    pub(super) fn propose(&mut self, entry: Entry) {
        self.has_ops |= is_ops(&entry);
        self.log.propose(entry);
    }

    /// Handles a leader's entries. Returns the answer for a leader of an earlier term; the present one gets
    /// [`Replica::take_answer`].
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
        if has_fitted {
            self.incoming_snapshot.abandon();
        }
        self.has_ops |= has_fitted && entries.iter().any(is_ops);
        let Some(echo) = echo else {
            if let Some(last) = self.last_append.as_mut().filter(|last| last.term == term) {
                last.leader_saved = last.leader_saved.max(saved);
            }
            return Ok(None);
        };
        if !is_current {
            // The sender may lead a later term by the time that the answer comes, with other rounds.
            return Ok(Some(self.answer(false, Echo::default())));
        }
        // New entries are answered when they are saved. Heartbeats, rounds and gaps do not wait for the disk.
        let can_wait = |last: &LastAppend| {
            has_fitted && !entries.is_empty() && last.term == term && last.echo == echo
        };
        let answered = self.last_append.filter(can_wait).and_then(|last| last.answered);
        self.last_append = Some(LastAppend {
            leader: from,
            term,
            has_fitted,
            echo,
            leader_saved: saved,
            answered,
        });
        Ok(None)
    }

    /// The answer that is due for the leader, if any.
    pub(super) fn take_answer(&mut self) -> Option<(MemberId, Appended)> {
        let last = self.last_append.as_mut().filter(|last| last.term == self.log.term())?;
        let stable = self.log.stable_position();
        if last.answered.is_some_and(|answered| answered == stable || !last.has_fitted) {
            return None;
        }
        last.answered = Some(stable);
        let LastAppend { leader, has_fitted, echo, .. } = *last;
        Some((leader, self.answer(has_fitted, echo)))
    }

    fn answer(&self, has_fitted: bool, echo: Echo) -> Appended {
        let commit = self.commit_index.max(self.log.commit_index());
        Appended {
            term: self.log.term(),
            last: self.log.stable_position(),
            commit,
            has_fitted,
            echo,
        }
    }

    /// The last entry of the leader's term that both the leader and this member have saved, if the two are a majority. It is
    /// committed, so no caller here has to wait for the leader's word.
    fn saved_on_majority(&self) -> Option<u64> {
        let last = self.last_append.filter(|last| last.term == self.log.term())?;
        let entry = self.log.position(last.leader_saved.min(self.log.stable_index()))?;
        let is_majority =
            self.log.config().is_quorum(|id| id == last.leader || id == self.log.me());
        (entry.term == last.term && is_majority).then_some(entry.index)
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
            self.store.replace(snapshot);
        }
        Some(count)
    }

    /// Applies the entries that are committed.
    pub(super) fn apply(&mut self) -> Result<(), HaltReason> {
        self.commit_index = self.commit_index().max(self.saved_on_majority().unwrap_or(0));
        self.apply_up_to(self.commit_index())
    }

    /// Applies the entries up to one, committed or not.
    fn apply_up_to(&mut self, last: u64) -> Result<(), HaltReason> {
        for (index, entry) in (self.last_applied + 1..=last).zip(self.log.after(self.last_applied))
        {
            if let Entry::Ops(batches) = entry {
                self.store.apply(index, batches).map_err(|UnknownOp| HaltReason::LaterBuild)?;
            }
            self.last_applied = index;
            self.bytes_since_snapshot =
                self.bytes_since_snapshot.map(|weight| weight + entry.weight());
        }
        self.freed_since_snapshot += std::mem::take(&mut self.store.journal().freed_bytes);
        Ok(())
    }

    /// Applies a change at the next index, and appends an entry without operations there. Only for a replica whose log is
    /// never saved or sent. Returns `None` and does nothing unless it leads, and has applied its whole log.
    pub(super) fn apply_unlogged(&mut self, change: Change<'_>) -> Option<Outcome> {
        if !self.log.is_leader() || self.last_applied < self.log.last().index {
            return None;
        }
        self.propose(Entry::Ops(Vec::new()));
        self.mark_saved_without_file();
        self.last_applied += 1;
        Some(self.store.apply_change(self.last_applied, change))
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

    /// Whether the file lacks a term, a vote or a snapshot that messages depend on.
    pub(super) const fn has_unsaved_promise(&self) -> bool {
        self.log.has_unsaved_vote() || self.bytes_since_snapshot.is_none()
    }

    /// Whether the file lacks something, or keeps many rows that were removed.
    pub(super) fn needs_save(&self, sizes: &Sizes) -> bool {
        self.has_unsaved_promise()
            || !self.log.is_saved()
            || self.freed_since_snapshot > sizes.snapshot_after_bytes
    }

    /// Whether the next snapshot only shortens the log in the file. That holds unless the snapshot comes from the leader or
    /// from a reform, because a member otherwise applies only entries that it has saved.
    pub(super) const fn may_defer_snapshot(&self) -> bool {
        self.bytes_since_snapshot.is_some()
    }

    /// A save begins. Returns the snapshot for it, if one is due.
    pub(super) fn begin_save(&mut self, sizes: &Sizes) -> Option<Snapshot> {
        self.log.begin_save();
        let is_recent = |weight| weight + self.freed_since_snapshot <= sizes.snapshot_after_bytes;
        if self.bytes_since_snapshot.is_some_and(is_recent) {
            return None;
        }
        self.bytes_since_snapshot = Some(0);
        self.freed_since_snapshot = 0;
        self.snapshot()
    }

    /// Without a file, all counts as saved at once.
    pub(super) fn mark_saved_without_file(&mut self) {
        self.log.begin_save();
        self.log.finish_save();
        self.bytes_since_snapshot = Some(0);
        self.freed_since_snapshot = 0;
    }
}

const fn is_ops(entry: &Entry) -> bool {
    matches!(entry, Entry::Ops(_))
}
