//! The claim of a lock or a strong name: waits until its keys are free, and takes them in one transaction.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::services::{FAR_FUTURE, encode_kept, outlasts};
use starlings_runtime::{AnyPid, BoxFuture};
use tokio::time::{Instant, timeout, timeout_at};

use super::Lock;
use crate::database::look_for_stores;
use crate::error::{TableError, counted};
use crate::proto::row::Row;
use crate::proto::{SESSION_TIME, View, WAIT_MAX};
use crate::service::Tables;
use crate::table::catalog::{LOCKS, NAMES};
use crate::table::fetch::Wanted;
use crate::transaction::{Finished, Strategy, WRITES_MAX, check_sizes};

/// How long a lock is waited for by default. 30 s: longer than the lock of a node that was killed stays.
const LOCK_WAIT_DEFAULT: Duration = Duration::from_secs(30);
const _: () = assert!(outlasts(LOCK_WAIT_DEFAULT, SESSION_TIME));

/// A request for a lock. Set its options, then await it.
#[derive(Debug)]
#[must_use = "a lock is not taken until it is awaited"]
pub struct Locking {
    pub(super) tables: Tables,
    pub(super) table: &'static str,
    pub(super) keys: Vec<String>,
    /// The actor that others see as the holder.
    pub(super) pid: AnyPid,
    pub(super) wait: Duration,
    time: Option<Duration>,
}

impl Tables {
    /// Requests a distributed lock on one or more keys, which are acquired all at once or not at all.
    ///
    /// Awaiting the request waits until all keys are free, for up to 30 s by default. Waiters on different nodes are served
    /// in no particular order. Locks are not reentrant: a task that already holds a key waits for it like any other.
    ///
    /// Waiters on one node are served in order. Two tasks that take the same keys one by one can block each other until
    /// they time out. Locks are advisory: their keys are just names, and do not stop anyone from writing a row.
    pub fn lock(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> Locking {
        self.locking(
            LOCKS,
            keys.into_iter().map(Into::into).collect(),
            starlings_replication::home(self.node()),
        )
    }

    /// Like [`Tables::lock`], but the lock expires after `time` unless it is [extended](Lock::extend), so that a holder
    /// that hangs cannot keep it.
    pub fn lease(
        &self,
        keys: impl IntoIterator<Item = impl Into<String>>,
        time: Duration,
    ) -> Locking {
        Locking { time: Some(time), ..self.lock(keys) }
    }

    pub(crate) fn locking(&self, table: &'static str, keys: Vec<String>, pid: AnyPid) -> Locking {
        Locking { tables: self.clone(), table, keys, pid, wait: LOCK_WAIT_DEFAULT, time: None }
    }
}

impl Locking {
    /// Limits the total time spent waiting, whether for keys that are held or for a quorum. The request is retried
    /// within that time, so a long timeout can outlast an outage.
    ///
    /// With zero, one full attempt is made, which can take as long as a transaction. That attempt first waits for keys
    /// that this node is still releasing. Any other timeout is strict, so the request fails if a commit takes longer.
    pub fn timeout(mut self, wait: Duration) -> Self {
        self.wait = wait.min(FAR_FUTURE);
        self
    }

    async fn take(self) -> Result<Lock, TableError> {
        let first = self.keys.first().ok_or(TableError::BadName)?.as_bytes();
        TableError::check_size(counted::LOCK_KEYS, self.keys.len(), WRITES_MAX)?;
        self.keys.iter().try_for_each(|key| check_sizes(key.as_bytes(), None))?;
        look_for_stores(&self.tables);
        let lock = if let Some(database) = self.tables.database() {
            self.take_in(database).await?
        } else if self.wait.is_zero() {
            self.own_releases().await?;
            self.try_once(first).await?
        } else {
            let mut busy = None;
            let outcome = timeout(self.wait, self.keep_trying(first, &mut busy)).await;
            outcome.map_err(|_| self.why_not_granted(busy))??
        };
        if let Some(time) = self.time {
            lock.end_after(time);
        }
        Ok(lock)
    }

    /// Returns only with the lock, or with an error that waiting does not cure. Notes the last holder that was in the way.
    async fn keep_trying(
        &self,
        first: &[u8],
        busy: &mut Option<TableError>,
    ) -> Result<Lock, TableError> {
        let mut blocker = None;
        loop {
            // A waiter asks nobody while this replica shows a holder. It stays at the front until another key is in its way, so it
            // keeps nobody from a key that is free.
            *busy = self.busy().or_else(|| busy.take());
            let key = self.taken().or(blocker).unwrap_or(first);
            let waiter = self.tables.shared().waiters.join(self.table, key);
            let _front = waiter.reach_front().await;
            if blocker.take().is_some() {
                let is_free = |view: &View| view.rows.get(self.table, key).is_none();
                // If this fails, so does the next attempt.
                let _ = self.tables.until_changed(self.table, key, is_free).await;
            }
            loop {
                waiter.until(|| !self.is_taken(key)).await;
                if !self.is_taken(key) && self.taken().is_some() {
                    break;
                }
                match self.try_once(first).await {
                    Err(TableError::Busy { key: taken, node }) => {
                        *busy = Some(TableError::Busy { key: taken.clone(), node });
                        // A guest has no replica that would show the release.
                        if self.tables.is_guest() {
                            blocker = self
                                .keys
                                .iter()
                                .map(String::as_bytes)
                                .find(|key| *key == taken.as_bytes());
                            break;
                        }
                    }
                    Err(
                        TableError::NoQuorum(_) | TableError::Contended | TableError::Overloaded,
                    ) => {}
                    outcome => return outcome,
                }
            }
        }
    }

