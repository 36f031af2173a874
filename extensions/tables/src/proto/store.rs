//! The replicated state machine: applies the entries of the log to rows and client sessions, identically on all replicas.
//!
//! Each node sends numbered requests within a client *session*. The session records their outcomes, so that a request that is
//! sent twice is applied once. A row can be *owned* by the request that wrote it, which is called its *holder*. Locks are
//! such rows. An owned row is removed when its node releases it, or when the session ends.
//!
//! An entry may contain an operation that only a newer release understands. If the operation is marked as required, the
//! replica halts. Otherwise the operation is skipped.

use bytes::Bytes;
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::{Form, NAMED_FORM, decode_kept, encode_named};

use super::keys::Span;
use super::row::{Owner, Row};
use super::rows::Rows;
use super::spare::Spares;
use super::tree::Item as _;
use super::wire::{
    Change, Command, Config, Head, MemberId, OP_MAX, Op, Outcome, Position, Request, Session,
    Sessions, Transaction, Write,
};

/// The maximum number of ended sessions whose outcomes are kept. If a node returns after its session was dropped, it does not
/// learn what became of its last requests.
pub const ENDED_MAX: usize = 256;

/// The maximum number of conflicts in the journal. Further conflicts are dropped, so the leader reserves no rows for them.
const CONFLICTS_MAX: usize = 256;

/// Rows and sessions.
#[derive(Debug, Default)]
pub struct Store {
    rows: Rows,
    spares: Spares,
    sessions: Sessions,
    owned: OrdSet<OwnedRow>,
    journal: Journal,
}

/// A row that is removed when its owner releases it. Rows sort by their owner first, so that a release finds them together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct OwnedRow {
    owner: Owner,
    table: String,
    key: Vec<u8>,
}

impl OwnedRow {
    fn new(owner: Owner, table: &str, key: &[u8]) -> Self {
        Self { owner, table: table.to_owned(), key: key.to_vec() }
    }
}

/// Notes on the effects of the recently applied entries. Only the local node uses them, so they are not part of a snapshot.
#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) conflicts: Vec<Conflict>,
    /// The members whose sessions have changed, each once.
    pub(super) members: Vec<MemberId>,
    /// The bytes that were freed by removing rows, or by replacing them with smaller rows.
    pub(super) freed_bytes: u64,
}

/// An outdated read of a transaction that was refused for at least the second time. The leader reserves the rows of that read
/// for the transaction's next attempt, so that other nodes cannot starve it.
#[derive(Debug)]
pub(super) struct Conflict {
    pub(super) request: Request,
    pub(super) table: String,
    pub(super) span: Span,
}

impl Journal {
    fn note_member(&mut self, member: MemberId) {
        if !self.members.contains(&member) {
            self.members.push(member);
        }
    }
}

/// A store as it was after one entry. Cheap to make: the rows are shared.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// Everything except the rows, such as the log position and the sessions.
    pub head: Head,
    /// The rows.
    pub rows: Rows,
}

/// An entry contains a required operation from a newer release. The store may have applied a part of the entry, so the store
/// must not be used any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownOp;

impl Snapshot {
    /// Creates a snapshot without rows. The caller then adds the rows with `add`.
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
    /// Rebuilds a store from a snapshot.
    #[must_use]
    pub fn restore(Snapshot { head, rows }: Snapshot) -> Self {
        let mut owned = OrdSet::new();
        for table in rows.tables() {
            for row in table.rows.from(&[]) {
                if let Some(owner) = row.owner() {
                    owned.insert(OwnedRow::new(owner, &table.name, row.key()));
                }
            }
        }
        Self { rows, sessions: head.sessions, owned, ..Self::default() }
    }

    /// Replaces this store's contents with a snapshot from the leader.
    pub(super) fn replace(&mut self, snapshot: Snapshot) {
        self.spares.retire_all();
        *self = Self { spares: std::mem::take(&mut self.spares), ..Self::restore(snapshot) };
    }

