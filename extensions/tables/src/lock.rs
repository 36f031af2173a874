//! Locks: rows that go with the session of their node. Taking several is one transaction, and nobody holds some of them
//! while it waits for the others. [`claim`] takes them, and [`in_database`] does so in a [store](crate::store).

mod claim;
mod in_database;
mod strong_names;
pub(crate) mod suspension;
pub(crate) mod waiters;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{Alarm, FAR_FUTURE, NodeForServices};
use starlings_runtime::{AnyPid, Escaped, Node};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::error::TableError;
use crate::proto::row::Row;
use crate::proto::{View, WAIT_MAX};
use crate::replica::effects::micros;
use crate::service::Tables;
use crate::store::ClaimId;
use crate::table::catalog::NAMES;
use crate::transaction::Tx;
pub use claim::Locking;
pub use strong_names::{HeldStrongNames, install_strong_names};
use suspension::{Lease, Validity, suspended};

/// A fencing token, which increases each time a key's lock is granted.
///
/// An external store should remember the highest token that it has seen, and reject writes that carry a lower one.
///
/// Tokens are compared by `epoch` first. A Raft group that is formed anew takes its epoch from the wall clock, so do
/// not set that clock back, or new tokens could be lower than old ones.
#[doc(alias("fencing token"))]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Token {
    /// When the Raft group was formed, in microseconds since 1970. It increases when the group is reformed or created
    /// anew.
    pub epoch: u64,
    /// The version of the lock's rows.
    pub version: u64,
}

/// A distributed lock that this node holds. `node.lock(keys)` and [`Tables::lock`] acquire one.
///
/// Use a lock when two nodes doing the same work at once would cause harm. To update rows, use a
/// [transaction](Tables::transaction) instead. Give every node the same voters or database, because a node whose tables
/// are [alone](crate::TablesConfig::alone) grants locks by itself.
///
/// Cloning is cheap, and the lock is released when the last clone is dropped. The lock of a strong name is an
/// exception: it stays with its actor.
///
/// A lock is lost 8 s after its node last reached a quorum, and no other node can acquire it until 11 s after that
/// contact. A holder can be paused between checking [`Lock::is_held`] and its next step. So mutual exclusion is
/// guaranteed only by [`Tx::holds`], and by external stores that check the fencing token ([`Token`]).
///
/// The 3 s between the loss of a lock and its next grant allow for clocks that run up to 10% fast or slow. A lock
/// survives a change of the Raft leader if its node can renew it in time, and a new leader waits 11 s before it frees
/// any lock that is not renewed.
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/lock.md"))]
#[doc(alias("mutex", "distributed lock", "lease", "fencing"))]
#[derive(Debug, Clone)]
#[must_use = "dropping this releases a lock immediately; for a strong name, which stays with its actor, `let _ =` is fine"]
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
    /// Set if the rows are in a database.
    session: Option<u64>,
    hold: watch::Receiver<Hold>,
}

/// What this node holds.
#[derive(Debug, Default)]
pub(crate) struct Holders {
    /// Each with its first key, once it is granted.
    by_number: Mutex<OrdMap<u64, (watch::Sender<Hold>, String)>>,
    /// The lease of the session.
    lease: Mutex<Lease>,
    /// The strong names that actors of this node have.
    names: Mutex<OrdMap<Vec<u8>, Weak<Granted>>>,
}

impl Tables {
    /// Returns the lock behind a strong name, if an actor on this node has that name.
    #[must_use]
    pub fn strong_lock(&self, name: &str) -> Option<Lock> {
        let granted = self.holders().names.lock().get(name.as_bytes()).and_then(Weak::upgrade);
        granted.map(Lock).filter(Lock::is_held)
    }

    fn holders(&self) -> &Holders {
        self.database().map_or_else(|| &self.shared().holders, |database| &database.holders)
    }

