//! The pool of connections.
//!
//! Each statement runs in a task of its own, so a caller that stops polling holds no connection. A connection is used again only
//! after a complete answer, so no statement queues behind one that hangs.
//!
//! A pool must wait for any connection, report a wrong password at once, drop all idle connections in a failover, and
//! be created outside a runtime. Adapting a general pool to that would leave most of this code. The program pushes a
//! new password, or names a file, because a callback would need its own time limit and errors.
//!
//! If a login fails and no connection is open, the node repeats an operation on states or locks for 5 s, and the job store
//! does the same for the program's operations on a queue. A renewal whose own connection is refused uses one of the pool.

mod connections;
mod lines;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::services::{RetryPolicy, outlasts};
use starlings_tables::store::DatabaseError;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::{Connection, Failure, TIMEOUT, TOO_LATE};
use crate::parameters::{Encoded, Parameters};
use crate::settings::Settings;
use connections::{Connections, Pooled};
use lines::{Line, Lines};

/// How long after it was sent the server still applies a statement that has a deadline.
const DEADLINE: Duration = Duration::from_secs(4);
const _: () = assert!(outlasts(TIMEOUT, DEADLINE));

pub(crate) struct Pool(Arc<Shared>);

struct Shared {
    settings: Arc<Settings>,
    permits: Semaphore,
    /// Fewer than `permits`, so that statements that wait for the row of a job delay neither plain saves nor dispatchers.
    job_permits: Semaphore,
    /// Fewer still, so that a burst of the program's changes of queues does not delay the saves that have jobs.
    #[cfg(feature = "jobs")]
    change_permits: Semaphore,
    /// One cleanup at a time, so that a renewal of the lease never waits for more.
    cleanup_permit: Semaphore,
    lines: Lines,
    connections: Arc<Connections>,
    answered_at: Mutex<Instant>,
    /// Another pool that ends this one's abandoned statements, which may hold all the connections that the server allows.
    cleaner: Option<Arc<Self>>,
}

struct Statement {
    text: String,
    parameters: Vec<Encoded>,
    kind: Kind,
    /// Statements with the same key share a line.
    key: Option<Vec<u8>>,
}

/// The last parameter of a statement that is not plain is a deadline on the server's clock.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    SaveWithJobs,
    #[cfg(feature = "jobs")]
    QueueChange,
}

type Outcome = Result<Vec<Row>, Failure>;

/// The permission to send a statement, and its connection.
struct Slot<'a> {
    pooled: Pooled,
    permits: Vec<SemaphorePermit<'a>>,
}

impl Pool {
    pub(crate) fn new(settings: &Arc<Settings>, size: usize, cleaner: Option<&Self>) -> Self {
        let fewer_than = |count: usize| (count - (size / 8).max(1)).max(1);
        Self(Arc::new(Shared {
            settings: Arc::clone(settings),
            permits: Semaphore::new(size),
            job_permits: Semaphore::new(fewer_than(size)),
            #[cfg(feature = "jobs")]
            change_permits: Semaphore::new(fewer_than(fewer_than(size))),
            cleanup_permit: Semaphore::new(1),
            lines: Lines::default(),
            connections: Arc::default(),
            answered_at: Mutex::new(Instant::now()),
            cleaner: cleaner.map(|pool| Arc::clone(&pool.0)),
        }))
    }

    /// Closes the connections that have not been needed for a while. Returns whether any connection is still open.
    pub(crate) fn shrink(&self) -> bool {
        self.0.connections.close_unused();
        self.0.connections.has_any()
    }

    /// Runs one statement, as a transaction of its own.
    pub(crate) async fn query(&self, text: &str, parameters: &Parameters<'_>) -> Outcome {
        self.send(text, parameters, Kind::Plain, None).await
    }

    /// Like `query`, but adds a deadline to the parameters. Once this has returned, the statement can no longer be applied.
    pub(crate) async fn save_with_jobs(&self, text: &str, parameters: &Parameters<'_>) -> Outcome {
        self.send(text, parameters, Kind::SaveWithJobs, None).await
    }

    /// Like `save_with_jobs`, but leaves some connections to those saves. Changes with the same key share a line.
    #[cfg(feature = "jobs")]
    pub(crate) async fn change(
        &self,
        text: &str,
        parameters: &Parameters<'_>,
        key: Option<Vec<u8>>,
    ) -> Outcome {
        self.send(text, parameters, Kind::QueueChange, key).await
    }

    async fn send(
        &self,
        text: &str,
        parameters: &Parameters<'_>,
        kind: Kind,
        key: Option<Vec<u8>>,
    ) -> Outcome {
        let parameters = parameters
            .iter()
            .map(|(value, kind)| Encoded::new(*value, kind))
            .collect::<Result<_, _>>()?;
        let (caller, outcome) = oneshot::channel();
        tokio::spawn(
            Arc::clone(&self.0)
                .serve(Statement { text: text.to_owned(), parameters, kind, key }, caller),
        );
        outcome.await.unwrap_or_else(|_| {
            Err(DatabaseError::Unanswered("the tokio runtime is shutting down".to_owned()).into())
        })
    }
}

