//! The retry loop of optimistic transactions: calls the closure until it commits or, if it writes nothing, until its reads prove current.
//!
//! An *attempt* tries the transaction on one snapshot of the tables. On a node with a replica, it calls the closure once.
//!
//! A node without a replica (a *guest*) reads an *excerpt*: those rows of a snapshot that it has fetched from the leader. If the
//! closure reads a row outside the excerpt, the guest fetches that row and calls the closure again, within the same attempt.
//!
//! Writes usually commit in two steps: `call_and_submit` encodes them, and `finish_commit` sends them to the leader. A
//! *standalone* node shares its tables with no other node and keeps them only in memory, so it can usually commit within
//! `call_and_submit`. `finish_commit` then only handles the result.

mod fetching;

use bytes::Bytes;
use postcard::ser_flavors::Size;

use self::fetching::FetchOutcome;
use super::contention::Contention;
use super::row_queue::{Contested, Priority};
use super::{TRANSACTION_BYTES_MAX, Tx};
use crate::error::{TableError, counted};
use crate::lock::{Holder, Token};
use crate::proto::wire::{Group, RETRY};
use crate::proto::{Content, View};
use crate::replica::write_window::WriteKind;
use crate::service::{Tables, Written};
use crate::table::fetch::{Source, Wanted};
use crate::transaction::read_set::ReadSet;

/// The maximum number of attempts. Usually the 5 s retry deadline (`WAIT_MAX`) passes first, but a paused clock
/// does not advance while the closure runs.
const ATTEMPTS_MAX: u32 = 4096;