    pub(super) const fn spares(&mut self) -> &mut Spares {
        &mut self.spares
    }

    /// Takes a snapshot. `last` must be the position of the entry that was applied last.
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

    pub(super) const fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    /// Whether the outcomes of some ended session may have been dropped.
    pub(super) const fn may_have_forgotten(&self) -> bool {
        self.sessions.ended.len() >= ENDED_MAX
    }

    /// Applies the operations of the entry at `index`. All replicas skip the same malformed operations.
    ///
    /// # Errors
    /// [`UnknownOp`]
    pub fn apply(&mut self, index: u64, batches: &[Bytes]) -> Result<(), UnknownOp> {
        for message in batches.iter().flat_map(|bytes| batch::read(bytes).unwrap_or_default()) {
            match Op::read(&message) {
                Some(op) => self.on_op(index, message.number, op),
                None if message.number > OP_MAX && message.is_required => return Err(UnknownOp),
                None => {}
            }
        }
        Ok(())
    }

    /// Applies a change that belongs to no session, and so can own no rows.
    pub(super) fn apply_change(&mut self, index: u64, change: Change<'_>) -> Outcome {
        let no_request = Request { session: 0, number: 0, floor: 0 };
        self.commit(index, no_request, Transaction { change, command: None, is_retry: false })
    }

    fn on_op(&mut self, index: u64, number: u32, op: Op<'_>) {
        match op {
            Op::Begin(token, member) => self.begin_session(token, member),
            Op::Write(request, change) => {
                self.once(request, |store| match Transaction::read(number, change) {
                    Some(transaction) => store.commit(index, request, transaction),
                    None => Outcome::Cancelled,
                });
            }
            Op::Cancel(request) => self.once(request, |_| Outcome::Cancelled),
            Op::Release(request, holder) => self.once(request, |store| {
                store.release(index, request.session, holder, holder);
                Outcome::Committed(index)
            }),
            Op::End(session) => self.end_session(index, session),
        }
    }

    fn begin_session(&mut self, token: u64, member: MemberId) {
        self.journal.note_member(member);
        // A node repeats its `Begin` until it sees the session.
        if self.sessions.open.values().any(|session| session.token == token) {
            return;
        }

        self.sessions.begun += 1;
        let session = Session { token, member, floor: 0, outcomes: OrdMap::new() };
        self.sessions.open.insert(self.sessions.begun, session);
    }

    fn end_session(&mut self, index: u64, id: u64) {
        self.release(index, id, 0, u64::MAX);
        let Some(session) = self.sessions.open.remove(&id) else { return };
        self.journal.note_member(session.member);

        let ended = &mut self.sessions.ended;
        ended.push(session);
        ended.drain(..ended.len().saturating_sub(ENDED_MAX));
    }

