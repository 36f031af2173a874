//! What an instance has asked to write: the newest state, and all changes of its reminders.

use tokio::sync::oneshot;

use crate::error::TableError;
use crate::store::RowChange;
use crate::transaction::{Encoded, Tx};

/// Receives the outcome of a write.
pub(super) type Caller = oneshot::Sender<Result<(), TableError>>;

/// Makes a change within a transaction. It may run several times.
pub(crate) type Apply = Box<dyn Fn(&mut Tx<'_>) -> Result<(), TableError> + Send + Sync>;

pub(crate) enum StateWrite {
    Save(Encoded),
    Remove,
}

/// A change of something other than the state.
pub(crate) struct Change {
    pub(crate) apply: Apply,
    pub(crate) caller: Caller,
}

/// The writes that are stored in one transaction.
#[derive(Default)]
pub(super) struct Commit {
    pub(crate) state: Option<StateWrite>,
    /// The callers of all the saves and removals that `state` stands for, oldest first.
    pub(super) callers: Vec<Caller>,
    pub(crate) changes: Vec<Change>,
    /// The messages and request IDs of a durable actor.
    pub(crate) rows: Vec<RowChange>,
    /// The number of the latest call to `persist` that it stands for, or 0.
    pub(crate) last_persist: u64,
    /// The casts whose handlers have made those calls.
    pub(crate) casts: Casts,
    /// Whether an earlier attempt to write a part of it may have been committed.
    pub(super) is_in_doubt: bool,
}

/// Counts casts by their methods.
#[derive(Default)]
pub(crate) struct Casts {
    counts: Vec<CastCount>,
}

struct CastCount {
    method: &'static str,
    count: u64,
}

impl Change {
    /// A change whose outcome nobody awaits.
    pub(crate) fn without_caller(apply: Apply) -> Self {
        let (caller, _outcome) = oneshot::channel();
        Self { apply, caller }
    }
}

impl Commit {
    pub(crate) const fn is_empty(&self) -> bool {
        self.state.is_none() && self.changes.is_empty() && self.last_persist == 0
    }

    pub(crate) const fn bytes(&self) -> usize {
        match &self.state {
            Some(StateWrite::Save((bytes, _))) => bytes.len(),
            Some(StateWrite::Remove) | None => 0,
        }
    }

    pub(super) fn add_caller(&mut self, caller: Caller) {
        if self.callers.len() == self.callers.capacity() {
            // Saves whose futures were dropped do not pile up during an outage.
            self.callers.retain(|caller| !caller.is_closed());
        }
        self.callers.push(caller);
    }

    pub(super) fn add_rows(&mut self, rows: Vec<RowChange>) {
        if self.rows.is_empty() {
            self.rows = rows;
        } else {
            self.rows.extend(rows);
        }
    }

    /// Makes this commit stand for a later one too.
    pub(super) fn append(&mut self, later: Self) {
        let Self { state, callers, changes, rows, last_persist, casts, is_in_doubt } = later;

        // Only the newest state is written, but all callers get the outcome.
        if state.is_some() {
            self.state = state;
        }
        for caller in callers {
            self.add_caller(caller);
        }

        self.changes.extend(changes);
        self.add_rows(rows);
        self.last_persist = self.last_persist.max(last_persist);
        self.casts.append(casts);
        self.is_in_doubt |= is_in_doubt;
    }

    /// Whether it has parts that could be written separately.
    pub(super) fn is_compound(&self) -> bool {
        usize::from(self.state.is_some()) + self.changes.len() > 1
    }

    /// Takes the state out, or else the oldest change.
    pub(super) fn take_first_part(&mut self) -> Self {
        let mut changes = std::mem::take(&mut self.changes);
        let is_in_doubt = self.is_in_doubt;
        let mut first = std::mem::take(self);
        if first.state.is_none() && !changes.is_empty() {
            first.changes.push(changes.remove(0));
        }

        *self = Self { changes, is_in_doubt, ..Self::default() };
        first
    }
}

impl Casts {
    pub(crate) fn add(&mut self, method: &'static str, count: u64) {
        match self.counts.iter_mut().find(|known| known.method == method) {
            Some(known) => known.count += count,
            None => self.counts.push(CastCount { method, count }),
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        for CastCount { method, count } in other.counts {
            self.add(method, count);
        }
    }

    /// The method of each cast.
    pub(super) fn methods(&self) -> impl Iterator<Item = &'static str> {
        self.counts.iter().flat_map(|&CastCount { method, count }| (0..count).map(move |_| method))
    }
}
