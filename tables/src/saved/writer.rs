//! The writer of one instance. One write is in flight and one waits; a newer change takes the place of the waiting one.
//!
//! A task runs while there are changes, so a save makes progress whether or not its future is polled.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use starlings_runtime::BoxFuture;
use starlings_runtime::service::{AskGate, Problem, Timing};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::committing::Room;
use super::instance::{Instance, State};
use super::ownership::Role;
use crate::error::TableError;
use crate::proto::HEARTBEAT;
use crate::proto::row::Row;
use crate::store::StateChange;
use crate::store::{StateKey, StoredState};
use crate::transaction::Encoded;

pub(super) enum Change {
    Save(Encoded),
    Remove,
}

/// Who waits for a change.
pub(super) enum Awaiter {
    /// The future of a `save` or a `remove_saved`.
    Caller(Caller),
    /// All later replies of the instance, after a `persist`.
    Replies,
}

#[derive(Default)]
pub(super) struct Writer {
    waiting: Option<Waiting>,
    is_running: bool,
    /// The number of changes that were queued.
    queued: u64,
    /// The number of those that have their outcomes.
    finished: u64,
}

/// The newest change, and the callers of all the changes that it stands for, oldest first.
struct Waiting {
    change: Change,
    callers: Vec<Caller>,
    /// The number of the latest call to `persist` that it stands for, or that came before it.
    persisted: u64,
    /// Whether an earlier attempt to write one of these changes may have been committed.
    is_in_doubt: bool,
}

type Caller = oneshot::Sender<Result<(), TableError>>;

impl Change {
    fn bytes(&self) -> usize {
        match self {
            Self::Save((bytes, _)) => bytes.len(),
            Self::Remove => 0,
        }
    }
}

impl State {
    /// Refuses the writes that follow a failed `persist`, since they may depend on the state that was lost.
    pub(super) fn check_not_failed(&self) -> Result<(), TableError> {
        match (self.output.has_failed(), self.ownership.role()) {
            (false, _) => Ok(()),
            (true, Role::Replaced) => Err(TableError::Replaced),
            (true, Role::Unclaimed | Role::Owner | Role::Removed) => Err(TableError::PersistFailed),
        }
    }
}

/// A saved state that is being loaded.
pub(super) enum Stored<'a> {
    Row(&'a Row),
    InDatabase(&'a StateKey, &'a StoredState),
}