    /// The error of a claim whose time is over. Without a leader, the holder that this replica shows may be long gone.
    fn why_not_granted(&self, earlier: Option<TableError>) -> TableError {
        let busy = self.busy().or(earlier).filter(|_| self.tables.voters().leader.is_some());
        busy.unwrap_or_else(|| self.tables.trouble())
    }

    async fn try_once(&self, first: &[u8]) -> Result<Lock, TableError> {
        let table = Arc::<str>::from(self.table);
        let pid = encode_kept(&self.pid).map_err(TableError::BadValue)?;
        let claim = self.tables.run(Strategy::default(), |tx| {
            for key in &self.keys {
                if let Some(row) = tx.row(&table, key.as_bytes().to_vec()) {
                    return Err(self.held_by(key, &row));
                }
            }
            for key in &self.keys {
                tx.write(&table, key.as_bytes().to_vec(), Some(pid.clone()));
            }
            tx.is_owned = true;
            Ok(())
        });
        match claim.await {
            Ok(Finished { held, .. }) => {
                let (token, holder) = held.ok_or(TableError::LockLost)?;
                Ok(Lock::granted(holder, token, self.table, first.to_vec()))
            }
            // Its rows are released if they come about, so the caller has nothing to settle.
            Err(TableError::Unknown(_) | TableError::Forgotten) => Err(self.tables.trouble()),
            Err(error) => Err(error),
        }
    }

    /// Waits until none of the keys has a row that this node has given up.
    async fn own_releases(&self) -> Result<(), TableError> {
        let deadline = Instant::now() + WAIT_MAX;
        let mut wanted = Wanted::default();
        for key in &self.keys {
            wanted.add_key(self.table, key.as_bytes());
        }
        let source = self.tables.source(&wanted).await?;
        let is_released = |key: &&[u8]| {
            source.view.rows.get(self.table, key).is_some_and(|row| self.is_released(row))
        };
        let released: Vec<_> = self.keys.iter().map(String::as_bytes).filter(is_released).collect();
        drop(source);
        for key in released {
            let is_settled = |view: &View| {
                !view.rows.get(self.table, key).is_some_and(|row| self.is_released(row))
            };
            let gone = timeout_at(deadline, self.tables.until_changed(self.table, key, is_settled));
            gone.await.unwrap_or_else(|_| Err(self.tables.trouble()))?;
        }
        Ok(())
    }

    /// Whether a row is that of a lock that this node has dropped or lost, or of an actor here that has exited.
    fn is_released(&self, row: &Row) -> bool {
        let Ok(pid) = self.tables.holder_of(row) else { return false };
        let is_kept = row.owner().is_some_and(|it| self.tables.shared().holders.has(it.holder));
        let has_exited = self.table == NAMES && !self.tables.node().is_alive(&pid);
        pid.is_local() && (!is_kept || has_exited) && !self.tables.has_left()
    }

    /// The row of a key in this node's replica, unless the replica will not change any more.
    fn row(&self, key: &[u8]) -> Option<Row> {
        let view = self.tables.shared().view.load();
        view.as_ref()?.rows.get(self.table, key).filter(|_| !self.tables.has_left()).cloned()
    }

    fn is_taken(&self, key: &[u8]) -> bool {
        self.row(key).is_some()
    }

    fn taken(&self) -> Option<&[u8]> {
        self.keys.iter().map(String::as_bytes).find(|key| self.is_taken(key))
    }

    /// The error for the first key that this node's replica shows as taken.
    fn busy(&self) -> Option<TableError> {
        self.keys.iter().find_map(|key| Some(self.held_by(key, &self.row(key.as_bytes())?)))
    }

    fn held_by(&self, key: &str, row: &Row) -> TableError {
        match self.tables.holder_of(row) {
            Ok(pid) => TableError::Busy { key: key.to_owned(), node: pid.node().clone() },
            Err(error) => error,
        }
    }
}

impl IntoFuture for Locking {
    type Output = Result<Lock, TableError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    /// # Errors
    /// After the timeout, `Busy` if a key was held, and otherwise `NoQuorum`. `BadName` if there are no keys. Also the
    /// errors of a transaction, except `Unknown`.
    ///
    /// # Cancel safety
    /// If the lock is granted after the future was dropped, it is released.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.take())
    }
}
