//! Writes the saved state of one *instance* (one run of an actor) to its store, which is either the tables or a database.
//!
//! Everything that the actor writes until it next yields forms one [`Commit`]. A commit can contain the actor's *state*, other
//! *changes* such as reminders, and *rows*, which hold the messages and request IDs of a durable actor.
//!
//! A commit is *open* while the actor adds to it, is *sealed* when the actor yields, and then *waits* for the writer's task.
//! The task writes one commit at a time, and all commits that wait meanwhile are merged. The task runs as long as there are
//! commits, so a save makes progress whether or not its future is polled.
//!
//! The caller of `save` gets the outcome from a future. A *persisted* write, which comes from `persist` or from a durable
//! actor, has no such future. Instead, the *output gate* holds back the actor's later replies until the write is stored.
//! Persisted writes are numbered from 1. A commit's `last_persist` is the number of its latest one, or 0 if it has none.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use starlings_runtime::BoxFuture;
use starlings_runtime::internal::durable::{AskGate, after_yield};
use starlings_runtime::internal::services::{NodeForServices, Problem, Timing};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::commit::{Apply, Caller, Casts, Change, Commit, StateWrite};
use super::input_gate::Role;
use super::instance::{Instance, State};
use super::record::Body;
use super::write_queue::WritePermit;
use crate::error::TableError;
use crate::proto::{HEARTBEAT, NoQuorumCause};
use crate::store::RowChange;
use crate::transaction::{Encoded, Tx};

/// The maximum number of changes that are queued for the writer of one instance. At the limit, `commit_change` waits for room.
const CHANGES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Writer {
    /// What the actor has written since it last yielded.
    open: Commit,
    /// Whether any caller has begun to await the outcome of the open commit.
    is_awaited: bool,
    /// The sealed commits, merged into one.
    waiting: Commit,
    /// A commit with rows that must be tried again. It may have been applied, so it is repeated unchanged, before `waiting`.
    repeated: Option<Box<Commit>>,
    /// The casts whose effects the task has tried to store, so far without success. They are reported as lost if it gives up.
    tried_casts: Casts,
    /// Whether the writer's task is running.
    is_running: bool,
}

/// When the writer's task makes its next write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextWrite {
    AtOnce,
    AfterPause,
}

impl Writer {
    pub(super) const fn is_idle(&self) -> bool {
        !self.is_running && self.open.is_empty()
    }

    const fn has_room(&self) -> bool {
        self.open.changes.len() + self.waiting.changes.len() < CHANGES_MAX
    }

    /// Queues a commit for another attempt, ahead of the later ones.
    ///
    /// It is merged with them if that is safe, because a full store that has refused its rows may accept them together with the
    /// deletion of others.
    fn put_back(&mut self, mut commit: Commit) {
        if commit.rows.is_empty() || !commit.is_in_doubt {
            commit.append(std::mem::take(&mut self.waiting));
            self.waiting = commit;
        } else {
            self.repeated = Some(Box::new(commit));
        }
    }

    /// Returns whether the caller is the first to await the open commit.
    const fn begin_awaiting(&mut self) -> bool {
        if self.open.is_empty() || self.is_awaited {
            return false;
        }
        self.is_awaited = true;
        true
    }

    /// Takes the waiting and open commits, merged into one, together with the casts whose effects have not been stored.
    pub(super) fn take_unstored(&mut self) -> Commit {
        let mut all = std::mem::take(&mut self.waiting);
        all.append(std::mem::take(&mut self.open));
        all.casts.append(std::mem::take(&mut self.tried_casts));
        all
    }
}

impl State {
    /// Refuses the writes that follow a failed `persist`, since they may depend on the state that was lost.
    pub(super) fn check_not_failed(&self) -> Result<(), TableError> {
        if !self.output.has_failed() {
            return Ok(());
        }

        match self.ownership.role() {
            Role::Replaced => Err(TableError::Replaced),
            Role::Unclaimed | Role::Owner => Err(TableError::PersistFailed),
        }
    }

