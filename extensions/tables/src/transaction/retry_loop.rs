//! The retry loop of optimistic transactions.
//!
//! Each attempt calls the program's closure on a snapshot of the tables, and then commits its writes. The commit conflicts if a
//! row that the closure has read has changed in the meantime, and the loop then makes another attempt on a newer snapshot.
//!
//! Transactions that keep conflicting on a row wait in a queue for that row, so that none of them starves.
//!
//! A snapshot is a [`Source`], whose `view` has all rows of this node's replica. A *guest* is a node without a replica. Its
//! snapshot has only the rows fetched so far, so if the closure misses a row, the guest fetches it and calls the closure again.
//!
//! The loop alternates between two methods. `call_closure` never waits: it calls the closure, and returns the [`Action`] that
//! must follow, such as a commit. `perform` awaits that action, and says whether the closure's result is final.

mod commit;
mod fetching;
mod validation;

use self::commit::{Commit, CommitOutcome, Committed};
use self::fetching::GuestReads;
use self::validation::SnapshotReads;
use super::Tx;
use super::contention::Contention;
use super::row_queue::{Contested, FirstInQueue};
use super::untracked::RunningClosure;
use crate::error::TableError;
use crate::lock::{Holder, Token};
use crate::service::Tables;
use crate::table::fetch::{Source, Wanted};

/// The maximum number of attempts. Usually the 5 s retry deadline (`WAIT_MAX`) passes first, but a paused clock
/// does not advance while the closure runs.
const ATTEMPTS_MAX: u32 = 4096;

impl Tables {
    /// Runs a serializable transaction. Either all its writes are applied atomically, at a moment when everything that it
    /// read is still current, or none is.
    ///
    /// If another write conflicts with it, the closure runs again. It must therefore have no side effects other than its
    /// writes, and must not block. Transactions that conflict on a row are queued, to prevent starvation. A transaction that
    /// writes nothing, or aborts, has also seen every write that was acknowledged before the call.
    ///
    /// The closure must read through `tx`. A read such as [`Table::get`](crate::Table::get) fails there with `UntrackedRead`, and so does the
    /// transaction. A snapshot that was taken earlier can be read, but is not checked for conflicts.
    ///
    /// Only the first 10,000 reads are tracked one by one. A later read conflicts with every write to its table, so scan large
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

