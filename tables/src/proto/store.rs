//! The state machine: what the entries of the log make of rows and sessions. The same on all copies.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use starlings_replication::proto::batch;

use super::row::{Owner, Row};
use super::rows::Rows;
use super::tree::Item as _;
use super::wire::{
    Change, Config, Head, OP_MAX, Op, Outcome, Position, Request, Session, Sessions,
};

/// Most ended sessions whose outcomes are kept. A node that returns after more sessions than this have ended does not
/// learn what became of its last requests.
pub const ENDED_MAX: usize = 256;

/// Rows and sessions.
#[derive(Debug, Default)]
pub struct Store {
    rows: Rows,
    sessions: Sessions,
    /// The rows that have an owner: it, the table and the key.
    owned: BTreeSet<(Owner, String, Vec<u8>)>,
}

/// A store as it was after one entry. Cheap to make: the rows are shared.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// All but the rows.
    pub head: Head,
    /// The rows.
    pub rows: Rows,
}

/// An entry has an operation of a later build. The store may have applied a part of it, and is of no more use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownOp;

impl Snapshot {
    /// A snapshot without rows, to which they are then added.
    #[must_use]
    pub fn of(head: Head) -> Self {
        let mut rows = Rows::default();
        for (name, written) in &head.tables {
            rows.written(*written, name);
        }
        Self { head, rows }
    }

    /// Adds a row.
    pub fn add(&mut self, table: &str, row: &Row) {
        self.rows.set(0, table, row.key(), Some(row.clone()));
    }
}

impl Store {
    /// The store that a snapshot was made of.
    #[must_use]
    pub fn restore(Snapshot { head, rows }: Snapshot) -> Self {
        let mut owned = BTreeSet::new();
        for table in rows.tables() {
            let entry = |row: Row| Some((row.owner()?, table.name.to_string(), row.key().to_vec()));
            owned.extend(table.rows.from(&[]).filter_map(entry));
        }
        Self { rows, sessions: head.sessions, owned }
    }

    /// A snapshot, if `last` is the entry that was applied last.
    #[must_use]
    pub fn snapshot(&self, last: Position, config: Config) -> Snapshot {
        let tables = self.rows.tables().map(|table| (table.name.to_string(), table.written));
        let head = Head { last, config, sessions: self.sessions.clone(), tables: tables.collect() };
        Snapshot { head, rows: self.rows.clone() }
    }

    /// The rows.
    #[must_use]
    pub const fn rows(&self) -> &Rows {
        &self.rows
    }

    /// The sessions.
    #[must_use]
    pub const fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Applies the operations of the entry at `index`. Malformed ones are skipped, by all copies alike.
    ///
    /// # Errors
    /// [`UnknownOp`]
    pub fn apply(&mut self, index: u64, batches: &[Bytes]) -> Result<(), UnknownOp> {
        for message in batches.iter().flat_map(|bytes| batch::read(bytes).unwrap_or_default()) {
            match Op::read(&message) {
                Some(op) => self.on_op(index, op),
                None if message.number > OP_MAX && message.is_required => return Err(UnknownOp),
                None => {}
            }
        }
        Ok(())
    }

    fn on_op(&mut self, index: u64, op: Op<'_>) {
        match op {
            Op::Begin(token, member) => {
                if self.sessions.open.values().all(|session| session.token != token) {
                    self.sessions.begun += 1;
                    let session = Session { token, member, floor: 0, outcomes: BTreeMap::new() };
                    self.sessions.open.insert(self.sessions.begun, session);
                }
            }
            Op::Write(request, change) => {
                self.once(request, |store| store.write(index, request, change));
            }
            Op::Cancel(request) => self.once(request, |_| Outcome::Cancelled),
            Op::Release(request, holder) => self.once(request, |store| {
                store.release(index, request.session, holder, holder);
                Outcome::Committed(index)
            }),
            Op::End(session) => {
                self.release(index, session, 0, u64::MAX);
                let ended = &mut self.sessions.ended;
                ended.extend(self.sessions.open.remove(&session));
                ended.drain(..ended.len().saturating_sub(ENDED_MAX));
            }
        }
    }

    /// Carries out a request, unless it has come before or its session has ended.
    fn once(&mut self, request: Request, act: impl FnOnce(&mut Self) -> Outcome) {
        let Some(session) = self.sessions.open.get_mut(&request.session) else { return };
        session.floor = session.floor.max(request.floor);
        while let Some(known) =
            session.outcomes.first_entry().filter(|it| *it.key() < session.floor)
        {
            known.remove();
        }
        if session.has_done(request.number) {
            return;
        }
        let outcome = act(self);
        if let Some(session) = self.sessions.open.get_mut(&request.session) {
            session.outcomes.insert(request.number, outcome);
        }
    }

    fn write(&mut self, index: u64, request: Request, change: &[u8]) -> Outcome {
        let Ok((change, _)) = postcard::take_from_bytes::<Change<'_>>(change) else {
            return Outcome::Cancelled;
        };
        if !change.reads.iter().all(|read| self.rows.holds(change.at, read)) {
            return Outcome::Conflict;
        }
        for write in change.writes {
            let owner = Owner { session: request.session, holder: request.number };
            let owner = write.is_owned.then_some(owner);
            let row =
                write.value.and_then(|it| Row::new(index, write.key, (write.form, it), owner));
            let entry = |owner| (owner, write.table.to_owned(), write.key.to_vec());
            let owner = row.as_ref().and(owner);
            if let Some(before) =
                self.rows.set(index, write.table, write.key, row).and_then(|it| it.owner())
            {
                self.owned.remove(&entry(before));
            }
            self.owned.extend(owner.map(entry));
        }
        Outcome::Committed(index)
    }

    /// Removes the rows of the holders from `first` to `last` of a session.
    fn release(&mut self, index: u64, session: u64, first: u64, last: u64) {
        let from = (Owner { session, holder: first }, String::new(), Vec::new());
        let last = Owner { session, holder: last };
        let rows = self.owned.range(from..).take_while(|(owner, ..)| *owner <= last);
        for row in rows.cloned().collect::<Vec<_>>() {
            self.rows.set(index, &row.1, &row.2, None);
            self.owned.remove(&row);
        }
    }
}
