//! The open connections of a pool.
//!
//! Callers wait in order for any connection, whether it is returned or new. While the server accepts logins, one is made for each
//! caller that waits; otherwise one at a time, with a backoff. A failed login fails the callers only if no connection is open, so a
//! server that is at its connection limit only makes them wait.
//!
//! Invariant: a new connection first ends the statements that have timed out, so their backends cannot pile up in the server.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::services::RetryPolicy;
use starlings_tables::store::DatabaseError;
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::connection::Connection;
use crate::settings::Settings;

/// How long a connection stays open without use, unless it is the only idle one. Other nodes may need its place in the server.
const IDLE_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Connections {
    /// The one that was used last is last.
    idle: Mutex<Vec<Pooled>>,
    returned: Notify,
    /// Held by the first caller that waits.
    front: tokio::sync::Mutex<()>,
    /// Held during a login, and during the pause before it.
    failure: Arc<tokio::sync::Mutex<Option<FailedLogin>>>,
    /// Each open connection has a clone.
    open: Arc<()>,
    /// Each caller that waits has a clone.
    waiting: Arc<()>,
}

pub(super) struct Pooled {
    pub(super) connection: Connection,
    used_at: Instant,
    _open: Arc<()>,
}

/// The latest login, and how many have failed in a row before it.
struct FailedLogin {
    error: DatabaseError,
    began: Instant,
    earlier_count: u32,
}

impl Connections {
    /// Waits for a connection, without a time limit. The caller must hold one of the pool's permits, which bound their number.
    /// Only the failure of a login that is later than `began` counts.
    pub(super) async fn take(
        self: &Arc<Self>,
        settings: &Arc<Settings>,
        began: Instant,
    ) -> Result<Pooled, DatabaseError> {
        let _waiting = Arc::clone(&self.waiting);
        let _front = self.front.lock().await;
        loop {
            if let Some(pooled) = self.idle.lock().pop() {
                return Ok(pooled);
            }
            let failure = tokio::select! {
                biased;
                () = self.returned.notified() => continue,
                failure = Arc::clone(&self.failure).lock_owned() => failure,
            };
            match &*failure {
                _ if !self.idle.lock().is_empty() => {}
                Some(it) if it.began >= began && !self.has_any() => return Err(it.error.clone()),
                _ => drop(tokio::spawn(Arc::clone(self).log_in(Arc::clone(settings), failure))),
            }
        }
    }

    pub(super) fn put(&self, pooled: Pooled) {
        self.idle.lock().push(Pooled { used_at: Instant::now(), ..pooled });
        self.returned.notify_one();
        self.close_unused();
    }

    pub(super) fn has_any(&self) -> bool {
        Arc::strong_count(&self.open) > 1
    }

    pub(super) fn close_idle(&self) {
        self.idle.lock().clear();
    }

    pub(super) fn close_unused(&self) {
        let mut idle = self.idle.lock();
        while matches!(&**idle, [oldest, _, ..] if oldest.used_at.elapsed() >= IDLE_TIME) {
            idle.remove(0);
        }
    }

    async fn log_in(
        self: Arc<Self>,
        settings: Arc<Settings>,
        mut failure: OwnedMutexGuard<Option<FailedLogin>>,
    ) {
        let earlier_count = failure.as_ref().map_or(0, |it| it.earlier_count.saturating_add(1));
        if let Some(FailedLogin { began, .. }) = *failure {
            let pause = RetryPolicy::TRANSIENT.pause(earlier_count);
            sleep_until(began + pause).await;
        }
        let began = Instant::now();
        let is_accepting = failure.is_none() && self.has_any();
        let count = if is_accepting { Arc::strong_count(&self.waiting) - 1 } else { 1 };
        let open_one = |_| Arc::clone(&self).open_one(Arc::clone(&settings));
        let mut logins: JoinSet<_> = (0..count).map(open_one).collect();
        let mut error = None;
        while let Some(outcome) = logins.join_next().await {
            error = match outcome {
                // The caller's own statement has not been sent.
                Ok(Err(DatabaseError::Unanswered(why))) => Some(DatabaseError::Unavailable(why)),
                Ok(Err(error)) => Some(error),
                _ => error,
            };
        }
        *failure = error.map(|error| FailedLogin { error, began, earlier_count });
        // No caller gets this error.
        if let Some(it) = failure.as_ref().filter(|_| earlier_count == 0 && self.has_any()) {
            tracing::warn!(error = %it.error, "cannot open another connection to PostgreSQL");
        }
    }

    async fn open_one(self: Arc<Self>, settings: Arc<Settings>) -> Result<(), DatabaseError> {
        let mut connection = Connection::open(&settings).await?;
        connection.end_abandoned_statements().await?;
        connection.refresh(&settings).await?;
        self.put(Pooled { connection, used_at: Instant::now(), _open: Arc::clone(&self.open) });
        Ok(())
    }
}