    /// Waits until a condition on the row of a lock or a name holds. It may fail on a guest, which asks the leader.
    async fn until_changed(
        &self,
        table: &'static str,
        key: &[u8],
        holds: impl Fn(&View) -> bool,
    ) -> Result<(), TableError> {
        loop {
            let waiter = self.shared().waiters.join(table, key);
            waiter.until(|| self.is_guest() || self.view().is_ok_and(|view| holds(&view))).await;
            let view = self.view_of_key(table, key).await?;
            match view.rows.get(table, key).filter(|_| !holds(&view)).map(Row::version) {
                Some(version) => self.wait_for_removal(table, key, version).await,
                None => return Ok(()),
            }
        }
    }

    /// The pid in the row of a lock or a name.
    pub(crate) fn holder_of(&self, row: &Row) -> Result<AnyPid, TableError> {
        self.node().read_kept(row.value(), row.form()).map_err(TableError::BadValue)
    }
}

impl Lock {
    /// The lock for rows that were just committed. `key` is the first of their keys.
    fn granted(holder: Holder, token: Token, table: &'static str, key: Vec<u8>) -> Self {
        let tables = holder.tables.clone();
        let holders = tables.holders();
        holders.name(holder.number, &key);
        let until = AtomicU64::new(u64::MAX);
        let granted = Granted { holder, token, row: (table, key), until, alarm: Alarm::default() };
        let lock = Self(Arc::new(granted));
        if table == NAMES {
            holders.names.lock().insert(lock.0.row.1.clone(), Arc::downgrade(&lock.0));
        }
        lock
    }

    /// Returns the fencing token, which increases each time the lock is granted.
    ///
    /// A paused process can lose its lock without noticing. Send the token with every write to an external store, and have
    /// the store reject tokens lower than the highest it has seen.
    #[must_use]
    pub fn token(&self) -> Token {
        self.0.token
    }

    /// Whether the lock is still held, so that no one else can have it at this moment. On Linux and macOS, the check
    /// counts the time during which the machine was suspended. Elsewhere, if `Instant` stands still while the machine sleeps,
    /// the result can wrongly stay true for up to 8 s after it wakes.
    #[must_use]
    pub fn is_held(&self) -> bool {
        let Granted { holder, until, .. } = &*self.0;
        let now = holder.tables.driver().now();
        // The lease first: a later one is set after the loss of this lock.
        let lease = holder.tables.holders().check_lease(now);
        if lease == Validity::Overslept {
            // Otherwise the next renewal would bring the lock back.
            holder.release(Hold::Lost);
        }
        lease == Validity::Valid
            && *holder.hold.borrow() == Hold::Held
            && micros(now) < until.load(Ordering::Acquire)
    }

    /// Waits until the lock is no longer held. Use it in `select!` to abandon the work that the lock protects.
    pub async fn lost(&self) {
        self.ended().await;
    }

    pub(crate) async fn ended(&self) -> Hold {
        let mut hold = self.0.holder.hold.clone();
        hold.wait_for(|hold| *hold != Hold::Held).await.map_or(Hold::Lost, |hold| *hold)
    }

    /// Makes the lock expire `time` from now, replacing any earlier expiry.
    ///
    /// # Errors
    /// `LockLost`.
    pub fn extend(&self, time: Duration) -> Result<(), TableError> {
        self.is_held().then(|| self.end_after(time)).ok_or(TableError::LockLost)
    }

    fn end_after(&self, time: Duration) {
        let time = time.min(FAR_FUTURE);
        let granted = Arc::downgrade(&self.0);
        let tables = &self.0.holder.tables;
        self.0.until.store(micros(tables.driver().now() + time), Ordering::Release);
        self.0.alarm.set_on_platform(
            &tables.node().service_platform(),
            Some(Instant::now() + time),
            move || {
                if let Some(granted) = granted.upgrade() {
                    granted.holder.release(Hold::Lost);
                }
            },
        );
    }

    /// Releases the lock for all its clones, and waits until the release is committed.
    ///
    /// # Errors
    /// `NoQuorum` after 5 s. The lock is still given up, and others can acquire it once there is a quorum.
    pub async fn unlock(self) -> Result<(), TableError> {
        let tables = &self.0.holder.tables;
        if let Some((database, claim)) = tables.database().zip(self.claim()) {
            return self.unlock_in(database, claim).await;
        }
        self.0.holder.release(Hold::Released);
        let (table, key) = &self.0.row;
        let gone = tables.until_changed(table, key, |view| !self.is_in(view));
        timeout(WAIT_MAX, gone).await.unwrap_or_else(|_| Err(tables.trouble()))
    }

