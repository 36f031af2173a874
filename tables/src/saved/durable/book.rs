//! What an instance of a durable actor keeps in memory, and how it is passed to the writer.
//!
//! Invariant: each write is the whole state and the whole ledger. The writer takes both under the instance's lock, under which a
//! handler's changes are added as a whole, together with the jobs of all those handlers.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::courier::Receiver;
use super::ledger::{Address, Ledger};
use super::markers::Marker;
use super::record::join;
use super::wire::{Message, Ticket, encode};
use crate::saved::commit::{Change, StateWrite};
use crate::saved::fields::UnknownFields;
use crate::saved::instance::{Instance, State};
use crate::transaction::Encoded;

/// How long a change of the ledger that may be lost waits for a handler's commit to include it. A longer time saves writes, but
/// keeps more lines and marks in each of them.
const LAZY_WAIT: Duration = Duration::from_millis(200);

/// Most bytes of the jobs of one handler. When the commits that are not stored have as many, the actor begins no further message,
/// so that one write always fits into a transaction.
pub(super) const CHANGES_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(in crate::saved) struct Book {
    pub(super) ledger: Ledger,
    /// The state as of the latest commit, or `None` while the actor has its first state and that is not stored.
    pub(super) state: Option<Encoded>,
    pub(super) first: Encoded,
    /// The fields in `state` that this build does not know.
    pub(super) unknown: Option<Box<UnknownFields>>,
    /// Whether the ledger has changes that are in no commit.
    pub(super) is_dirty: bool,
    /// The bytes of the jobs that were added since all commits were last stored.
    pub(super) changes_bytes: usize,
    pub(super) staged: Staged,
    /// Oldest first, and at most one for each job.
    pub(super) tickets: Vec<Ticket>,
    pub(super) marker: Marker,
    pub(super) receivers: &'static [Receiver],
}

/// What the running handler has asked for.
#[derive(Default)]
pub(super) struct Staged {
    pub(super) sends: Vec<(Address, Message)>,
    pub(super) changes: Vec<Change>,
    pub(super) changes_bytes: usize,
    pub(super) clears: bool,
    /// Ends the reminder that is being handled, if the turn commits anything.
    pub(super) ending: Option<Change>,
    /// Whether the turn has an effect outside the store, for which `ending` must be committed too.
    pub(super) has_effects: bool,
}

impl Book {
    pub(super) fn current(&self) -> &Encoded {
        self.state.as_ref().unwrap_or(&self.first)
    }

    /// An upper bound on the bytes of the next write.
    pub(in crate::saved) fn bytes(&self) -> usize {
        self.current().0.len() + self.ledger.sizes.all
    }

    /// Encodes the value for a write, which stands for all commits so far.
    pub(in crate::saved) fn encode(&mut self) -> StateWrite {
        self.marker.is_needed |= !self.ledger.lines.is_empty();
        self.ledger.measure();
        let ledger = if self.ledger.is_empty() { Vec::new() } else { encode(&self.ledger) };
        join(self.state.as_ref(), &ledger).map_or(StateWrite::Remove, StateWrite::Save)
    }
}

impl State {
    pub(super) fn book(&mut self) -> &mut Book {
        self.durable.get_or_insert_default()
    }

    /// Whether the actor must wait for its writer before it begins a message.
    pub(in crate::saved) fn is_full(&self) -> bool {
        let has_jobs =
            self.durable.as_ref().is_some_and(|it| it.changes_bytes >= CHANGES_BYTES_MAX);
        self.output.is_full() || (has_jobs && !self.is_all_stored() && !self.output.has_failed())
    }

    pub(super) const fn is_all_stored(&self) -> bool {
        self.output.is_durable(self.output.persisted())
    }
}

impl Instance {
    /// Changes the ledger in memory. The next commit includes the change.
    pub(super) fn change_ledger<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut state = self.state.lock();
        let book = state.book();
        book.is_dirty = true;
        change(&mut book.ledger)
    }

    /// Commits the changes of the ledger, if there are any and the instance can still write.
    pub(in crate::saved) fn commit_ledger(self: &Arc<Self>) {
        // After a failure the instance exits, and its output gate fails all replies.
        let _ = self.add_to_commit(|state| {
            if !state.has_exited && std::mem::take(&mut state.book().is_dirty) {
                state.add_persisted(None, Vec::new());
            }
            Ok(())
        });
    }

    /// Waits until the ledger is stored, preferably by a handler's commit. Returns `false` if it never will be.
    pub(super) async fn store_lazily(self: &Arc<Self>) -> bool {
        let number = {
            let mut state = self.state.lock();
            state.output.persisted() + u64::from(state.book().is_dirty)
        };
        if let Ok(is_stored) = timeout(LAZY_WAIT, self.is_stored(number)).await {
            return is_stored;
        }
        if self.state.lock().output.persisted() < number {
            self.commit_ledger();
        }
        self.is_stored(number).await
    }

    /// Waits for the outcome of the commit with this number.
    pub(super) async fn is_stored(&self, number: u64) -> bool {
        let is_decided = |State { output, has_exited, .. }: &State| {
            output.is_durable(number)
                || output.has_failed()
                || (*has_exited && output.persisted() < number)
        };
        self.until(is_decided).await;
        self.state.lock().output.is_durable(number)
    }

    /// The time for the ledger.
    pub(super) fn wall_clock_ms(&self) -> u64 {
        u64::try_from(self.tables.node().platform().wall_clock().as_millis()).unwrap_or(u64::MAX)
    }
}
