//! Locks and strong names in a [store](crate::store). Of the tasks of one node that wait for a key, only the first polls.

use std::sync::Arc;

use starlings_runtime::AnyPid;
use starlings_runtime::internal::services::{NodeForServices, RetryPolicy, encode_kept};
use tokio::time::timeout;

use super::{Hold, Holder, Lock, Locking};
use crate::database::{Database, Purpose};
use crate::error::{TableError, counted};
use crate::proto::WAIT_MAX;
use crate::service::Tables;
use crate::store::{Acquired, Claim, ClaimId, DatabaseError, HeldKey, LockSpace};
use crate::table::catalog::{LOCKS, NAMES};
use crate::transaction::TRANSACTION_BYTES_MAX;

impl Locking {
    pub(super) async fn take_in(&self, database: &Arc<Database>) -> Result<Lock, TableError> {
        let bytes = self.keys.iter().map(String::len).sum();
        TableError::check_size(counted::TRANSACTION_BYTES, bytes, TRANSACTION_BYTES_MAX)?;
        if self.wait.is_zero() {
            return self.try_once_in(database).await;
        }
        let mut obstacle = None;
        let outcome = timeout(self.wait, self.keep_trying_in(database, &mut obstacle)).await;
        match (outcome, obstacle) {
            (Ok(outcome), _) => outcome,
            (Err(_), Some(obstacle)) => Err(obstacle),
            (Err(_), None) => Err(self.why_still_waiting(database).await),
        }
    }

    /// The error of a claim that has waited behind others of this node for all of its time.
    async fn why_still_waiting(&self, database: &Database) -> TableError {
        let key = self.keys.first().map_or("", String::as_str);
        let holder =
            timeout(RetryPolicy::TRANSIENT.max, database.store.holder(self.space(), key)).await;
        match holder {
            Ok(Ok(Some(held))) => self.busy_with(held),
            Ok(Ok(None)) => {
                TableError::Busy { key: key.to_owned(), node: self.tables.node().name().clone() }
            }
            Ok(Err(_)) | Err(_) => database.trouble(),
        }
    }

    async fn keep_trying_in(
        &self,
        database: &Arc<Database>,
        obstacle: &mut Option<TableError>,
    ) -> Result<Lock, TableError> {
        let mut key = self.keys.first().cloned().unwrap_or_default();
        loop {
            let waiter = self.tables.shared().waiters.join(self.table, key.as_bytes());
            let _front = waiter.reach_front().await;
            for attempts in 0.. {
                let released = waiter.woken();
                match self.try_once_in(database).await {
                    Err(error @ (TableError::Busy { .. } | TableError::NoQuorum(_))) => {
                        *obstacle = Some(error);
                    }
                    outcome => return outcome,
                }
                let _ = timeout(RetryPolicy::TRANSIENT.pause(attempts), released).await;
                // Its place in the line must not keep others from a key that is free.
                if let Some(TableError::Busy { key: other, .. }) = obstacle.as_ref()
                    && *other != key
                {
                    key.clone_from(other);
                    break;
                }
            }
        }
    }

    /// Keys that this node is still releasing do not count as taken.
    async fn try_once_in(&self, database: &Arc<Database>) -> Result<Lock, TableError> {
        loop {
            let (id, holder) = self.begin_claim(database).await?;
            let mut keys = self.keys.clone();
            keys.sort_unstable();
            keys.dedup();
            let (pid, _) = encode_kept(&self.pid).map_err(TableError::BadValue)?;
            let claim = Claim { id, space: self.space(), keys, holder: pid };
            // If the outcome is unknown, dropping the holder releases the keys.
            match database
                .once(Purpose::Claim, database.store.acquire(&claim))
                .await
                .map_err(DatabaseError::into_read_error)?
            {
                Acquired::Granted(token) => {
                    let first = self.keys.first().cloned().unwrap_or_default();
                    let lock = Lock::granted(holder, token, self.table, first.into_bytes());
                    return if lock.is_held() { Ok(lock) } else { Err(database.trouble()) };
                }
                Acquired::Busy(held) => {
                    database.holders.end(id.number, Hold::Released);
                    if !self.is_given_up(database, &held) {
                        return Err(self.busy_with(held));
                    }
                    database.holders.end(held.claim.number, Hold::Released);
                    database
                        .begin()
                        .insist(Purpose::Release, || database.store.release(held.claim))
                        .await?;
                }
            }
        }
    }

    async fn begin_claim(&self, database: &Arc<Database>) -> Result<(ClaimId, Holder), TableError> {
        if !database.has_session() {
            timeout(WAIT_MAX, database.ready(self.tables.node()))
                .await
                .map_err(|_| database.trouble())??;
        }
        database.begin_claim(&self.tables).ok_or_else(|| database.trouble())
    }

    /// Whether a key belongs to a lock that this node has dropped, or to an actor here that has exited.
    fn is_given_up(&self, database: &Database, held: &HeldKey) -> bool {
        let has_exited =
            |pid: AnyPid| held.space == LockSpace::Names && !self.tables.node().is_alive(&pid);
        database.is_own(held.claim)
            && (!database.holders.has(held.claim.number)
                || self.tables.holder_in(held).is_ok_and(has_exited))
    }

    fn busy_with(&self, held: HeldKey) -> TableError {
        match self.tables.holder_in(&held) {
            Ok(pid) => TableError::Busy { key: held.key, node: pid.node().clone() },
            Err(error) => error,
        }
    }

    fn space(&self) -> LockSpace {
        if self.table == NAMES { LockSpace::Names } else { LockSpace::Locks }
    }
}

impl Tables {
    pub(crate) fn holder_in(&self, held: &HeldKey) -> Result<AnyPid, TableError> {
        self.node().read_kept(&held.holder, 0).map_err(TableError::BadValue)
    }
}

impl Lock {
    /// Identifies the lock in its [store](crate::store), so that the store can fence the program's own transactions. Returns
    /// `None` if the lock is kept in the tables.
    #[must_use]
    pub fn claim(&self) -> Option<ClaimId> {
        let Holder { number, session, .. } = self.0.holder;
        session.map(|session| ClaimId { session, number })
    }

    pub(super) async fn unlock_in(
        &self,
        database: &Database,
        claim: ClaimId,
    ) -> Result<(), TableError> {
        database.holders.end(claim.number, Hold::Released);
        database.begin().insist(Purpose::Release, || database.store.release(claim)).await?;
        let (table, key) = &self.0.row;
        self.0.holder.tables.shared().waiters.wake(table, key);
        Ok(())
    }
}

impl Holder {
    pub(crate) fn in_database(tables: &Tables, claim: ClaimId) -> Self {
        let mut holder = Self::new(tables, claim.number);
        holder.session = Some(claim.session);
        holder
    }

    /// Tries once. If that fails, the next renewal of the session releases the keys.
    pub(super) fn release_in_database(&self, claim: ClaimId, hold: Hold) {
        let tables = self.tables.clone();
        let Some(database) = tables.database().cloned() else { return };
        let Some(key) = database.holders.end(claim.number, hold) else { return };
        self.tables.node().run(async move {
            if database.once(Purpose::Release, database.store.release(claim)).await.is_ok() {
                tables.shared().waiters.wake(LOCKS, key.as_bytes());
            }
        });
    }
}