    fn is_in(&self, view: &View) -> bool {
        let Granted { row: (table, key), token, .. } = &*self.0;
        view.group.began == token.epoch
            && view.rows.get(table, key).is_some_and(|row| row.version() == token.version)
    }
}

impl Tx<'_> {
    /// Makes the transaction commit only if no one else has acquired this lock in the meantime.
    ///
    /// # Errors
    /// `LockLost`, or `OtherStore` if the lock is kept in a database.
    pub fn holds(&mut self, lock: &Lock) -> Result<(), TableError> {
        if lock.0.holder.session.is_some() {
            return Err(TableError::OtherStore);
        }
        let (table, key) = &lock.0.row;
        self.row(&(*table).into(), key.clone());
        self.check_fetched()?;
        let is_held = *lock.0.holder.hold.borrow() == Hold::Held && lock.is_in(self.view);
        if is_held { Ok(()) } else { Err(TableError::LockLost) }
    }
}

impl Holder {
    /// For a write that has just got its number. The machine is locked.
    pub(crate) fn new(tables: &Tables, number: u64) -> Self {
        let (sender, hold) = watch::channel(Hold::Held);
        tables.holders().by_number.lock().insert(number, (sender, String::new()));
        Self { tables: tables.clone(), number, session: None, hold }
    }

    fn release(&self, hold: Hold) {
        if let Some(session) = self.session {
            return self.release_in_database(ClaimId { session, number: self.number }, hold);
        }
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
        let mut names = self.holder.tables.holders().names.lock();
        if self.row.0 == NAMES && names.get(&self.row.1).is_some_and(|it| it.strong_count() == 0) {
            names.remove(&self.row.1);
        }
    }
}

impl Holders {
    pub(crate) fn on_lease(&self, node: &Node, until: Duration) {
        let mut lease = self.lease.lock();
        // With each renewal, so that an old suspension is not taken for a recent one.
        if let Some(tables) = node.find_extension::<Tables>() {
            lease.observe(tables.driver().now(), suspended());
        }
        lease.set(until);
    }

    /// Notes the suspensions so far, and judges the lease.
    fn check_lease(&self, now: Duration) -> Validity {
        let mut lease = self.lease.lock();
        lease.observe(now, suspended());
        lease.validity(now)
    }

    pub(crate) fn has_lease(&self, now: Duration) -> bool {
        self.check_lease(now) == Validity::Valid
    }

    pub(crate) fn lease_end(&self) -> Duration {
        self.lease.lock().until()
    }

    /// Extends the lease, unless it has ended: a lock that was seen as lost must not come back.
    pub(crate) fn prolong(&self, now: impl FnOnce() -> Duration, until: Duration) -> bool {
        let mut lease = self.lease.lock();
        let now = now();
        lease.observe(now, suspended());
        let is_valid = lease.validity(now) == Validity::Valid;
        if is_valid {
            lease.set(until);
        }
        is_valid
    }

    /// The numbers of all that is held or being claimed.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.by_number.lock().keys().copied().collect()
    }

    /// Whether the rows of a write are held or being claimed, and so are not being released.
    fn has(&self, number: u64) -> bool {
        self.by_number.lock().contains_key(&number)
    }

    pub(crate) fn on_lost(&self, node: &Node, number: u64) {
        if let Some(key) =
            self.end(number, Hold::Lost).filter(|key| !key.is_empty() && !node.is_leaving())
        {
            tracing::warn!(node = %node.name(), key = %Escaped(&key), "a lock or a strong name is lost: this node could not renew the lease in time");
        }
    }

    fn name(&self, number: u64, key: &[u8]) {
        if let Some((_, name)) = self.by_number.lock().get_mut(&number) {
            *name = String::from_utf8_lossy(key).into_owned();
        }
    }

    /// Ends a hold, and returns its first key.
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