impl Tables {
    /// Calls `body` until an attempt succeeds, or fails with an error that is not retried.
    pub(crate) async fn run<T>(
        &self,
        strategy: Strategy,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<Finished<T>, TableError> {
        let mut state = RetryState::begin(self, strategy).await?;
        let mut source = self.source(&state.rows_to_fetch).await?;
        loop {
            let mut value = None;
            let outcome = state.call_and_submit(source, &mut |tx| {
                value = Some(body(tx)?);
                Ok(())
            })?;

            let step = state.advance(outcome).await?;
            source = match step {
                Step::Done { version, held } => {
                    let Some(value) = value else {
                        unreachable!("`Done` follows only a call that has returned `Ok`")
                    };
                    return Ok(Finished { value, version, held });
                }
                Step::CallAgain(extended) => extended,
                Step::Restart { refused } => Box::pin(state.start_again(refused)).await?,
            };
        }
    }

    /// Runs a serializable transaction. Either all its writes are applied atomically, at a moment when everything that it
    /// read is still current, or none is.
    ///
    /// If another write conflicts with it, the closure runs again. It must therefore have no side effects other than its
    /// writes, and must not block. Transactions that conflict on a row are queued, to prevent starvation. A transaction that
    /// writes nothing, or aborts, has also seen every write that was acknowledged before the call.
    ///
    /// After 10,000 reads, a transaction conflicts with any write to a table that it reads further, so scan large
    /// tables in a snapshot instead. A transaction that only reads needs a quorum too.
    ///
    /// # Errors
    /// Nothing is written after an error of the closure, such as `Aborted`, `TooLarge` or `BadValue`, or after `NoQuorum`,
    /// `Contended`, `Overloaded`, `Storage`, `Halted` or `Closed`. After `Unknown` or `Forgotten`, the transaction may have
    /// been committed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the transaction may still be committed, at most once and as a whole.
    pub async fn transaction<T>(
        &self,
        body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        Ok(self.run(Strategy::default(), body).await?.value)
    }

    /// Like [`Tables::transaction`], for a closure that fails with the program's own error type.
    ///
    /// ```
    /// use starlings_tables::{Table, TableError, Tables};
    ///
    /// #[derive(Debug, thiserror::Error)]
    /// enum PayError {
    ///     #[error("the balance is only {0}")]
    ///     TooPoor(u64),
    ///     #[error(transparent)]
    ///     Tables(#[from] TableError),
    /// }
    ///
    /// async fn pay(tables: &Tables, balances: &Table<String, u64>, price: u64) -> Result<(), PayError> {
    ///     let payment = tables.try_transaction(|tx| {
    ///         let balance = tx.get(balances, "alice")?.unwrap_or(0);
    ///         let rest = balance.checked_sub(price).ok_or(PayError::TooPoor(balance))?;
    ///         Ok(tx.put(balances, "alice", &rest)?)
    ///     });
    ///     payment.await
    /// }
    /// ```
    ///
    /// # Errors
    /// The closure's error, after which nothing is written, or an error of [`Tables::transaction`].
    pub async fn try_transaction<T, E: From<TableError>>(
        &self,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let outcome = self.transaction(|tx| {
            let result = body(tx);
            if result.is_err() {
                tx.discard_writes();
            }
            Ok(result)
        });
        outcome.await?
    }

    /// Whether an attempt would read the same from rows that include all acknowledged writes.
    async fn is_current(
        &self,
        basis: &SnapshotReads,
        rows_to_fetch: &Wanted,
    ) -> Result<bool, TableError> {
        self.catch_up().await?;
        let Source { view, coverage } = self.source(&Wanted::default()).await?;
        if view.group != basis.group {
            return Ok(false);
        }
        if view.index <= basis.index {
            return Ok(true);
        }

        // Rows fetched at a later log index cannot be compared with these reads, so on a guest any later index
        // counts as stale.
        let has_replica = coverage.is_none();
        let is_comparable = has_replica && rows_to_fetch.is_empty();
        Ok(is_comparable && basis.first_stale(&view).is_none())
    }
}

/// How a transaction competes with others.
#[derive(Debug, Default)]
pub(crate) struct Strategy {
    /// A row whose wait queue the transaction joins before its first attempt.
    pub(crate) queue_at: Option<Contested>,
    /// The maximum number of attempts, if it is lower than [`ATTEMPTS_MAX`].
    pub(crate) attempts_max: Option<u32>,
}

/// A transaction that has succeeded.
pub(crate) struct Finished<T> {
    pub(crate) value: T,
    /// The version of the commit, or 0 if the transaction wrote nothing.
    pub(crate) version: u64,
    /// The fencing token and holder, if the transaction took ownership of rows, as a lock does.
    pub(crate) held: Option<(Token, Holder)>,
}

/// What follows from one call of the closure.
enum CallOutcome {
    /// The closure has read rows outside `excerpt`, which this guest must fetch first.
    Missed { excerpt: Source, missed: Wanted },
    /// Other transactions on this node are queued for a row that this attempt uses.
    Busy(Contested),
    /// The attempt could commit, but would force a transaction with priority to retry, so it waits.
    MustYield(Priority),
    /// The closure has succeeded and has writes, which a standalone node may have committed already.
    Writes(Submission, SnapshotReads),
    /// The closure has failed or written nothing. The result stands if what it has read is not stale.
    Reads(Result<(), TableError>, SnapshotReads),
}

/// What the loop does after a call of the closure.
enum Step {
    /// The transaction has succeeded. The fields are those of [`Finished`].
    Done { version: u64, held: Option<(Token, Holder)> },
    /// The attempt continues: the closure is called again on these rows, which include the ones that it has missed.
    CallAgain(Source),
    /// A new attempt begins. `refused` has the reads of this attempt if its commit has conflicted.
    Restart { refused: Option<SnapshotReads> },
}

/// How far the writes of an attempt have got.
enum Submission {
    /// The writes have yet to be sent to the leader.
    Unsent { bytes: Bytes, content: Content, kind: WriteKind },
    /// A standalone node has applied or refused them already.
    Done(Written),
}

/// What an attempt has read, and from which snapshot.
struct SnapshotReads {
    reads: ReadSet,
    /// The Raft group from which the snapshot came. Log indexes of different groups cannot be compared.
    group: Group,
    /// The index of the last log entry that the snapshot includes.
    index: u64,
}

/// What a transaction keeps between attempts. It is not generic over the closure, so that this code is compiled once.
struct RetryState<'a> {
    /// The transaction's conflicts so far, and its place in the wait queue of a contested row.
    contention: Contention<'a>,
    /// The rows that attempts have missed so far, on a node without a replica.
    rows_to_fetch: Wanted,
    /// Whether `rows_to_fetch` had rows before the current attempt and its fetches.
    has_earlier_reads: bool,
    /// Whether reads now include all that was acknowledged before the transaction began.
    is_fresh: bool,
    attempts_left: u32,
    /// How many fetches the current attempt has made.
    fetches: usize,
}