    /// Adds a persisted write to the open commit. All later replies wait until the write is stored.
    ///
    /// A durable actor passes `None` as `write`, because `take_commit` fills in its state.
    pub(crate) fn add_persisted(&mut self, write: Option<StateWrite>, changes: Vec<Change>) {
        self.output.on_queued();
        let open = &mut self.writer.open;
        open.state = write;
        open.changes.extend(changes);
        open.last_persist = self.output.persisted();
    }

    /// Adds rows to the open commit. They belong to the persisted write that was added last.
    pub(crate) fn add_rows(&mut self, rows: Vec<RowChange>) {
        self.writer.open.add_rows(rows);
    }

    /// Takes the commit that must be written next.
    fn take_commit(&mut self) -> Commit {
        let Self { writer, durable, .. } = self;
        if let Some(commit) = writer.repeated.take() {
            return *commit;
        }

        let mut commit = std::mem::take(&mut writer.waiting);
        if let Some(book) = durable {
            // A durable actor's state comes from its bookkeeping (`book`), which already reflects the open commit. The jobs and
            // rows of the open commit must therefore be stored in the same transaction.
            commit.append(std::mem::take(&mut writer.open));
            commit.state = Some(book.encode());
        }
        writer.tried_casts.append(std::mem::take(&mut commit.casts));
        commit
    }

    /// If the actor is handling a cast, records the cast in the open commit, so that it can be reported if the commit is lost.
    pub(crate) fn count_cast(&mut self) {
        if let Some(method) = self.cast.take() {
            self.writer.open.casts.add(method, 1);
        }
    }

    /// Refuses a save between `remove_saved` and the next call or cast.
    pub(super) const fn check_not_removed(&self) -> Result<(), TableError> {
        if self.has_removed_state { Err(TableError::NotTakenOver) } else { Ok(()) }
    }
}

/// The methods through which the actor queues writes and waits for them.
impl Instance {
    /// Queues a save or a removal, and returns the future of its outcome.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        write: StateWrite,
    ) -> Result<BoxFuture<'static, Result<(), TableError>>, TableError> {
        let (caller, outcome) = oneshot::channel();
        self.add_to_commit(|state| {
            match write {
                StateWrite::Save(_) => state.check_not_removed()?,
                StateWrite::Remove => state.has_removed_state = true,
            }
            state.writer.open.state = Some(write);
            state.writer.open.add_caller(caller);
            Ok(())
        })?;
        Ok(Box::pin(Arc::clone(self).outcome(outcome)))
    }

    /// Queues a state for `persist`. All later replies wait until the state is stored.
    pub(super) fn enqueue_persisted(self: &Arc<Self>, encoded: Encoded) -> Result<(), TableError> {
        self.add_to_commit(|state| {
            state.check_not_removed()?;
            state.add_persisted(Some(StateWrite::Save(encoded)), Vec::new());
            state.count_cast();
            Ok(())
        })
    }

    /// Commits a change together with what the actor has written since it last yielded.
    pub(super) async fn commit_change(self: &Arc<Self>, apply: Apply) -> Result<(), TableError> {
        self.until(|state| state.writer.has_room()).await;
        let (caller, outcome) = oneshot::channel();
        self.add_to_commit(|state| {
            state.writer.open.changes.push(Change { apply, caller });
            Ok(())
        })?;
        Arc::clone(self).outcome(outcome).await
    }

    /// Waits for the outcome of a write.
    ///
    /// A commit is normally sealed when the actor yields, but a handler that blocks its thread on this future never yields. The
    /// first future that awaits a commit therefore also seals the commit, when the future is polled for the second time.
    async fn outcome(
        self: Arc<Self>,
        outcome: oneshot::Receiver<Result<(), TableError>>,
    ) -> Result<(), TableError> {
        let is_first = self.state.lock().writer.begin_awaiting();
        if is_first {
            yield_once().await;
            self.seal();
        }

        outcome.await.unwrap_or(Err(TableError::Forgotten))
    }

    /// Runs `add` under the instance's lock, and arranges for the open commit to be sealed when the actor next yields.
    pub(crate) fn add_to_commit(
        self: &Arc<Self>,
        add: impl FnOnce(&mut State) -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        let mut state = self.state.lock();
        state.check_not_failed()?;
        let is_new = state.writer.open.is_empty();
        add(&mut state)?;
        drop(state);

        if is_new {
            let this = Arc::clone(self);
            after_yield(&self.pid, Box::new(|| this.seal()));
        }
        Ok(())
    }

    /// Passes the open commit to the writer's task, and starts that task if necessary.
    fn seal(self: Arc<Self>) {
        let mut state = self.state.lock();
        let Writer { open, is_awaited, waiting, is_running, .. } = &mut state.writer;
        *is_awaited = false;
        if open.is_empty() {
            return;
        }

        waiting.append(std::mem::take(open));
        let was_running = std::mem::replace(is_running, true);
        drop(state);

        if !was_running {
            self.tables.node().run(Arc::clone(&self).drive_writer());
        }
    }

    /// Waits until all queued writes have their outcomes.
    pub(super) async fn flushed(&self) {
        self.until(|state| state.writer.is_idle()).await;
    }
}