    /// Runs `act` and records the request's outcome, unless the request is a duplicate or its session has ended.
    fn once(&mut self, request: Request, act: impl FnOnce(&mut Self) -> Outcome) {
        let Some(session) = self.sessions.open.get_mut(&request.session) else { return };
        self.journal.note_member(session.member);

        // The floor is the number of the oldest request that the node still waits for, so earlier outcomes can be forgotten.
        session.floor = session.floor.max(request.floor);
        while let Some(known) = session.outcomes.first_entry()
            && *known.key() < session.floor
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

    fn commit(&mut self, index: u64, request: Request, transaction: Transaction<'_>) -> Outcome {
        let Transaction { change, command, is_retry } = transaction;
        let mut stale =
            change.reads.iter().filter(|read| !self.rows.holds(change.at, read)).peekable();
        if stale.peek().is_some() {
            // A transaction that fails to take a lock retries only after the lock's release, so it needs no reservation.
            let takes_lock = change.writes.iter().any(|write| write.is_owned);
            if is_retry && !takes_lock {
                let conflicts = &mut self.journal.conflicts;
                for read in stale.take(CONFLICTS_MAX.saturating_sub(conflicts.len())) {
                    let table = read.table().to_owned();
                    conflicts.push(Conflict { request, table, span: read.span() });
                }
            }
            return Outcome::Conflict;
        }

        let outcome = match command {
            None => Outcome::Committed(index),
            Some(command) => self.run(index, request, command),
        };
        if outcome != Outcome::Conflict {
            self.write(index, request, &change.writes);
        }
        outcome
    }

    fn run(&mut self, index: u64, request: Request, command: Command<'_>) -> Outcome {
        match command {
            Command::Add { table, key, amount, form } => {
                let Some((sum, value)) = added(self.rows.get(table, key), amount, form) else {
                    return Outcome::Conflict;
                };
                let write = Write { table, key, value: Some(&value), form, is_owned: false };
                self.write(index, request, &[write]);
                return Outcome::Committed(sum.cast_unsigned());
            }
            Command::Clear(tables) => {
                for table in tables {
                    self.spares.retire(table);
                    self.journal.freed_bytes += self.rows.clear(index, table) as u64;
                }
            }
            Command::Drop(tables) => {
                for table in tables {
                    self.spares.retire(table);
                    self.journal.freed_bytes += self.rows.drop_table(index, table) as u64;
                }
            }
        }
        Outcome::Committed(index)
    }

    fn write(&mut self, index: u64, request: Request, writes: &[Write<'_>]) {
        let writer = Owner { session: request.session, holder: request.number };
        for writes in writes.chunk_by(|one, next| one.table == next.table) {
            let Some(first) = writes.first() else { continue };
            let Some(mut table) = self.rows.table_mut(index, first.table, &mut self.spares) else {
                continue;
            };

            for write in writes {
                let owner = if write.is_owned { Some(writer) } else { None };
                let row = write
                    .value
                    .and_then(|value| Row::new(index, write.key, (write.form, value), owner));
                let is_owned = write.is_owned && row.is_some();
                let bytes = row.as_ref().map_or(0, |row| row.bytes().len());

                if let Some(before) = table.set(write.key, row) {
                    self.journal.freed_bytes += before.bytes().len().saturating_sub(bytes) as u64;
                    if let Some(owner) = before.owner() {
                        self.owned.remove(&OwnedRow::new(owner, write.table, write.key));
                    }
                }
                if is_owned {
                    self.owned.insert(OwnedRow::new(writer, write.table, write.key));
                }
            }
        }
    }

    /// Removes the rows that are owned by a session's requests with the numbers `first..=last`.
    fn release(&mut self, index: u64, session: u64, first: u64, last: u64) {
        let from = OwnedRow::new(Owner { session, holder: first }, "", &[]);
        let last = Owner { session, holder: last };
        let rows = self.owned.range(from..).take_while(|row| row.owner <= last);

        for row in rows.cloned().collect::<Vec<_>>() {
            if let Some(mut table) = self.rows.table_mut(index, &row.table, &mut self.spares) {
                table.set(&row.key, None);
            }
            self.owned.remove(&row);
        }
    }
}

/// Adds `amount` to the `i64` in a row, and returns the sum both as a number and encoded. Returns `None` if the row does not
/// hold an `i64` in the encoding `form`, or if the sum overflows.
fn added(row: Option<&Row>, amount: i64, form: Form) -> Option<(i64, Vec<u8>)> {
    let before: i64 = match row {
        None => 0,
        Some(row) if row.form() != form => return None,
        Some(row) if form == NAMED_FORM => decode_kept(row.value(), form).ok()?,
        Some(row) => postcard::from_bytes(row.value()).ok()?,
    };

    let sum = before.checked_add(amount)?;
    let value = if form == NAMED_FORM { encode_named(&sum).ok()? } else { batch::encode(&sum) };
    Some((sum, value))
}