impl Shared {
    async fn serve(self: Arc<Self>, statement: Statement, mut caller: oneshot::Sender<Outcome>) {
        let began = Instant::now();
        let line_entry = self.lines.join(statement.key.as_deref());
        let mut front = None;
        for attempts in 0.. {
            let slot = tokio::select! {
                biased;
                () = caller.closed() => return,
                slot = self.admit(statement.kind, &line_entry.line, &mut front, began, attempts) => slot,
            };
            let Slot { mut pooled, permits } = match slot {
                Ok(slot) => slot,
                Err(failure) => return drop(caller.send(Err(failure))),
            };
            let sent_at = Instant::now();
            let outcome = statement.run_on(&mut pooled.connection).await;
            if outcome.as_ref().is_err_and(Failure::suggests_failover) {
                self.connections.close_idle();
                drop((pooled, permits));
                let has_timed_out = sent_at.elapsed() >= TIMEOUT;
                if statement.kind != Kind::Plain && matches!(outcome, Err(Failure::Other(_))) {
                    sleep_until(sent_at + DEADLINE).await;
                }
                let _ = caller.send(outcome);
                drop(front);
                if has_timed_out {
                    self.cleaner.as_ref().unwrap_or(&self).end_abandoned_statements().await;
                }
                return;
            }
            self.connections.put(pooled);
            drop(permits);
            *self.answered_at.lock() = Instant::now();
            let conflict = outcome.as_ref().err().and_then(Failure::conflict);
            line_entry.line.note_answer(sent_at, conflict);
            if conflict.is_none() {
                return drop(caller.send(outcome));
            }
        }
    }

    /// Waits until a statement may be sent. The statement stays at the front only if it, or its line, has met a conflict.
    async fn admit<'a>(
        &self,
        kind: Kind,
        line: &'a Line,
        front: &mut Option<SemaphorePermit<'a>>,
        began: Instant,
        attempts: u32,
    ) -> Result<Slot<'_>, Failure> {
        if front.is_none() {
            *front = self.patiently(line.front.acquire()).await?.ok();
        }
        if let Some(conflict) = line.lasting_conflict(began, TIMEOUT) {
            return Err(Failure::Refused(conflict));
        }
        if attempts > 0 {
            sleep(RetryPolicy::TRANSIENT.pause(attempts - 1)).await;
        }
        let permits = self.permits_for(kind).await?;
        if attempts == 0 && !line.has_conflict() {
            *front = None;
        }
        Ok(Slot { pooled: self.connection(began).await?, permits })
    }

    /// Does not leave this to the next new connection, which the server may have no room for.
    async fn end_abandoned_statements(&self) {
        if let Ok(_permit) = self.cleanup_permit.try_acquire()
            && let Ok(_permits) = self.permits_for(Kind::Plain).await
            && let Ok(mut pooled) = self.connection(Instant::now()).await
            && pooled.connection.end_abandoned_statements().await.is_ok()
        {
            self.connections.put(pooled);
        }
    }

    async fn permits_for(&self, kind: Kind) -> Result<Vec<SemaphorePermit<'_>>, DatabaseError> {
        let limits: &[&Semaphore] = match kind {
            Kind::Plain => &[&self.permits],
            Kind::SaveWithJobs => &[&self.job_permits, &self.permits],
            #[cfg(feature = "jobs")]
            Kind::QueueChange => &[&self.change_permits, &self.job_permits, &self.permits],
        };
        let mut permits = Vec::new();
        for limit in limits {
            permits.extend(self.patiently(limit.acquire()).await?);
        }
        Ok(permits)
    }

    async fn connection(&self, began: Instant) -> Result<Pooled, DatabaseError> {
        let take = || self.patiently(self.connections.take(&self.settings, began));
        let mut pooled = take().await??;
        if pooled.connection.is_open() && pooled.connection.refresh(&self.settings).await.is_ok() {
            return Ok(pooled);
        }
        drop(pooled);
        self.connections.close_idle();
        take().await?
    }

    /// Waits for as long as the server answers other statements.
    async fn patiently<T>(&self, wait: impl Future<Output = T>) -> Result<T, DatabaseError> {
        let mut wait = std::pin::pin!(wait);
        let mut since = Instant::now();
        loop {
            if let Ok(value) = timeout_at(since + TIMEOUT, &mut wait).await {
                return Ok(value);
            }
            let answered_at = *self.answered_at.lock();
            if answered_at <= std::mem::replace(&mut since, answered_at) {
                let name = &self.settings.name;
                return Err(DatabaseError::Unavailable(format!(
                    "{name} has not answered on any connection for {TIMEOUT:?}"
                )));
            }
        }
    }
}

impl Statement {
    async fn run_on(&self, connection: &mut Connection) -> Outcome {
        let deadline = connection.server_time_after(DEADLINE);
        let mut parameters: Vec<_> = self.parameters.iter().map(Encoded::as_parameter).collect();
        if self.kind != Kind::Plain {
            parameters.push((&deadline, Type::INT8));
        }
        let outcome = connection.query(&self.text, &parameters).await;
        if outcome.as_ref().is_err_and(|failure| failure.has_code(TOO_LATE)) {
            connection.forget_clock();
        }
        outcome
    }
}
