//! Locks: rows that go with the session of their node. Taking several is one transaction, and nobody holds some of them
//! while it waits for the others.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings_runtime::{Alarm, AnyPid, BoxFuture, Node, Plain, encode_kept};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::catalog::{LOCKS, NAMES};
use crate::effects::micros;
use crate::error::TableError;
use crate::proto::row::Row;
use crate::proto::{View, WAIT_MAX};
use crate::service::Tables;
use crate::transaction::{Tx, WRITES_MAX, check_sizes};

/// How long a lock is waited for by default. 30 s: longer than the lock of a node that was killed stays.
const LOCK_WAIT_DEFAULT: Duration = Duration::from_secs(30);

/// Replaces a time that no clock can represent: some thirty years.
const FAR: Duration = Duration::from_secs(1_000_000_000);

/// Rises with each grant of a key. A store outside of the tables keeps the greatest that it has seen, and refuses writes
/// with a lower one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Token {
    /// When the group began, in microseconds since 1970. It rises when a group is reformed, or founded anew.
    pub epoch: u64,
    /// The version of the lock's rows.
    pub version: u64,
}

/// A lock that was granted. Cheap to clone; it is released when the last clone is dropped.
///
/// It is lost 8 s after its node last reached a quorum, and nobody else gets it before 11 s are over. A holder can be suspended
/// between a look at [`Lock::is_held`] and its next step. So only [`Tx::holds`], and stores that compare the
/// [`Token`], exclude others for certain.
#[derive(Debug, Clone)]
#[must_use = "the lock is released when it is dropped"]
pub struct Lock(Arc<Granted>);

#[derive(Debug)]
struct Granted {
    holder: Holder,
    token: Token,
    /// The table, and the first of its keys there: all come and go together.
    row: (&'static str, Vec<u8>),
    /// When a lease runs out, in microseconds of the machine, and what ends it then.
    until: AtomicU64,
    alarm: Alarm,
}

/// A lock that is asked for. Set its options, then await it.
#[derive(Debug)]
#[must_use = "a lock is not taken until it is awaited"]
pub struct Locking {
    tables: Tables,
    table: &'static str,
    keys: Vec<String>,
    /// The actor that others see as the holder.
    pid: AnyPid,
    wait: Duration,
    time: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Hold {
    Held,
    Released,
    Lost,
}

/// The rows of one write, from before its outcome. Its drop releases them.
#[derive(Debug)]
pub(crate) struct Holder {
    tables: Tables,
    number: u64,
    hold: watch::Receiver<Hold>,
}

/// What this node holds.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// Each with its first key, once it is granted.
    by_number: Mutex<BTreeMap<u64, (watch::Sender<Hold>, String)>>,
    /// The end of the lease of the session, in microseconds of the machine.
    lease: AtomicU64,
    /// The strong names that actors of this node have.
    names: Mutex<BTreeMap<Vec<u8>, Weak<Granted>>>,
}

impl Tables {
    /// Asks for a lock on some keys, all at once or none. Awaiting it waits until all are free, for 30 s by default.
    /// Waiters of different nodes are served in no order, and a task that holds a key waits for it like any other.
    pub fn lock(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> Locking {
        self.locking(
            LOCKS,
            keys.into_iter().map(Into::into).collect(),
            starlings_replication::home(self.node()),
        )
    }

    /// As [`Tables::lock`], for a lock that is lost after `time` unless it is [extended](Lock::extend): a holder that hangs
    /// does not keep it.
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

    /// The lock on a strong name that an actor of this node has.
    #[must_use]
    pub fn strong_lock(&self, name: &str) -> Option<Lock> {
        let granted =
            self.shared().holders.names.lock().get(name.as_bytes()).and_then(Weak::upgrade);
        granted.map(Lock).filter(Lock::is_held)
    }

    /// The pid in the row of a lock or a name.
    pub(crate) fn holder_of(&self, row: &Row) -> Result<AnyPid, TableError> {
        self.node().read_kept(row.value(), row.form()).map_err(TableError::BadValue)
    }
}

impl Locking {
    /// Sets how long to wait for keys that are taken. With zero, one try is made.
    pub fn timeout(mut self, wait: Duration) -> Self {
        self.wait = wait.min(FAR);
        self
    }