/// The writer's task.
impl Instance {
    async fn drive_writer(self: Arc<Self>) {
        let timing = self.tables.node().timing("save");
        while let Some(bytes) = self.next_size_or_stop() {
            let _writing = self.write_lock.lock().await;
            let sample = timing.sample();
            let permit = WritePermit::wait(&self.tables, &self.pid, bytes).await;

            // The commit is taken only after the wait for a permit, so that it includes the commits that were sealed meanwhile.
            let commit = self.state.lock().take_commit();
            let next_write = match permit {
                Ok(permit) => self.write_all(&permit, commit, &timing).await,
                Err(error) => self.finish(commit, Err(error), &timing),
            };

            if let Some(sample) = sample {
                sample.finish();
            }
            self.changed.notify_waiters();
            if next_write == NextWrite::AfterPause {
                sleep(HEARTBEAT).await;
            }
        }
        self.changed.notify_waiters();
    }

    /// Returns the size of the next commit. If there is none, marks the task as stopped, under the same lock.
    fn next_size_or_stop(&self) -> Option<usize> {
        let State { writer, durable, .. } = &mut *self.state.lock();
        if writer.waiting.is_empty() && writer.repeated.is_none() {
            writer.is_running = false;
            return None;
        }

        match durable {
            Some(book) => Some(book.bytes().max(writer.waiting.bytes())),
            None => Some(writer.waiting.bytes()),
        }
    }

    /// Writes a commit, in one transaction if possible.
    ///
    /// The store may refuse the content, for example a reminder whose queue is full or is in another store. The state and each
    /// change are then written separately, so that a refused change fails alone. The commit of a durable actor is never split.
    async fn write_all(
        &self,
        permit: &WritePermit,
        mut commit: Commit,
        timing: &Timing,
    ) -> NextWrite {
        let outcome = self.write(permit, &commit).await;
        let is_content_refused = match &outcome {
            Ok(()) | Err(TableError::Replaced) => false,
            Err(error) => !is_outage(error),
        };
        let may_split = commit.is_compound() && !self.traits.is_durable;
        if !is_content_refused || !may_split {
            return self.finish(commit, outcome, timing);
        }

        while !commit.is_empty() {
            let mut part = commit.take_first_part();
            let outcome = self.write(permit, &part).await;
            if let Err(error) = &outcome
                && (part.state.is_some() || is_outage(error))
            {
                // The remaining changes fail with this part. They may depend on the state, and an outage would fail them too.
                part.append(commit);
                return self.finish(part, outcome, timing);
            }
            self.finish(part, outcome, timing);
        }
        NextWrite::AtOnce
    }

    async fn write(&self, permit: &WritePermit, commit: &Commit) -> Result<(), TableError> {
        let mut body = |tx: &mut Tx<'_>| self.apply_commit(tx, commit);
        if self.traits.is_durable && self.lacks_marker() {
            // A *marker* is a record by which a keyed actor is started again to remove its empty record, even if nobody calls it.
            return Box::pin(self.commit_with_marker(permit, &mut body)).await;
        }
        self.commit_as_owner(permit, &mut body).await
    }