impl<'a> RetryState<'a> {
    /// Waits in the queue that `strategy` names, if any, and returns the state for the first attempt.
    async fn begin(tables: &'a Tables, strategy: Strategy) -> Result<Self, TableError> {
        let mut contention = Contention::new(tables);
        if let Some(contested_row) = strategy.queue_at {
            contention.wait_in_queue(contested_row).await?;
        }

        let rows_to_fetch = Wanted::default();
        let attempts_left = strategy.attempts_max.unwrap_or(ATTEMPTS_MAX);
        Ok(Self {
            contention,
            rows_to_fetch,
            has_earlier_reads: false,
            is_fresh: false,
            attempts_left,
            fetches: 0,
        })
    }

    /// Calls the closure once, and submits its writes unless the attempt must fetch or wait first. On a standalone node, this
    /// may commit them.
    ///
    /// Consumes `source`, because a snapshot must not be kept while the transaction waits for others.
    fn call_and_submit(
        &mut self,
        source: Source,
        body: &mut dyn FnMut(&mut Tx<'_>) -> Result<(), TableError>,
    ) -> Result<CallOutcome, TableError> {
        let missed = {
            let mut tx = Tx::new(self.contention.tables, &source);
            let outcome = body(&mut tx);
            if tx.missed.is_empty() {
                return tx.conclude(outcome, &mut self.contention);
            }
            tx.missed
        };
        Ok(CallOutcome::Missed { excerpt: source, missed })
    }

    /// Fetches, waits, commits or validates, as `outcome` requires, and returns what the loop does next.
    async fn advance(&mut self, outcome: CallOutcome) -> Result<Step, TableError> {
        match outcome {
            CallOutcome::Missed { excerpt, missed } => {
                // Boxed, to keep the future of every transaction small.
                let fetched = Box::pin(self.fetch(excerpt, missed)).await?;
                match fetched {
                    FetchOutcome::Extended(source) => Ok(Step::CallAgain(source)),
                    FetchOutcome::SnapshotExpired | FetchOutcome::TooLargeWithEarlierReads => {
                        // Both count as conflicts, so that the retry deadline applies.
                        self.contention.on_conflict()?;
                        Ok(Step::Restart { refused: None })
                    }
                }
            }
            CallOutcome::Busy(contested_row) => {
                self.contention.wait_in_queue(contested_row).await?;
                Ok(Step::Restart { refused: None })
            }
            CallOutcome::MustYield(priority) => {
                self.contention.has_yielded = true;
                Box::pin(priority.wait_until_over()).await;
                Ok(Step::Restart { refused: None })
            }
            CallOutcome::Writes(submission, basis) => self.finish_commit(submission, basis).await,
            CallOutcome::Reads(result, basis) => {
                if self.validate_reads(&basis).await? {
                    result?;
                    Ok(Step::Done { version: 0, held: None })
                } else {
                    Ok(Step::Restart { refused: None })
                }
            }
        }
    }

    /// Sends the writes to the leader if they are unsent. Returns `Done`, or `Restart` after a conflict.
    async fn finish_commit(
        &mut self,
        submission: Submission,
        basis: SnapshotReads,
    ) -> Result<Step, TableError> {
        let group = basis.group;
        let written = match submission {
            Submission::Done(written) => written,
            Submission::Unsent { bytes, content, kind } => {
                self.contention.tables.write(group, bytes, content, kind).await?
            }
        };
        let Written::Committed(version, holder) = written else {
            self.contention.on_conflict()?;
            return Ok(Step::Restart { refused: Some(basis) });
        };

        self.contention.leave_queue();
        let token = Token { epoch: group.began, version };
        Ok(Step::Done { version, held: holder.map(|holder| (token, holder)) })
    }

    /// Returns whether the reads of an attempt without writes are current, and leaves the wait queue if so.
    async fn validate_reads(&mut self, basis: &SnapshotReads) -> Result<bool, TableError> {
        let tables = self.contention.tables;
        if self.is_fresh
            || basis.reads.is_empty()
            || tables.is_current(basis, &self.rows_to_fetch).await?
        {
            self.contention.leave_queue();
            return Ok(true);
        }

        // `is_current` has caught up, so the next attempt needs no such check.
        self.is_fresh = true;
        Ok(false)
    }

    /// Prepares the next attempt, and returns the rows that it reads.
    ///
    /// `refused` has the reads of a commit that has conflicted. The transaction may first queue for the row that was stale.
    async fn start_again(&mut self, refused: Option<SnapshotReads>) -> Result<Source, TableError> {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        if self.attempts_left == 0 {
            return Err(TableError::Contended);
        }

        let tables = self.contention.tables;
        let mut source = tables.source(&self.rows_to_fetch).await?;
        if let Some(contested_row) = refused.and_then(|basis| basis.first_stale(&source.view))
            && let Some(contested_row) =
                self.contention.note_stale_read_and_pick_queue(contested_row)
        {
            drop(source);
            self.contention.wait_in_queue(contested_row).await?;
            source = tables.source(&self.rows_to_fetch).await?;
        }

        self.has_earlier_reads = !self.rows_to_fetch.is_empty();
        self.fetches = 0;
        Ok(source)
    }
}

impl Tx<'_> {
    /// Classifies an attempt by the closure's result, and submits its writes unless another transaction goes first.
    ///
    /// An error other than `TooLarge` may be due to stale rows, so it is validated like the result of a read.
    fn conclude(
        self,
        outcome: Result<(), TableError>,
        contention: &mut Contention<'_>,
    ) -> Result<CallOutcome, TableError> {
        let View { group, index, .. } = *self.view;
        match outcome {
            Ok(()) if self.has_writes() => {
                if let Some(contested_row) = contention.queue_to_join(&self) {
                    return Ok(CallOutcome::Busy(contested_row));
                }
                if let Some(priority) = contention.priority_to_respect(&self) {
                    return Ok(CallOutcome::MustYield(priority));
                }
                let submission = self.submit(contention.has_conflicted())?;
                Ok(CallOutcome::Writes(
                    submission,
                    SnapshotReads { reads: self.reads, group, index },
                ))
            }
            Err(error @ TableError::TooLarge { .. }) => Err(error),
            outcome => {
                Ok(CallOutcome::Reads(outcome, SnapshotReads { reads: self.reads, group, index }))
            }
        }
    }