    /// Whether a key is to be waited for: this node's copy shows a holder, and may still change.
    fn is_taken(&self, key: &[u8]) -> bool {
        let view = self.tables.shared().view.load();
        view.as_ref().is_some_and(|view| view.rows.get(self.table, key).is_some())
            && !self.tables.has_left()
    }

    fn taken(&self) -> Option<&[u8]> {
        self.keys.iter().map(String::as_bytes).find(|key| self.is_taken(key))
    }

    async fn take(self) -> Result<Lock, TableError> {
        let (tables, table) = (&self.tables, Arc::<str>::from(self.table));
        let first = self.keys.first().ok_or(TableError::BadName)?.as_bytes().to_vec();
        TableError::check_size("keys of a lock", self.keys.len(), WRITES_MAX)?;
        self.keys.iter().try_for_each(|key| check_sizes(key.as_bytes(), None))?;
        let (pid, deadline) =
            (encode_kept(&self.pid).map_err(TableError::BadValue)?, Instant::now() + self.wait);
        let claim = |tx: &mut Tx<'_>| {
            for key in &self.keys {
                if let Some(row) = tx.row(&table, key.as_bytes().to_vec()) {
                    return Err(TableError::Busy {
                        key: key.clone(),
                        node: tables.holder_of(&row)?.node().clone(),
                    });
                }
            }
            self.keys
                .iter()
                .for_each(|key| tx.write(&table, key.as_bytes().to_vec(), Some(pid.clone())));
            tx.is_owned = true;
            Ok(())
        };
        let (token, holder) = 'lines: loop {
            // A waiter asks nobody while this copy shows a holder. Its turn lasts until another key is in its way: it
            // keeps nobody from a key that is free.
            let key = self.taken().unwrap_or(&first);
            let waiter = tables.shared().waiters.join(self.table, key);
            let _turn = waiter.turn(deadline).await;
            loop {
                waiter.until(deadline, || !self.is_taken(key)).await;
                if !self.is_taken(key) && self.taken().is_some() && Instant::now() < deadline {
                    break;
                }
                match tables.run(claim).await {
                    Ok(((), held)) => break 'lines held.ok_or(TableError::LockLost)?,
                    Err(TableError::Busy { .. } | TableError::Contended)
                        if Instant::now() < deadline => {}
                    // Its rows are released if they come about, so the caller has nothing to settle.
                    Err(TableError::Unknown(_) | TableError::Forgotten) => {
                        return Err(tables.trouble());
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        tables.shared().holders.name(holder.number, &first);
        let (until, alarm) = (AtomicU64::new(u64::MAX), Alarm::default());
        let lock =
            Lock(Arc::new(Granted { holder, token, row: (self.table, first), until, alarm }));
        if self.table == NAMES {
            tables
                .shared()
                .holders
                .names
                .lock()
                .insert(lock.0.row.1.clone(), Arc::downgrade(&lock.0));
        }
        self.time.inspect(|time| lock.end_after(*time));
        Ok(lock)
    }
}

impl IntoFuture for Locking {
    type Output = Result<Lock, TableError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    /// # Errors
    /// `Busy` when the time is over; `BadName` without keys; and those of a transaction, but for `Unknown`.
    ///
    /// # Cancel safety
    /// A lock that is granted after all is released.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.take())
    }
}

impl Lock {
    /// Its token.
    #[must_use]
    pub fn token(&self) -> Token {
        self.0.token
    }

    /// Whether nobody else can have it at this moment.
    #[must_use]
    pub fn is_held(&self) -> bool {
        let Granted { holder: Holder { tables, hold, .. }, until, .. } = &*self.0;
        // The lease first: a later one is set after the loss of this lock.
        let end = tables
            .shared()
            .holders
            .lease
            .load(Ordering::Acquire)
            .min(until.load(Ordering::Acquire));
        *hold.borrow() == Hold::Held && micros(tables.driver().now()) < end
    }

    /// Waits until it is not held any more: what `select!` ends the work by.
    pub async fn lost(&self) {
        self.ended().await;
    }

