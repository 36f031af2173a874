//! The session that holds a node's locks in a database.
//!
//! Each renewal lists the claims that the node still wants, and the database releases the others. So neither a lost release
//! nor a claim that arrives late has to be remembered.
//!
//! Invariant: the lease counts from when its renewal was sent, and ends 3 s before the session can expire. A session whose
//! lease has ended is never used again.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{ChildSpec, Cx, ExitReason, Result, TaskDone, actor, spec};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::Database;
use super::peers::drive_comparison;
use crate::lock::Holder;
use crate::proto::{HEARTBEAT, LEASE_TIME};
use crate::service::Tables;
use crate::store::{ClaimId, DatabaseError, Renewal};

/// The delay after a renewal has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How long a shutdown waits for the end of the session, which otherwise expires.
const END_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Session {
    id: Option<u64>,
    next_claim: u64,
}

pub(super) fn child() -> ChildSpec {
    spec::<Renewer>(()).id("store")
}

#[derive(Debug)]
struct Renewer(AbortHandle);

#[actor(service_thread = true, built_in = true, crate = starlings_runtime)]
impl Renewer {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        let tables = Tables::of(cx.node());
        let database = tables.database().cloned().ok_or(ExitReason::Shutdown)?;
        // The tasks of an actor would run on the program's threads.
        let task = cx.node().service_platform().spawn(Box::pin(async move {
            tokio::join!(
                database.drive_session(&tables),
                drive_comparison(&tables),
                database.drive_register(tables.node())
            );
        }));
        let renewer = Self(task.abort_handle());
        cx.task(async move { task.await.err().map(|error| error.to_string()) });
        Ok(renewer)
    }

    #[info]
    fn task_ended(&self, done: TaskDone<Option<String>>) -> Result<()> {
        Err(ExitReason::error(done.result?.unwrap_or_default()))
    }

    async fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        self.0.abort();
        let tables = Tables::of(cx.node());
        if let Some(database) = tables.database().filter(|_| cx.node().is_leaving())
            && let Some(session) = database.abandon_session(&tables)
        {
            let (end, leave) =
                (database.store.end_session(session), database.leave_register(tables.node()));
            let _ = timeout(END_WAIT_MAX, async { tokio::join!(end, leave) }).await;
        }
    }
}

impl Drop for Renewer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Database {
    /// Registers a claim before it is sent, so that renewals keep it. Returns `None` while there is no session.
    pub(crate) fn begin_claim(self: &Arc<Self>, tables: &Tables) -> Option<(ClaimId, Holder)> {
        let mut session = self.session.lock();
        let id = ClaimId { session: session.id?, number: session.next_claim };
        session.next_claim += 1;
        Some((id, Holder::in_database(tables, id)))
    }

    pub(crate) fn has_session(&self) -> bool {
        self.session.lock().id.is_some()
    }

    pub(super) fn session_id(&self) -> Option<u64> {
        self.session.lock().id
    }

    pub(crate) fn is_own(&self, claim: ClaimId) -> bool {
        self.session.lock().id == Some(claim.session)
    }

    async fn drive_session(&self, tables: &Tables) {
        loop {
            let renewal = async {
                let pause = if self.renew(tables).await { HEARTBEAT } else { RETRY_PAUSE };
                sleep(pause).await;
            };
            tokio::select! {
                biased;
                () = self.lease_ended(tables) => {
                    self.abandon_session(tables);
                }
                () = renewal => {}
            }
        }
    }

    async fn lease_ended(&self, tables: &Tables) {
        while !self.has_session() || self.holders.has_lease(tables.driver().now()) {
            let time_left = self.holders.lease_end().saturating_sub(tables.driver().now());
            sleep(if time_left.is_zero() { HEARTBEAT } else { time_left }).await;
        }
    }

    /// Returns whether the node has a session afterwards.
    async fn renew(&self, tables: &Tables) -> bool {
        let node = tables.node();
        let renewal = {
            let session = self.session.lock();
            Renewal {
                // Each attempt to create a session has its own id, so a late one cannot revive a session that has ended.
                session: session.id.unwrap_or_else(|| node.platform().random()),
                is_new: session.id.is_none(),
                node: node.name().clone(),
                claims: self.holders.numbers(),
                next_claim: session.next_claim,
            }
        };
        let (began, sent_at) = (Instant::now(), tables.driver().now());
        let late = || DatabaseError::Unanswered(format!("{} does not answer", self.store.name()));
        let answer = match self.check_gate() {
            Ok(()) => timeout(LEASE_TIME, self.store.renew(&renewal))
                .await
                .unwrap_or_else(|_| Err(late())),
            Err(error) => Err(error),
        };
        let now = || tables.driver().now();
        self.note_renewal(node, began, &answer);
        let is_renewed = match answer {
            Ok(renewed) if renewed.is_alive && renewal.is_new => {
                self.holders.on_lease(node, sent_at + LEASE_TIME);
                self.session.lock().id = Some(renewal.session);
                true
            }
            Ok(renewed) if renewed.is_alive && self.holders.prolong(now, sent_at + LEASE_TIME) => {
                true
            }
            Ok(_) => {
                self.abandon_session(tables);
                false
            }
            Err(_) => false,
        };
        node.state_waiters().wake();
        is_renewed
    }

    /// Gives up all locks. Their keys stay taken until the session expires, so the holders have 3 s to notice.
    fn abandon_session(&self, tables: &Tables) -> Option<u64> {
        let id = self.session.lock().id.take();
        for number in self.holders.numbers() {
            self.holders.on_lost(tables.node(), number);
        }
        id
    }
}