/// Decodes a state and keeps it. An error leaves the state with its owner.
pub(super) type Decode<'a> = &'a mut (dyn FnMut(Stored<'_>) -> Result<(), TableError> + Send);

impl Instance {
    /// Makes this instance the owner, after its earlier changes, and returns the state.
    ///
    /// This runs in the caller's task: an instance that is killed meanwhile must not go on to take the state from its
    /// successor.
    pub(super) async fn take_over<T: DeserializeOwned + Send>(
        &self,
    ) -> Result<Option<T>, TableError> {
        let mut state = None;
        let decode: Decode<'_> = &mut |stored| {
            state = Some(match stored {
                Stored::Row(row) => self.tables.decode_state(row)?,
                Stored::InDatabase(key, state) => self.tables.decode_stored(key, state)?,
            });
            Ok(())
        };
        let has_state = self.take_over_with(decode).await?;
        Ok(state.filter(|_| has_state))
    }

    /// Returns whether there is a state, which is then the last one that was passed to `decode`.
    async fn take_over_with(&self, decode: Decode<'_>) -> Result<bool, TableError> {
        self.flushed().await;
        let _turn = self.turn.lock().await;
        let room = Room::wait(&self.tables, &self.pid, 0).await?;
        if self.state.lock().has_exited {
            return Err(TableError::NoProc);
        }
        let sent_at = self.now();
        let has_state = if let Some(stored) = &self.in_database {
            room.run(stored.take_over(&self.tables, decode)).await?
        } else {
            let loading = room.commit(|tx| {
                self.rows.take_over(tx).map(|row| decode(Stored::Row(&row))).transpose()
            });
            loading.await?.is_some()
        };
        let mut own = self.state.lock();
        own.ownership.on_taken_over(sent_at);
        own.takeovers += 1;
        own.has_stored_state = has_state;
        Ok(has_state)
    }

    /// Queues a change, and returns the future of its outcome.
    pub(super) fn enqueue(
        self: &Arc<Self>,
        change: Change,
    ) -> Result<BoxFuture<'static, Result<(), TableError>>, TableError> {
        let (caller, outcome) = oneshot::channel();
        self.enqueue_for(change, Awaiter::Caller(caller))?;
        Ok(Box::pin(async move { outcome.await.unwrap_or(Err(TableError::Forgotten)) }))
    }

    pub(super) fn enqueue_for(
        self: &Arc<Self>,
        change: Change,
        awaiter: Awaiter,
    ) -> Result<(), TableError> {
        let mut state = self.state.lock();
        state.check_not_failed()?;
        let State { writer, output, .. } = &mut *state;
        if matches!(writer.waiting, Some(Waiting { change: Change::Remove, .. })) {
            return Err(TableError::NotTakenOver);
        }
        let is_in_doubt = writer.waiting.as_ref().is_some_and(|it| it.is_in_doubt);
        let mut callers = writer.waiting.take().map(|it| it.callers).unwrap_or_default();
        match awaiter {
            Awaiter::Caller(caller) => {
                if callers.len() == callers.capacity() {
                    // Saves whose futures were dropped do not pile up during an outage.
                    callers.retain(|caller| !caller.is_closed());
                }
                callers.push(caller);
            }
            Awaiter::Replies => output.on_queued(),
        }
        writer.waiting =
            Some(Waiting { change, callers, persisted: output.persisted(), is_in_doubt });
        writer.queued += 1;
        let was_running = std::mem::replace(&mut writer.is_running, true);
        drop(state);
        if !was_running {
            self.tables.node().run(Arc::clone(self).drive_writer());
        }
        Ok(())
    }

    /// Waits until all queued changes have their outcomes.
    pub(super) async fn flushed(&self) {
        self.until(|state| !state.writer.is_running).await;
    }

    /// Waits until the changes that were queued before this call have their outcomes. Later ones do not prolong the wait.
    pub(super) async fn earlier_changes_finished(&self) {
        let queued = self.state.lock().writer.queued;
        self.until(|state| state.writer.finished >= queued || !state.writer.is_running).await;
    }

    /// Removes the owner row of an instance that has exited without a state, so that a key that was only read leaves
    /// nothing behind. If that fails, the next instance of the key does it.
    pub(super) async fn remove_unused_owner_row(self: Arc<Self>) {
        self.flushed().await;
        let _turn = self.turn.lock().await;
        if let Some(stored) = &self.in_database {
            let is_unused = |state: &State| state.takeovers > 0 && !state.has_stored_state;
            if is_unused(&self.state.lock())
                && let Ok(room) = Room::wait(&self.tables, &self.pid, 0).await
            {
                let _ = room.run(stored.write(StateChange::RemoveIfEmpty, Vec::new())).await;
            }
            return;
        }
        let may_be_unused = match self.tables.view() {
            Ok(view) => self.rows.is_unused_in(&view),
            Err(error) => {
                matches!(error, TableError::NoReplica) && !self.state.lock().has_stored_state
            }
        };
        if may_be_unused && let Ok(room) = Room::wait(&self.tables, &self.pid, 0).await {
            let removal = room.commit(|tx| {
                self.rows.remove_if_unused(tx);
                Ok(())
            });
            let _ = removal.await;
        }
    }

    async fn drive_writer(self: Arc<Self>) {
        let timing = self.tables.node().timing("save");
        while let Some(bytes) = self.bytes_to_write() {
            let sample = timing.sample();
            let _turn = self.turn.lock().await;
            let room = Room::wait(&self.tables, &self.pid, bytes).await;
            // Taken only here, so that changes are also coalesced during the wait for room.
            let (waiting, queued) = {
                let writer = &mut self.state.lock().writer;
                (writer.waiting.take(), writer.queued)
            };
            let Some(Waiting { change, callers, persisted, mut is_in_doubt }) = waiting else {
                continue;
            };
            let outcome = match room {
                Ok(room) => self.write(room, &change).await,
                Err(error) => Err(error),
            };
            if let Some(sample) = sample {
                sample.finish();
            }
            if let Err(error) = &outcome {
                self.report_failed_save(&timing, error);
            }
            if self.must_retry(persisted, &outcome) {
                is_in_doubt |= outcome.as_ref().is_err_and(|error| !error.is_retry_safe());
                self.put_back(Waiting { change, callers, persisted, is_in_doubt });
                // These can fail at once.
                if matches!(outcome, Err(TableError::Database(_) | TableError::Overloaded)) {
                    sleep(HEARTBEAT).await;
                }
                continue;
            }
            self.finish_persists(persisted, &outcome);
            self.state.lock().writer.finished = queued;
            self.changed.notify_waiters();
            self.answer(
                callers,
                outcome.map_err(|error| if is_in_doubt { TableError::Forgotten } else { error }),
            );
        }
        self.changed.notify_waiters();
    }

    /// A persisted state outlasts an outage, because it may reflect casts, whose senders cannot learn of its loss.
    fn must_retry(&self, persisted: u64, outcome: &Result<(), TableError>) -> bool {
        matches!(
            outcome,
            Err(TableError::NoQuorum(_)
                | TableError::Unknown(_)
                | TableError::Forgotten
                | TableError::Overloaded
                | TableError::Contended
                | TableError::Database(_))
        ) && !self.state.lock().output.is_durable(persisted)
            && !self.tables.node().is_closing()
    }

    /// Queues a failed change again, or merges it into a newer waiting change.
    fn put_back(&self, mut failed: Waiting) {
        let waiting = &mut self.state.lock().writer.waiting;
        if let Some(Waiting { change, callers, persisted, .. }) = waiting.take() {
            failed.callers.extend(callers);
            failed.change = change;
            failed.persisted = persisted;
        }
        *waiting = Some(failed);
    }

    /// The size of the waiting change. If there is none, the writer has stopped running.
    fn bytes_to_write(&self) -> Option<usize> {
        let writer = &mut self.state.lock().writer;
        writer.is_running = writer.waiting.is_some();
        writer.waiting.as_ref().map(|waiting| waiting.change.bytes())
    }

    async fn write(&self, room: Room<'_>, change: &Change) -> Result<(), TableError> {
        self.as_owner(async {
            match change {
                Change::Save(state) => {
                    match &self.in_database {
                        Some(stored) => room.run(stored.save(state)).await?,
                        None => room.commit(|tx| self.rows.save(tx, state)).await?,
                    }
                    self.state.lock().has_stored_state = true;
                    Ok(())
                }
                Change::Remove => {
                    self.state.lock().ownership.on_removing();
                    let outcome = match &self.in_database {
                        Some(stored) => {
                            room.run(stored.write(StateChange::Remove, Vec::new())).await
                        }
                        None => room.commit(|tx| self.rows.remove(tx)).await,
                    };
                    if !matches!(outcome, Ok(()) | Err(TableError::Replaced)) {
                        self.state.lock().ownership.on_removal_failed();
                    }
                    outcome
                }
            }
        })
        .await
    }

    /// Runs a commit that is fenced by the owner row, and tells the input gate what its outcome shows.
    pub(super) async fn as_owner<T>(
        &self,
        commit: impl Future<Output = Result<T, TableError>>,
    ) -> Result<T, TableError> {
        let role = self.state.lock().ownership.role();
        match role {
            Role::Owner => {}
            Role::Unclaimed | Role::Removed => return Err(TableError::NotTakenOver),
            Role::Replaced => return Err(TableError::Replaced),
        }
        let sent_at = self.now();
        let outcome = commit.await;
        match &outcome {
            Ok(_) => self.state.lock().ownership.on_confirmed(sent_at),
            Err(TableError::Replaced) => {
                self.state.lock().ownership.on_refused();
                self.tables.node().notify(&self.pid, AskGate);
            }
            Err(_) => {}
        }
        outcome
    }

    /// Tells the output gate the outcome of a write. If a persisted state is lost, the waiting change is given up too.
    fn finish_persists(&self, persisted: u64, outcome: &Result<(), TableError>) {
        if self.state.lock().output.is_durable(persisted) {
            return;
        }
        match outcome {
            Ok(()) => self.state.lock().output.on_written(persisted),
            Err(error) => {
                let reason = self.stop_after(error);
                let mut state = self.state.lock();
                state.output.on_write_failed(reason);
                let waiting = state.writer.waiting.take();
                let refusal = state.check_not_failed();
                drop(state);
                self.answer(waiting.map(|it| it.callers).unwrap_or_default(), refusal);
            }
        }
        self.release_replies();
    }

    /// An instance that was replaced or has exited is refused in ordinary operation, which is no failure of the store.
    fn report_failed_save(&self, timing: &Timing, error: &TableError) {
        if !matches!(error, TableError::Replaced | TableError::NoProc) {
            timing.note_failure();
            let problem = Problem::error("SaveFailed", "saved state", error).of(&self.pid);
            self.tables
                .node()
                .report_problem(problem.described("an actor's state could not be saved"));
        }
    }

    fn answer(&self, mut callers: Vec<Caller>, outcome: Result<(), TableError>) {
        let newest = callers.pop();
        for caller in callers {
            let _ = caller.send(outcome.as_ref().copied().map_err(|error| self.copy_of(error)));
        }
        if let Some(Err(Err(error))) = newest.map(|caller| caller.send(outcome)) {
            tracing::warn!(node = %self.tables.node().name(), pid = %self.pid, %error,
                "saving an actor's state failed, and the actor will not notice because it did not await `save`");
        }
    }

    /// The error of a write, for the caller of a change that the write has superseded.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all others are states of the tables")]
    fn copy_of(&self, error: &TableError) -> TableError {
        match error {
            TableError::Replaced => TableError::Replaced,
            TableError::NotTakenOver => TableError::NotTakenOver,
            TableError::PersistFailed => TableError::PersistFailed,
            TableError::Contended => TableError::Contended,
            TableError::Overloaded => TableError::Overloaded,
            // Only one caller can settle a write.
            TableError::Unknown(_) | TableError::Forgotten => TableError::Forgotten,
            TableError::Database(why) => TableError::Database(why.clone()),
            _ => self.tables.store_trouble(),
        }
    }
}