    pub(crate) async fn ended(&self) -> Hold {
        let mut hold = self.0.holder.hold.clone();
        hold.wait_for(|hold| *hold != Hold::Held).await.map_or(Hold::Lost, |hold| *hold)
    }

    /// Has it be lost after `time` from now on, in place of the time that it had.
    ///
    /// # Errors
    /// `LockLost`.
    pub fn extend(&self, time: Duration) -> Result<(), TableError> {
        self.is_held().then(|| self.end_after(time)).ok_or(TableError::LockLost)
    }

    fn end_after(&self, time: Duration) {
        let (time, granted, tables) =
            (time.min(FAR), Arc::downgrade(&self.0), &self.0.holder.tables);
        self.0.until.store(micros(tables.driver().now() + time), Ordering::Release);
        self.0.alarm.set_on(
            &tables.node().service_thread(),
            Some(Instant::now() + time),
            move || {
                granted.upgrade().inspect(|granted| granted.holder.release(Hold::Lost));
            },
        );
    }

    /// Releases it, also for its clones, and waits until the group has agreed on that.
    ///
    /// # Errors
    /// `NoQuorum` after 5 s. It is not held any more, and others get it once there is a quorum.
    pub async fn unlock(self) -> Result<(), TableError> {
        let tables = &self.0.holder.tables;
        self.0.holder.release(Hold::Released);
        let waiter = tables.shared().waiters.join(self.0.row.0, &self.0.row.1);
        let is_gone = || tables.view().is_ok_and(|view| !self.is_in(&view));
        waiter
            .until(Instant::now() + WAIT_MAX, is_gone)
            .await
            .then_some(())
            .ok_or_else(|| tables.trouble())
    }

    fn is_in(&self, view: &View) -> bool {
        let Granted { row: (table, key), token, .. } = &*self.0;
        view.group.began == token.epoch
            && view.rows.get(table, key).is_some_and(|row| row.version() == token.version)
    }
}

impl Tx<'_> {
    /// Has the transaction be committed only while nobody else has got this lock.
    ///
    /// # Errors
    /// `LockLost`.
    pub fn holds(&mut self, lock: &Lock) -> Result<(), TableError> {
        let (table, key) = &lock.0.row;
        self.row(&(*table).into(), key.clone());
        let is_held = *lock.0.holder.hold.borrow() == Hold::Held && lock.is_in(self.view);
        if is_held { Ok(()) } else { Err(TableError::LockLost) }
    }
}

impl Holder {
    /// For a write that has just got its number. The machine is locked.
    pub(crate) fn new(tables: &Tables, number: u64) -> Self {
        let (sender, hold) = watch::channel(Hold::Held);
        tables.shared().holders.by_number.lock().insert(number, (sender, String::new()));
        Self { tables: tables.clone(), number, hold }
    }

    fn release(&self, hold: Hold) {
        self.tables.shared().holders.end(self.number, hold);
        self.tables.driver().apply(|state, now, outbox| {
            state.release(self.number);
            state.step(now, outbox);
        });
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.release(Hold::Released);
    }
}

impl Drop for Granted {
    fn drop(&mut self) {
        let mut names = self.holder.tables.shared().holders.names.lock();
        if self.row.0 == NAMES && names.get(&self.row.1).is_some_and(|it| it.strong_count() == 0) {
            names.remove(&self.row.1);
        }
    }
}

impl Holders {
    pub(crate) fn on_lease(&self, until: Duration) {
        self.lease.store(micros(until), Ordering::Release);
    }

    pub(crate) fn on_lost(&self, node: &Node, number: u64) {
        if let Some(key) = self.end(number, Hold::Lost).filter(|_| !node.is_leaving()) {
            tracing::warn!(node = %node.name(), key = %Plain(&key), "a lock or a strong name is lost: its lease was not renewed");
        }
    }

    fn name(&self, number: u64, key: &[u8]) {
        if let Some((_, name)) = self.by_number.lock().get_mut(&number) {
            *name = String::from_utf8_lossy(key).into_owned();
        }
    }

    /// Gives the first key of what has ended.
    fn end(&self, number: u64, hold: Hold) -> Option<String> {
        let (holder, key) = self.by_number.lock().remove(&number)?;
        holder.send_replace(hold);
        Some(key)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.version)
    }
}
