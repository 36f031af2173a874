//! Answers the runtime before each message and reply, and runs the checks of [`input_gate`](super::input_gate).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use starlings_runtime::internal::durable::{Admission, Gate, HeldReply};
use starlings_runtime::internal::services::{NodeForServices, Problem};
use starlings_runtime::{BoxFuture, ExitReason};
use tokio::time::{sleep, timeout};

use super::input_gate::{Decision, Role};
use super::instance::{Instance, State, no_store};
use crate::error::TableError;
use crate::proto::{HEARTBEAT, NoQuorumCause};

/// How long the exit of an instance waits for the removal of an empty record, and of its node from the list of hosts. After
/// that the removal continues in the background. 1 s: an outage should not delay the exit for long, since no data depends on it.
const CLEANUP_WAIT_MAX: Duration = Duration::from_secs(1);

/// How often a waiting message is judged again. 250 ms: the local replica can show a successor without waking the instance.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

const IN_DOUBT: &str = "the outcome of a write of the saved state is unknown";

fn replaced() -> ExitReason {
    let why = "another instance of this actor has taken over the saved state";
    ExitReason::custom(ExitReason::REPLACED, why)
}

impl State {
    /// A later save that is still under way may remove the doubt.
    fn is_in_doubt(&self) -> bool {
        self.doubt.as_ref().is_some_and(|is_settled| !is_settled.load(Ordering::Relaxed))
            && self.writer.is_idle()
    }
}

impl Gate for Instance {
    fn admit(self: Arc<Self>) -> Admission {
        if let Some(error) = self.custody_error() {
            return Admission::Exit(no_store(&error));
        }

        let mut state = self.state.lock();
        (state.cast, state.outage) = (None, None);
        // Under the lock, so that the copy is not older than the instance's own takeover.
        if let Some(owner) = self.record.owner_nearby() {
            state.ownership.on_seen(owner);
        }
        if state.is_in_doubt() {
            if self.traits.will_be_restarted {
                return Admission::Exit(no_store(&IN_DOUBT));
            }
            state.doubt = None;
            let problem = Problem::error("SaveInDoubt", "saved state", &IN_DOUBT).of(&self.pid);
            starlings_runtime::report_error!(self.tables.node(), problem,
                "an actor's stored state may be newer than its memory, and nothing would restart the actor: supervise it, or call `saved` again",
                node = %self.tables.node().name(), pid = %self.pid);
        }
        // Before `decide`, which uses up the check that a message has passed.
        if state.is_full() && state.ownership.role() != Role::Replaced {
            return Admission::Wait;
        }
        let decision = state.ownership.decide(self.now());
        drop(state);
        match decision {
            Decision::Begin => Admission::Open,
            Decision::StartCheck => {
                self.tables.node().run(Arc::clone(&self).drive_check());
                Admission::Wait
            }
            Decision::Wait => Admission::Wait,
            Decision::Exit => Admission::Exit(replaced()),
        }
    }

    fn changed(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.state.lock().is_full() {
                let _ = timeout(RECHECK_INTERVAL, self.until(|state| !state.is_full())).await;
                return;
            }
            let _ =
                timeout(RECHECK_INTERVAL, self.until(|state| !state.ownership.is_checking())).await;
        })
    }

    fn is_replaced(&self) -> bool {
        self.state.lock().ownership.role() == Role::Replaced
    }

    fn interruption(&self) -> Option<ExitReason> {
        let custody_error = self.custody_error();
        let state = self.state.lock();
        if state.ownership.role() == Role::Replaced {
            Some(replaced())
        } else if !self.traits.will_be_restarted {
            None
        } else if let Some(error) = custody_error {
            Some(no_store(&error))
        } else {
            state
                .outage
                .as_deref()
                .cloned()
                .or_else(|| state.is_in_doubt().then(|| no_store(&IN_DOUBT)))
        }
    }

    fn note_message(&self, cast: Option<&'static str>) {
        let mut state = self.state.lock();
        state.has_removed_state = false;
        state.cast = cast;
    }

    /// As with a cast, a change that cannot be stored is reported as a dead letter.
    fn note_continuation(&self) {
        self.state.lock().cast = Some("cx.then");
    }

    fn holds_replies(&self) -> bool {
        self.state.lock().output.holds_replies()
    }

    fn hold(&self, reply: HeldReply) {
        self.after_write(reply);
    }

    fn close(self: Arc<Self>) -> BoxFuture<'static, ()> {
        if self.traits.is_durable {
            self.close_book();
        }
        if std::mem::replace(&mut self.state.lock().has_exited, true) {
            return Box::pin(std::future::ready(()));
        }
        self.changed.notify_waiters();
        if self.is_replaced() {
            tracing::info!(node = %self.tables.node().name(), pid = %self.pid,
                "stopping an actor because its saved state was removed or taken over by another instance");
        }
        let cleanup = self.tables.node().run(Arc::clone(&self).remove_empty_record());
        Box::pin(async move {
            self.flushed().await;
            let cleanup = async {
                let _ = cleanup.await;
                if let Some(custody) = &self.custody {
                    custody.leave(&self.tables).await;
                }
            };
            let _ = timeout(CLEANUP_WAIT_MAX, cleanup).await;
        })
    }
}

impl Instance {
    /// Calls `callback` once the writer has stored all that it has been given so far, or has failed to.
    pub(crate) fn after_write(&self, callback: HeldReply) {
        self.state.lock().output.hold(callback);
        self.release_replies();
    }

    /// Reads the owner row, and tries until there is an answer. Checks that run at the same time share one linearizable
    /// read.
    async fn drive_check(self: Arc<Self>) {
        while !self.state.lock().has_exited {
            match self.check().await {
                Ok(true) => return self.changed.notify_waiters(),
                Err(TableError::NoQuorum(NoQuorumCause::Database(_))) => {
                    sleep(RECHECK_INTERVAL / 2).await;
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
        let owner = self.record.owner().await?;
        let mut state = self.state.lock();
        if state.takeovers == takeovers {
            state.ownership.on_checked(sent_at, owner);
        }
        Ok(state.takeovers == takeovers)
    }
}
