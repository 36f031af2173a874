//! What an instance of a durable actor keeps in memory, and how it is passed to the writer.
//!
//! Invariant: each write is the whole state. The writer takes it under the instance's lock, under which a
//! handler's changes are added as a whole, together with the jobs and rows of all those handlers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_runtime::internal::durable::CxForDurable;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, Cx, Node, Reply};
use tokio::time::timeout;

use super::Durable;
use super::backlog::Backlogs;
use super::expiry::StoreClock;
use super::idempotency::Requests;
use super::inbox::Inbox;
use super::ledger::{Address, Answer};
use super::markers::Marker;
use super::marks::RecentReleases;
use super::receiver::Receiver;
use super::stored::millis;
use super::sweep::SWEEP_INTERVAL;
use super::wire::{LineId, Message, Ticket};
use crate::state::commit::{Change, StateWrite};
use crate::state::fields::UnknownFields;
use crate::state::instance::{Instance, State};
use crate::transaction::Encoded;

/// Most bytes of the jobs of one handler. When the commits that are not stored have as many in jobs and rows, the actor begins no
/// further message, so that one write always fits into a transaction.
pub(super) const CHANGES_BYTES_MAX: usize = 512 << 10;

/// The bookkeeping of one instance of a durable actor.
#[derive(Default)]
pub(crate) struct Book {
    /// The state as of the latest commit, or `None` while the actor has its initial state and that is not stored.
    pub(super) committed_state: Option<Encoded>,
    /// The state that `init` has returned.
    pub(super) initial_state: Encoded,
    /// The fields in `committed_state` that this build does not know.
    pub(super) unknown: Option<Box<UnknownFields>>,
    pub(super) releases: RecentReleases,
    /// The bytes of the jobs and rows that were added since all commits were last stored.
    pub(super) changes_bytes: usize,
    pub(super) staged: Staged,
    /// The reminders that are being delivered: oldest first, and at most one for each job.
    pub(super) tickets: Vec<Ticket>,
    pub(super) marker: Marker,
    /// The actor types to which this one sends.
    pub(super) receivers: &'static [Receiver],
    /// Set before the first message.
    pub(super) row_storage: Option<Arc<RowStorage>>,
    pub(super) inbox: Inbox,
    /// The wake-ups that wait for the driver of the inbox, oldest first.
    pub(super) wake_ups: Vec<Reply<Bytes>>,
    /// The idempotent calls that wait for a lookup, and the recently added request IDs.
    pub(super) requests: Requests,
    /// Set until the instance exits.
    pub(super) resume: Option<Resume>,
    /// How many `Resume` requests the actor has handled.
    pub(super) resume_count: u64,
}

/// What an instance needs for the rows of its messages and request IDs.
pub(super) struct RowStorage {
    /// The actor's own type.
    pub(super) receiver: Receiver,
    /// For how long a request ID is kept.
    pub(super) retention: Duration,
    /// The clock by which request IDs expire.
    pub(super) clock: Arc<StoreClock>,
    pub(super) backlogs: Arc<Backlogs>,
}

/// Puts `Request::Resume` into the instance's own mailbox. Returns `false` if that is closed.
pub(super) type Resume = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// What a commit records about the message that its handler has applied.
#[derive(Debug)]
pub enum Receipt {
    /// An ordinary cast or an event, which a rollback loses.
    Cast,
    /// An ordinary call. Nothing is recorded either.
    Call,
    /// A durable send, as its line and its number.
    Mark(LineId, u64),
    /// A durable send, as the key of its row.
    Row(Vec<u8>),
    /// An idempotent call.
    IdempotentCall(Answer),
}

impl Receipt {
    /// Whether the receipt needs a commit even if the handler has changed nothing.
    pub(super) const fn must_be_stored(&self) -> bool {
        !matches!(self, Self::Cast | Self::Call)
    }

    pub(super) const fn is_call(&self) -> bool {
        matches!(self, Self::Call | Self::IdempotentCall(_))
    }
}