    /// The body of a commit's transaction. It may run several times.
    fn apply_commit(&self, tx: &mut Tx<'_>, commit: &Commit) -> Result<(), TableError> {
        // An earlier attempt may have been applied, and its messages must not be appended twice.
        if !commit.rows.is_empty() && self.record.is_repeat(tx, commit.last_persist) {
            return Ok(());
        }

        tx.change_rows(&commit.rows)?;
        match &commit.state {
            Some(StateWrite::Save(state)) => self.record.set_state(tx, Some(state)),
            Some(StateWrite::Remove) if self.traits.is_durable => self.record.clear_state(tx),
            Some(StateWrite::Remove) => self.record.set_state(tx, None),
            None => {}
        }
        for change in &commit.changes {
            (change.apply)(tx)?;
        }
        Ok(())
    }

    /// Runs a transaction that commits only if this instance still owns the saved state.
    ///
    /// The outcome can show that the instance is still the owner, or that it was replaced. Both findings are passed to the
    /// *input gate*, which decides whether the actor may begin its next message.
    pub(crate) async fn commit_as_owner(
        &self,
        permit: &WritePermit,
        body: Body<'_>,
    ) -> Result<(), TableError> {
        let role = self.state.lock().ownership.role();
        match role {
            Role::Owner => {}
            Role::Unclaimed => return Err(TableError::NotTakenOver),
            Role::Replaced => return Err(TableError::Replaced),
        }

        let sent_at = self.now();
        let outcome = permit.run(self.record.commit(body)).await;
        match &outcome {
            Ok(()) => self.state.lock().ownership.on_confirmed(sent_at),
            Err(TableError::Replaced) => {
                self.state.lock().ownership.on_refused();
                self.tables.node().notify(&self.pid, AskGate);
            }
            Err(_) => {}
        }
        outcome
    }

    /// Sends the outcome of a commit to its callers, or queues the commit again if it must be retried.
    fn finish(
        &self,
        mut commit: Commit,
        mut outcome: Result<(), TableError>,
        timing: &Timing,
    ) -> NextWrite {
        if let Err(error) = &outcome {
            if commit.state.is_some() {
                self.report_failed_save(timing, error);
            }
            if self.must_retry(commit.last_persist, error) {
                commit.is_in_doubt |= !error.is_retry_safe();
                self.state.lock().writer.put_back(commit);
                return retry_after(error);
            }
        }

        self.finish_persists(commit.last_persist, &outcome);
        if outcome.is_err() && commit.is_in_doubt {
            // An earlier attempt may have been applied, whatever this error says.
            outcome = Err(TableError::Forgotten);
        }
        self.state.lock().note_outcome(commit.state.as_ref(), &mut outcome);
        self.answer(commit, outcome);
        NextWrite::AtOnce
    }

    /// Whether a failed commit must be tried again. A persisted write is retried after a temporary error, because it may
    /// contain the effects of casts, whose senders cannot learn of its loss.
    fn must_retry(&self, last_persist: u64, error: &TableError) -> bool {
        let is_temporary =
            is_outage(error) || matches!(error, TableError::Contended | TableError::Database(_));
        if !is_temporary {
            return false;
        }

        if !self.has_pending_persist(last_persist) {
            return false;
        }

        // Retries must not delay a shutdown. They also end if this node loses *custody*, the right to own the saved state
        // of the actor's type, for example because it is cut off from most of the type's hosts.
        !self.tables.node().is_closing() && self.custody_error().is_none()
    }

    /// Whether the commit with this `last_persist` contains a persisted write that the output gate still waits for.
    fn has_pending_persist(&self, last_persist: u64) -> bool {
        !self.state.lock().output.is_stored(last_persist)
    }