    /// Applies the writes at once if a standalone node can. Otherwise encodes them as a request to the leader.
    fn submit(&self, is_retry: bool) -> Result<Submission, TableError> {
        let content = self.content();
        if self.tables.is_standalone() && content == Content::Change {
            let change = self.as_change();
            let size =
                postcard::serialize_with_flavor(&change, Size::default()).unwrap_or(usize::MAX);
            if size < TRANSACTION_BYTES_MAX
                && let Some(written) = self.tables.write_standalone(self.view.group, change)
            {
                return Ok(Submission::Done(written));
            }
        }

        // Encoding cannot fail: a `Vec` grows as needed, and all sequences in a `Change` have a known length.
        let mut bytes =
            postcard::to_extend(&self.as_change(), Vec::with_capacity(512)).unwrap_or_default();
        bytes.extend(self.command.iter().flatten());
        if is_retry {
            bytes.push(RETRY);
        }
        TableError::check_size(counted::TRANSACTION_BYTES, bytes.len(), TRANSACTION_BYTES_MAX)?;
        Ok(Submission::Unsent { bytes: bytes.into(), content, kind: self.kind })
    }
}

impl SnapshotReads {
    /// The first read that is stale in `later`.
    fn first_stale(&self, later: &View) -> Option<Contested> {
        self.reads
            .iter()
            .find(|read| !later.rows.holds(self.index, read))
            .map(|read| Contested::of(&read))
    }
}