/// What the running handler has asked for.
#[derive(Default)]
pub(super) struct Staged {
    pub(super) sends: Vec<(Address, Message)>,
    /// The changes of jobs and reminders.
    pub(super) job_changes: Vec<Change>,
    pub(super) changes_bytes: usize,
    /// Whether it has called `clear_state`.
    pub(super) clears_state: bool,
    /// Whether the handler has replied with an `Err`, so that only the receipt is committed.
    pub(super) is_declined: bool,
    /// Ends the reminder that is being handled, if the turn commits anything.
    pub(super) reminder_change: Option<Change>,
    /// Whether the turn has an effect outside the store. If so, `reminder_change` is stored even if nothing else is.
    pub(super) has_effects: bool,
}

impl Book {
    /// The state to which a rollback returns.
    pub(super) fn current(&self) -> &Encoded {
        self.committed_state.as_ref().unwrap_or(&self.initial_state)
    }

    pub(super) fn state_bytes(&self) -> usize {
        let (bytes, _form) = self.current();
        bytes.len()
    }

    /// An upper bound on the bytes of the next write.
    pub(crate) fn bytes(&self) -> usize {
        self.state_bytes() + self.changes_bytes
    }

    /// Encodes the value for a write, which stands for all commits so far.
    pub(crate) fn encode(&mut self) -> StateWrite {
        if let Some(state) = &self.committed_state {
            return StateWrite::Save(state.clone());
        }

        // The record keeps its owner until the instance exits. After a crash, the marker lets a host find and remove it.
        self.marker.is_needed = true;
        StateWrite::Remove
    }
}

impl State {
    pub(super) fn book(&mut self) -> &mut Book {
        self.durable.get_or_insert_default()
    }

    /// Whether the actor must wait for its writer before it begins a message.
    pub(crate) fn is_full(&self) -> bool {
        if self.output.is_full() {
            return true;
        }

        let Some(book) = &self.durable else { return false };
        let is_writing = !self.is_all_stored() && !self.output.has_failed();
        is_writing && book.changes_bytes >= CHANGES_BYTES_MAX
    }

    pub(super) const fn is_all_stored(&self) -> bool {
        self.output.is_stored(self.output.persisted())
    }
}

/// Returns the data that the actor shares with its writer.
///
/// The runtime does not know the type `Instance`. It stores the instance as the actor's *gate*, which holds replies back.
pub(super) fn instance_of<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    cx.gate().unwrap_or_else(|| unreachable!("`load` has set the gate"))
}

impl Instance {
    /// Decodes the latest state that the writer has accepted, or the initial state if there is none.
    pub(super) fn decode_accepted_state<A: Durable>(&self, node: &Node) -> Result<A, String> {
        let (bytes, encoding) = self.state.lock().book().current().clone();
        node.read_kept(&bytes, encoding)
    }

    pub(super) fn row_storage(&self) -> Arc<RowStorage> {
        let row_storage = self.state.lock().book().row_storage.clone();
        row_storage.unwrap_or_else(|| unreachable!("`load` has set it"))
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
            let handled = self.until(|state| match &state.durable {
                Some(book) => state.has_exited || book.resume_count != count,
                None => true,
            });
            let _ = timeout(SWEEP_INTERVAL, handled).await;
        }
    }

    /// Returns the waiting calls, before the instance exits.
    pub(crate) fn close_book(self: &Arc<Self>) {
        // The closure is dropped outside the lock.
        let _resume = self.state.lock().book().resume.take();
        self.return_calls();
        self.answer_wake_ups(usize::MAX);
    }

    /// Waits for the outcome of the commit with this number.
    pub(super) async fn is_stored(&self, number: u64) -> bool {
        self.until(|state| {
            let will_never_begin = state.has_exited && state.output.persisted() < number;
            state.output.is_stored(number) || state.output.has_failed() || will_never_begin
        })
        .await;

        self.state.lock().output.is_stored(number)
    }

    pub(super) fn wall_clock_ms(&self) -> u64 {
        millis(self.tables.node().platform().wall_clock())
    }
}