    /// Calls the closure until an attempt succeeds, or fails with an error that is not retried.
    pub(crate) async fn run<T>(
        &self,
        strategy: Strategy,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<Finished<T>, TableError> {
        let mut state = RetryState::begin(self, strategy).await?;
        let mut snapshot = state.take_snapshot().await?;
        loop {
            let ClosureCall { result, action } = state.call_closure(snapshot, &mut body)?;
            let next = state.perform(action).await?;
            snapshot = match next {
                Next::Done(Committed { version, held }) => {
                    return result.map(|value| Finished { value, version, held });
                }
                Next::ContinueOn(snapshot) => snapshot,
                // Rare paths are boxed, to keep the future of every transaction small.
                Next::Retry => Box::pin(state.next_attempt()).await?,
                Next::RetryAfterConflict(reads) => {
                    Box::pin(state.next_attempt_after_conflict(reads)).await?
                }
            };
        }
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

/// What a transaction keeps between attempts.
struct RetryState<'a> {
    tables: &'a Tables,
    attempts_left: u32,
    /// The transaction's retry deadline, and its place in the queue of a row.
    contention: Contention<'a>,
    /// The rows fetched from the leader so far, if this node is a guest.
    guest_reads: GuestReads,
    /// Whether new snapshots are known to include every write that was acknowledged before the transaction began.
    has_caught_up: bool,
}

/// One call of the closure.
struct ClosureCall<T> {
    /// What the closure has returned. It is provisional until `action` has been performed.
    result: Result<T, TableError>,
    action: Action,
}

/// What the transaction has to do after a call of its closure.
enum Action {
    /// Wait for the commit that `call_closure` has begun.
    FinishCommit { commit: Commit, reads: SnapshotReads },
    /// There is nothing to commit, so check that the closure's result rests on current rows.
    Validate(SnapshotReads),
    /// Other transactions are queued for a row that the closure has read and written. Wait behind all of them.
    JoinQueue(Contested),
    /// Other transactions are queued for a row that the closure has only written. Such a write cannot conflict itself, so it
    /// need not queue. It waits only for the transaction at the front, whose commit it would spoil.
    YieldTo(FirstInQueue),
    /// Fetch the rows that the closure tried to read, but that a guest's snapshot lacks so far.
    Fetch { snapshot: Source, missed: Wanted },
}

/// The next step of the loop after an [`Action`].
enum Next {
    /// The closure's result is final, whether it is a value or an error.
    Done(Committed),
    /// The commit was refused, because one of these reads is stale.
    RetryAfterConflict(SnapshotReads),
    /// The attempt has ended without trying to commit.
    Retry,
    /// The same attempt continues on this snapshot, which includes the missed rows.
    ContinueOn(Source),
}

impl<'a> RetryState<'a> {
    /// Begins a transaction, and waits in the queue of a row if the strategy names one.
    async fn begin(tables: &'a Tables, strategy: Strategy) -> Result<Self, TableError> {
        let mut contention = Contention::new(tables);
        if let Some(row) = strategy.queue_at {
            contention.wait_in_queue(row).await?;
        }

        Ok(Self {
            tables,
            attempts_left: strategy.attempts_max.unwrap_or(ATTEMPTS_MAX),
            contention,
            guest_reads: GuestReads::default(),
            has_caught_up: false,
        })
    }

    /// Takes a new snapshot. On a guest, this fetches the rows that the closure is known to read.
    fn take_snapshot(&self) -> impl Future<Output = Result<Source, TableError>> {
        self.tables.source(self.guest_reads.rows())
    }

    /// Calls the closure once, and begins to commit its writes if nothing stands in the way.
    ///
    /// Consumes the snapshot, which would otherwise keep old rows in memory while the transaction waits for others.
    fn call_closure<T>(
        &mut self,
        snapshot: Source,
        body: &mut dyn FnMut(&mut Tx<'_>) -> Result<T, TableError>,
    ) -> Result<ClosureCall<T>, TableError> {
        let mut tx = Tx::new(self.tables, &snapshot);
        let running = RunningClosure::begin();
        let result = body(&mut tx);
        running.finish()?;

        // The result means nothing if the closure could not read all its rows.
        if !tx.missed.is_empty() {
            let missed = tx.missed;
            return Ok(ClosureCall { result, action: Action::Fetch { snapshot, missed } });
        }

        let action = match result {
            Ok(_) if tx.has_writes() => self.try_begin_commit(tx)?,
            // Exceeding a size limit ends the transaction at once.
            Err(error @ TableError::TooLarge { .. }) => return Err(error),
            // An error is validated like a read-only result: the closure may have aborted only because it read a stale row.
            Ok(_) | Err(_) => Action::Validate(SnapshotReads::of(tx)),
        };
        Ok(ClosureCall { result, action })
    }

    /// Begins the commit, unless another transaction on this node must go first.
    fn try_begin_commit(&mut self, tx: Tx<'_>) -> Result<Action, TableError> {
        if let Some(row) = self.contention.queue_to_join(&tx) {
            return Ok(Action::JoinQueue(row));
        }
        if let Some(first) = self.contention.transaction_to_yield_to(&tx) {
            return Ok(Action::YieldTo(first));
        }

        let is_retry = self.contention.has_conflicted();
        let commit = Commit::begin(&tx, is_retry)?;
        Ok(Action::FinishCommit { commit, reads: SnapshotReads::of(tx) })
    }

    /// Performs the part of an attempt that may wait. A conflict after the retry deadline fails with `Contended`.
    async fn perform(&mut self, action: Action) -> Result<Next, TableError> {
        match action {
            Action::FinishCommit { commit, reads } => {
                match commit.finish(self.tables, reads.group).await? {
                    CommitOutcome::Committed(committed) => {
                        self.contention.leave_queue();
                        Ok(Next::Done(committed))
                    }
                    CommitOutcome::Conflict => {
                        self.contention.note_conflict_and_check_deadline()?;
                        Ok(Next::RetryAfterConflict(reads))
                    }
                }
            }
            Action::Validate(reads) => {
                if !self.validate(&reads).await? {
                    return Ok(Next::Retry);
                }

                self.contention.leave_queue();
                Ok(Next::Done(Committed::NO_WRITES))
            }
            Action::JoinQueue(row) => {
                self.contention.wait_in_queue(row).await?;
                Ok(Next::Retry)
            }
            Action::YieldTo(first) => {
                // A transaction yields only once, so that it cannot starve either.
                self.contention.has_yielded = true;
                Box::pin(first.wait_until_over()).await;
                Ok(Next::Retry)
            }
            Action::Fetch { snapshot, missed } => Box::pin(self.fetch(snapshot, missed)).await,
        }
    }

    /// Returns whether the reads reflect every write that was acknowledged before the transaction began. They may not, because
    /// this node can lag behind the leader.
    async fn validate(&mut self, reads: &SnapshotReads) -> Result<bool, TableError> {
        // After an earlier attempt has caught up, every later snapshot includes those writes.
        if self.has_caught_up || reads.is_empty() {
            return Ok(true);
        }

        let is_current = reads.catch_up_and_validate(self.tables, &self.guest_reads).await?;
        self.has_caught_up = true;
        Ok(is_current)
    }

    /// Adds the missed rows to a guest's snapshot.
    async fn fetch(&mut self, snapshot: Source, missed: Wanted) -> Result<Next, TableError> {
        let Some(snapshot) = self.guest_reads.fetch(self.tables, snapshot, missed).await? else {
            // The snapshot has expired or grown too large. That counts as a conflict, so that the retry deadline applies.
            self.contention.note_conflict_and_check_deadline()?;
            return Ok(Next::Retry);
        };
        Ok(Next::ContinueOn(snapshot))
    }

    /// Begins another attempt, and returns its snapshot.
    async fn next_attempt(&mut self) -> Result<Source, TableError> {
        self.attempts_left = self.attempts_left.saturating_sub(1);
        if self.attempts_left == 0 {
            return Err(TableError::Contended);
        }

        self.guest_reads.begin_attempt();
        self.take_snapshot().await
    }

    /// Like `next_attempt`, but after repeated conflicts, first waits in the queue of the row that has changed.
    async fn next_attempt_after_conflict(
        &mut self,
        reads: SnapshotReads,
    ) -> Result<Source, TableError> {
        // A refused commit does not say which row has changed, but a newer snapshot shows it.
        let snapshot = self.next_attempt().await?;
        let Some(stale_row) = reads.first_stale(&snapshot.view) else { return Ok(snapshot) };
        let Some(row) = self.contention.note_stale_read_and_pick_queue(stale_row) else {
            return Ok(snapshot);
        };

        // The transactions ahead in the queue will outdate this snapshot, so free the memory, and take another afterwards.
        drop(reads);
        drop(snapshot);
        self.contention.wait_in_queue(row).await?;
        self.take_snapshot().await
    }
}