    /// Tells the output gate the outcome of a write. If a persisted state is lost, all later writes are given up too.
    fn finish_persists(&self, last_persist: u64, outcome: &Result<(), TableError>) {
        if !self.has_pending_persist(last_persist) {
            return;
        }

        match outcome {
            Ok(()) => {
                let mut state = self.state.lock();
                state.output.on_written(last_persist);
                state.writer.tried_casts = Casts::default();
            }
            Err(error) => {
                let reason = self.stop_after(error);
                let mut state = self.state.lock();
                state.output.on_write_failed(reason);
                let unstored = state.writer.take_unstored();
                let refusal = state.check_not_failed();
                drop(state);

                self.report_lost_casts(&unstored.casts, error);
                self.answer(unstored, refusal);
            }
        }
        self.release_replies();
    }

    /// Reports a failed save, unless the instance was replaced or has exited. Those refusals are no fault of the store.
    fn report_failed_save(&self, timing: &Timing, error: &TableError) {
        if !matches!(error, TableError::Replaced | TableError::NoProc) {
            timing.note_failure();
            let problem = Problem::error("SaveFailed", "saved state", error).of(&self.pid);
            self.tables
                .node()
                .report_problem(problem.described("an actor's state could not be saved"));
        }
    }

    /// Sends the outcome to all callers of a commit.
    ///
    /// An error cannot be cloned, so only the caller of the newest save gets the original. If the commit has no save, the
    /// caller of the newest change gets it.
    fn answer(&self, commit: Commit, outcome: Result<(), TableError>) {
        let is_save = !commit.callers.is_empty();
        let mut callers: Vec<Caller> =
            commit.changes.into_iter().map(|change| change.caller).collect();
        callers.extend(commit.callers);

        let Some(newest) = callers.pop() else { return };
        for caller in callers {
            let copy = match &outcome {
                Ok(()) => Ok(()),
                Err(error) => Err(self.copy_of(error)),
            };
            let _ = caller.send(copy);
        }

        let Err(unreceived) = newest.send(outcome) else { return };
        if is_save && let Err(error) = unreceived {
            tracing::warn!(node = %self.tables.node().name(), pid = %self.pid, %error,
                "saving an actor's state failed, and the actor will not notice because it did not await `save`");
        }
    }

    /// Builds an approximate copy of an error, for the callers that do not get the original.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all others are states of the tables")]
    fn copy_of(&self, error: &TableError) -> TableError {
        match error {
            TableError::Replaced => TableError::Replaced,
            TableError::NotTakenOver => TableError::NotTakenOver,
            TableError::PersistFailed => TableError::PersistFailed,
            TableError::Contended => TableError::Contended,
            TableError::Overloaded => TableError::Overloaded,
            // `Unknown` carries the means to learn the write's outcome later, which only one caller can have.
            TableError::Unknown(_) | TableError::Forgotten => TableError::Forgotten,
            TableError::Database(why) => TableError::Database(why.clone()),
            TableError::NoQuorum(cause) => TableError::NoQuorum(cause.clone()),
            _ => self.tables.store_trouble(),
        }
    }
}

/// Whether an error means that the store was not available.
pub(super) const fn is_outage(error: &TableError) -> bool {
    matches!(
        error,
        TableError::NoQuorum(_)
            | TableError::Unknown(_)
            | TableError::Forgotten
            | TableError::Overloaded
    )
}

/// Returns `Pending` once. Unlike tokio's `yield_now`, it wakes its task at once, so it also works in a handler that blocks on it.
fn yield_once() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |task| {
        if has_yielded {
            return Poll::Ready(());
        }

        has_yielded = true;
        task.waker().wake_by_ref();
        Poll::Pending
    })
}

/// Decides whether to pause before a retry. Some errors can occur without any wait, so a retry without a pause would spin.
const fn retry_after(error: &TableError) -> NextWrite {
    let can_fail_at_once = matches!(
        error,
        TableError::Database(_)
            | TableError::Overloaded
            | TableError::NoQuorum(NoQuorumCause::DiskFull(_))
    );
    if can_fail_at_once { NextWrite::AfterPause } else { NextWrite::AtOnce }
}
