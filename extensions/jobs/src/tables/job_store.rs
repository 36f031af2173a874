//! The tables as a job store. They watch the local replica instead of polling.

use std::sync::Arc;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, Node};
use starlings_tables::internal::jobs::{ReservedSnapshot, TablesForJobs as _};
use starlings_tables::{TableError, Tables, Tx};

use super::QueueRows;
use super::planning::queue_names;
use crate::proto::id::JobId;
use crate::proto::micros;
use crate::store::{
    Answer, AttemptId, Attempted, Change, Changed, Head, Inheritance, JobStore, Key, Options,
    QueueStore, QueueSummary, Selection, Status, Step, Stepped, StoredJob, Takeover, WorkerId,
};

/// The jobs in the tables of a node.
#[derive(Debug)]
pub(crate) struct InTables(pub(crate) Node);

#[derive(Debug)]
struct QueueInTables {
    node: Node,
    tables: Tables,
    rows: QueueRows,
}

impl JobStore for InTables {
    fn queue(&self, name: &str) -> Arc<dyn QueueStore> {
        Arc::new(QueueInTables {
            node: self.0.clone(),
            tables: Tables::of(&self.0),
            rows: QueueRows::new(name),
        })
    }

    /// Reads the replica, so it needs no quorum.
    fn summaries(&self, dead_count: usize) -> Answer<'_, Vec<QueueSummary>> {
        let snapshot = Tables::of(&self.0).reserved_snapshot();
        let summaries = self.0.platform().here().spawn_blocking(move || {
            let Some(snapshot) = snapshot else { return Vec::new() };
            let summary = |name: &String| QueueRows::new(name).summary(&snapshot, dead_count);
            queue_names(&snapshot).iter().map(summary).collect()
        });
        Box::pin(async move { summaries.await.map_err(|_| TableError::Closed) })
    }
}

impl QueueInTables {
    fn snapshot(&self) -> Result<ReservedSnapshot, TableError> {
        self.tables.reserved_snapshot().ok_or(TableError::NoReplica)
    }

    fn transaction<'a, T: Send + 'a>(
        &'a self,
        mut body: impl FnMut(&mut Tx<'_>) -> Result<T, TableError> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(
            self.tables.transaction(move |tx| self.rows.check_format(tx).and_then(|_| body(tx))),
        )
    }
}

impl QueueStore for QueueInTables {
    fn change<'a>(&'a self, change: &'a Change) -> Answer<'a, Changed> {
        Box::pin(self.tables.transaction(|tx| self.rows.apply(tx, change)))
    }

    fn change_within(&self, tx: &mut Tx<'_>, change: &Change) -> Result<Changed, TableError> {
        self.rows.apply(tx, change)
    }

    fn cancel_reminders_within(
        &self,
        tx: &mut Tx<'_>,
        kind: &str,
        key: &str,
    ) -> Result<(), TableError> {
        self.rows.cancel_reminders(tx, kind, key)
    }

