//! Answers the runtime before each message and reply, and runs the checks of [`ownership`](super::ownership).

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::BoxFuture;
use starlings_runtime::service::{Admission, Gate, HeldReply};
use tokio::time::{sleep, timeout};

use super::instance::Instance;
use super::ownership::{CHECK_WAIT_MAX, Decision, Role};
use crate::catalog::LIVES;
use crate::error::TableError;
use crate::proto::{HEARTBEAT, NoQuorumCause};

/// How long the exit of an instance waits for the removal of an owner row without a state. After that the removal
/// continues in the background. 1 s: an outage should not delay the exit for long, since no data depends on it.
const CLEANUP_WAIT_MAX: Duration = Duration::from_secs(1);

impl Gate for Instance {
    fn admit(self: Arc<Self>) -> Admission {
        let mut state = self.state.lock();
        // Under the lock, so that the view is not older than the instance's own takeover.
        if let Some(view) = &*self.tables.shared().view.load()
            && self.in_database.is_none()
        {
            state.ownership.on_seen(self.rows.owner_in(view));
        }
        // Before `decide`, which uses up the check that a message has passed.
        if state.output.is_full() && state.ownership.role() != Role::Replaced {
            return Admission::Wait;
        }
        let decision = state.ownership.decide(self.now(), || self.silence());
        drop(state);
        match decision {
            Decision::Begin => Admission::Open,
            Decision::StartCheck => {
                self.tables.node().run(Arc::clone(&self).drive_check());
                Admission::Wait
            }
            Decision::Wait => Admission::Wait,
            Decision::Exit => Admission::Replaced,
        }
    }

    fn changed(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.state.lock().output.is_full() {
                let _ = timeout(CHECK_WAIT_MAX, self.until(|state| !state.output.is_full())).await;
                return;
            }
            let wait = self
                .state
                .lock()
                .ownership
                .wait_left(self.now(), || self.silence())
                .min(CHECK_WAIT_MAX);
            let _ = timeout(wait, self.until(|state| !state.ownership.is_checking())).await;
        })
    }

    fn is_replaced(&self) -> bool {
        self.state.lock().ownership.role() == Role::Replaced
    }

    fn holds_replies(&self) -> bool {
        self.state.lock().output.holds_replies()
    }

    fn hold(&self, reply: HeldReply) {
        self.state.lock().output.hold(reply);
        self.release_replies();
    }

    fn close(self: Arc<Self>) -> BoxFuture<'static, ()> {
        if std::mem::replace(&mut self.state.lock().has_exited, true) {
            return Box::pin(std::future::ready(()));
        }
        if self.is_replaced() {
            tracing::info!(node = %self.tables.node().name(), pid = %self.pid,
                "stopping an actor because its saved state was removed or taken over by another instance");
        }
        let cleanup = self.tables.node().run(Arc::clone(&self).remove_unused_owner_row());
        Box::pin(async move {
            self.flushed().await;
            let _ = timeout(CLEANUP_WAIT_MAX, cleanup).await;
        })
    }
}

impl Instance {
    /// For how long this node has had no sign that it is catching up after an outage.
    fn silence(&self) -> Duration {
        if let Some(database) = self.tables.database() {
            return database.silence();
        }
        let driver = self.tables.driver();
        let now = driver.now();
        driver.read(|state| state.silence(now))
    }

    /// Reads the owner row, and tries until there is an answer. Checks that run at the same time share one linearizable
    /// read.
    async fn drive_check(self: Arc<Self>) {
        while !self.state.lock().has_exited {
            match self.check().await {
                Ok(true) => return self.changed.notify_waiters(),
                Err(TableError::NoQuorum(NoQuorumCause::Database(_))) => {
                    sleep(CHECK_WAIT_MAX / 2).await;
                }
                // The read has waited already.
                Ok(false) | Err(TableError::NoQuorum(_)) => {}
                Err(_) => sleep(HEARTBEAT).await,
            }
        }
    }

    /// Returns `false` if the row that it has read may be older than a takeover by this instance.
    async fn check(&self) -> Result<bool, TableError> {
        let sent_at = self.now();
        let takeovers = self.state.lock().takeovers;
        let owner = if let Some(stored) = &self.in_database {
            stored.owner(self.tables.node()).await?
        } else {
            self.tables.catch_up().await?;
            self.rows.owner_in(&*self.tables.view_of_key(LIVES, self.rows.key()).await?)
        };
        let mut state = self.state.lock();
        if state.takeovers == takeovers {
            state.ownership.on_checked(sent_at, owner);
        }
        Ok(state.takeovers == takeovers)
    }
}
