//! What an instance of a durable actor keeps in memory, and how it is passed to the writer.
//!
//! Invariant: each write is the whole state and the whole ledger. The writer takes both under the instance's lock, under which a
//! handler's changes are added as a whole, together with the jobs and rows of all those handlers.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::BoxFuture;
use tokio::time::timeout;

use super::backlog::Backlogs;
use super::embedded::Marker;
use super::expiry::StoreClock;
use super::idempotency::Requests;
use super::inbox::Inbox;
use super::ledger::{Address, Answer, Ledger};
use super::marks::RecentReleases;
use super::record::join;
use super::stored::millis;
use super::sweep::SWEEP_INTERVAL;
use super::waking::Receiver;
use super::wire::{LineId, Message, Ticket};
use crate::state::commit::{Change, StateWrite};
use crate::state::fields::UnknownFields;
use crate::state::instance::{Instance, State};
use crate::transaction::Encoded;

/// Most bytes of the jobs of one handler. When the commits that are not stored have as many in jobs and rows, the actor begins no
/// further message, so that one write always fits into a transaction.
pub(super) const CHANGES_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(crate) struct Book {
    pub(super) ledger: Ledger,
    /// The state as of the latest commit, or `None` while the actor has its first state and that is not stored.
    pub(super) state: Option<Encoded>,
    pub(super) first: Encoded,
    /// The fields in `state` that this build does not know.
    pub(super) unknown: Option<Box<UnknownFields>>,
    pub(super) releases: RecentReleases,
    /// Whether the ledger has changes that are in no commit.
    pub(super) is_dirty: bool,
    /// The bytes of the jobs and rows that were added since all commits were last stored.
    pub(super) changes_bytes: usize,
    pub(super) staged: Staged,
    /// Oldest first, and at most one for each job.
    pub(super) tickets: Vec<Ticket>,
    pub(super) marker: Marker,
    pub(super) receivers: &'static [Receiver],
    /// Set if the instance uses rows. Its ledger is then empty.
    pub(super) in_rows: Option<Arc<InRows>>,
    pub(super) inbox: Inbox,
    pub(super) requests: Requests,
    /// Set until the instance exits.
    pub(super) resume: Option<Resume>,
    /// How many of its messages the actor has handled.
    pub(super) resume_count: u64,
}

pub(super) struct InRows {
    /// The actor's own type.
    pub(super) receiver: Receiver,
    pub(super) retention: Duration,
    pub(super) clock: Arc<StoreClock>,
    pub(super) backlogs: Arc<Backlogs>,
}

/// Puts `Request::Resume` into the instance's own mailbox. Returns `false` if that is closed.
pub(super) type Resume = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// What a commit records about the message that its handler has applied.
#[derive(Debug)]
pub enum Receipt {
    /// An ordinary cast or an event, which a rollback loses.
    None,
    /// An ordinary call. Nothing is recorded either.
    Reply,
    /// A durable send, as its line and its number.
    Mark(LineId, u64),
    /// A durable send, as the key of its row.
    Row(Vec<u8>),
    /// An idempotent call.
    Answer(Answer),
}

/// What the running handler has asked for.
#[derive(Default)]
pub(super) struct Staged {
    pub(super) sends: Vec<(Address, Message)>,
    pub(super) changes: Vec<Change>,
    pub(super) changes_bytes: usize,
    pub(super) clears: bool,
    /// Whether a strict actor has replied with an `Err`, so that only the receipt is committed.
    pub(super) is_declined: bool,
    /// Ends the reminder that is being handled, or stores its memo, if the turn commits anything.
    pub(super) ending: Option<Change>,
    /// Whether the turn has an effect outside the store, for which `ending` must be committed too.
    pub(super) has_effects: bool,
}

impl Book {
    pub(super) fn current(&self) -> &Encoded {
        self.state.as_ref().unwrap_or(&self.first)
    }

    /// An upper bound on the bytes of the next write.
    pub(crate) fn bytes(&self) -> usize {
        self.current().0.len() + self.ledger.sizes.all + self.changes_bytes
    }

    /// Encodes the value for a write, which stands for all commits so far.
    pub(crate) fn encode(&mut self) -> StateWrite {
        let ledger = self.encode_ledger();
        let value = join(self.state.as_ref(), &ledger);
        self.marker.is_needed |= value.is_none();
        value.map_or(StateWrite::Remove, StateWrite::Save)
    }
}

impl State {
    pub(super) fn book(&mut self) -> &mut Book {
        self.durable.get_or_insert_default()
    }

    /// Whether the actor must wait for its writer before it begins a message.
    pub(crate) fn is_full(&self) -> bool {
        let has_jobs =
            self.durable.as_ref().is_some_and(|it| it.changes_bytes >= CHANGES_BYTES_MAX);
        self.output.is_full() || (has_jobs && !self.is_all_stored() && !self.output.has_failed())
    }

    pub(super) const fn is_all_stored(&self) -> bool {
        self.output.is_durable(self.output.persisted())
    }
}

impl Instance {
    pub(super) fn in_rows(&self) -> Option<Arc<InRows>> {
        self.state.lock().book().in_rows.clone()
    }

    /// Lets the actor handle what a task has read for it. Returns `false` if the actor takes no more messages.
    pub(super) async fn resume_until(&self, is_done: fn(&Book) -> bool) -> bool {
        loop {
            let (resume, count) = {
                let mut state = self.state.lock();
                let book = state.book();
                if is_done(book) {
                    return true;
                }
                (book.resume.clone(), book.resume_count)
            };
            let Some(resume) = resume else { return false };
            if !resume().await {
                return false;
            }

            // The overflow policy of the mailbox may drop the message.
            let has_run = |state: &State| {
                state.durable.as_ref().is_none_or(|book| book.resume_count != count)
            };
            let _ = timeout(SWEEP_INTERVAL, self.until(|state| state.has_exited || has_run(state)))
                .await;
        }
    }

    /// The instance is about to exit.
    pub(crate) fn close_book(self: &Arc<Self>) {
        self.commit_ledger();
        let _resume = self.state.lock().book().resume.take();
        self.return_calls();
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

    pub(super) fn wall_clock_ms(&self) -> u64 {
        millis(self.tables.node().platform().wall_clock())
    }
}