    fn job(&self, id: JobId) -> Answer<'_, Option<Status>> {
        self.transaction(move |tx| self.rows.status(tx, id))
    }

    fn job_unless_replaced(&self, id: JobId) -> Option<Answer<'_, Option<Status>>> {
        Some(Box::pin(async move {
            let read = self.transaction(move |tx| {
                let Some(status) = self.rows.status(tx, id)? else { return Ok(None) };
                if self.rows.has_lost_key(tx, id)? {
                    return Ok(None);
                }
                Ok(Some(status))
            });
            read.await
        }))
    }

    fn dead_jobs(&self, count: usize) -> Answer<'_, Vec<(JobId, Status)>> {
        self.transaction(move |tx| self.rows.dead_jobs(tx, count))
    }

    fn jobs<'a>(&'a self, selection: &'a Selection) -> Answer<'a, Vec<StoredJob>> {
        Box::pin(async move {
            if !selection.allows_stale {
                // This brings the replica up to date.
                self.transaction(|_| Ok(())).await?;
            }
            let Ok(snapshot) = self.snapshot() else { return selection.among_dead(self).await };
            let (rows, selection) = (QueueRows::new(&self.rows.name), selection.clone());
            let scan = move || rows.list(&snapshot, &selection);
            self.node.platform().here().spawn_blocking(scan).await.map_err(|_| TableError::Closed)
        })
    }

    /// Never returns on a node without a replica, which therefore never dispatches.
    fn head(&self) -> Answer<'_, Option<Head>> {
        Box::pin(async {
            if self.snapshot().is_err() {
                // This starts the tables of a node that has not configured any.
                self.transaction(|_| Ok(())).await?;
                self.node.state_waiters().until(|| self.snapshot().is_ok()).await;
            }
            Ok(self.rows.peek_head(&self.snapshot()?))
        })
    }

    fn head_changed<'a>(&'a self, seen: Option<&'a Head>) -> BoxFuture<'a, ()> {
        let has_changed =
            move || self.snapshot().is_ok_and(|it| self.rows.peek_head(&it).as_ref() != seen);
        Box::pin(self.node.state_waiters().until(has_changed))
    }

    fn probe_dispatcher(&self) -> Answer<'_, u64> {
        self.transaction(|tx| self.rows.probe_dispatcher(tx))
    }

    fn take_over<'a>(&'a self, takeover: &'a Takeover) -> Answer<'a, Option<Inheritance>> {
        Box::pin(async move {
            let Some(head) =
                self.tables.transaction(|tx| self.rows.take_over(tx, takeover)).await?
            else {
                return Ok(None);
            };
            Ok(Some(Inheritance { head, attempts: self.rows.running_attempts(&self.snapshot()?) }))
        })
    }

    fn attempted_jobs(&self) -> Answer<'_, Option<Vec<Attempted>>> {
        Box::pin(async {
            let (rows, snapshot) = (QueueRows::new(&self.rows.name), self.snapshot()?);
            let scan = move || Some(rows.attempted_jobs(&snapshot));
            self.node.platform().here().spawn_blocking(scan).await.map_err(|_| TableError::Closed)
        })
    }

    fn running_keys(&self) -> Option<Answer<'_, Vec<(AttemptId, Key)>>> {
        Some(Box::pin(async {
            let snapshot = self.snapshot()?;
            let attempts = self.rows.running_attempts(&snapshot).into_iter().map(|it| it.attempt);
            Ok(attempts
                .filter_map(|it| Some((it, self.rows.peek_options(&snapshot, it.job)?.key?)))
                .collect())
        }))
    }

    fn resume<'a>(
        &'a self,
        head: &'a Head,
        job: JobId,
        lost: &'a Status,
        worker: &'a WorkerId,
    ) -> Answer<'a, Option<Options>> {
        self.transaction(move |tx| self.rows.resume(tx, head, job, lost, worker))
    }

    fn step<'a>(&'a self, step: &'a Step) -> Answer<'a, Stepped> {
        Box::pin(async move {
            let snapshot = self.snapshot()?;
            let prepared = self.rows.prepare(&snapshot, step, self.node.platform().wall_clock());
            let version = self.rows.version(&snapshot);
            let cancelled = self.rows.cancelled_jobs(&snapshot).collect();
            let due_times =
                step.wanted().into_keys().filter_map(|it| self.rows.next_due(&snapshot, it));
            let next_due = due_times.filter(|due| *due > micros(prepared.now)).min();
            // While a snapshot is held, each write copies the nodes of the tree that it changes.
            drop(snapshot);
            let stepped = if prepared.is_needed {
                self.tables.transaction(|tx| self.rows.commit(tx, &prepared)).await?
            } else {
                Stepped::new(step.head().clone(), prepared.now)
            };
            Ok(Stepped { cancelled, next_due, version, ..stepped })
        })
    }

    fn jobs_changed(&self, version: u64) -> BoxFuture<'_, ()> {
        let has_changed =
            move || !self.snapshot().is_ok_and(|it| self.rows.version(&it) == version);
        Box::pin(self.node.state_waiters().until(has_changed))
    }
}
