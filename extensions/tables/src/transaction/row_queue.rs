//! The transactions of one node queue at a busy row, instead of making each other run again.
//!
//! A row has a line only while a transaction that has lost a race for it, or an `update` of it, is running. A write
//! that has not read the row joins no line. Once the line has had a conflict, it waits for the first transaction in it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;

use crate::proto::WAIT_MAX;
use crate::proto::wire::Read;
use crate::replica::fair_queue::{FairQueue, Limits};
use crate::table::catalog::CATALOG;

/// How long a write waits for a transaction that has priority. That transaction may have no quorum, or the program may have
/// stopped polling it.
const PRIORITY_WAIT_MAX: Duration = Duration::from_millis(750);

/// What transactions line up for: a row, or the ranges that begin at a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contested {
    table: Arc<str>,
    key: Vec<u8>,
    is_range: bool,
}

#[derive(Debug, Default)]
pub(crate) struct RowQueues(RwLock<OrdMap<Contested, Arc<Line>>>);

#[derive(Debug)]
struct Line {
    queue: FairQueue,
    priority: Mutex<Option<FirstInQueue>>,
    /// Whether a transaction has lost a race since the line formed.
    has_conflicts: AtomicBool,
}

/// Held by the first transaction of a line with conflicts, until it leaves the line.
#[derive(Debug, Clone)]
pub(super) struct FirstInQueue(watch::Receiver<()>);

impl FirstInQueue {
    pub(super) async fn wait_until_over(mut self) {
        let _ = timeout(PRIORITY_WAIT_MAX, self.0.changed()).await;
    }

    fn is_held(&self) -> bool {
        self.0.has_changed().is_ok()
    }
}

/// A place in a line, until it is dropped.
pub(super) struct Ticket<'a> {
    row_queues: &'a RowQueues,
    pub(super) subject: Contested,
    /// Taken in `drop`.
    line: Option<Arc<Line>>,
    priority: Option<watch::Sender<()>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Contested {
    pub(crate) fn row(table: &Arc<str>, key: Vec<u8>) -> Self {
        Self { table: Arc::clone(table), key, is_range: false }
    }

    pub(super) fn is_catalog_row(&self) -> bool {
        *self.table == *CATALOG
    }

    pub(super) fn of(read: &Read<'_>) -> Self {
        let is_range = !matches!(read, Read::Key { .. });
        Self { table: read.table().into(), key: read.span().from, is_range }
    }
}

impl RowQueues {
    /// The first of these that has a line.
    pub(super) fn first_busy(
        &self,
        mut subjects: impl Iterator<Item = Contested>,
    ) -> Option<Contested> {
        let lines = self.0.read();
        if lines.is_empty() { None } else { subjects.find(|subject| lines.contains_key(subject)) }
    }

    /// The priority of the first of these rows at which it is held.
    pub(super) fn first_priority(
        &self,
        rows: impl Iterator<Item = Contested>,
    ) -> Option<FirstInQueue> {
        let lines = self.0.read();
        if lines.is_empty() {
            return None;
        }
        rows.filter_map(|row| lines.get(&row)?.priority.lock().clone()).find(FirstInQueue::is_held)
    }

    /// Takes the first place if the line is empty.
    pub(super) fn try_take(&self, subject: Contested) -> Option<Ticket<'_>> {
        let ticket = self.join(subject);
        if ticket.permit.is_some() { Some(ticket) } else { None }
    }

    /// Waits for the first place. Returns `None` if no earlier transaction of the line has finished for 5 s.
    pub(super) async fn wait(&self, subject: Contested) -> Option<Ticket<'_>> {
        let mut ticket = self.join(subject);
        if ticket.permit.is_none() {
            ticket.permit = Some(ticket.line.as_ref()?.queue.reserve(1).await?);
        }
        Some(ticket)
    }

    fn join(&self, subject: Contested) -> Ticket<'_> {
        let new_line = || {
            let queue = FairQueue::new(Limits { writes: 1, bytes: 1, stall: WAIT_MAX });
            Arc::new(Line {
                queue,
                priority: Mutex::default(),
                has_conflicts: AtomicBool::new(false),
            })
        };
        let line = Arc::clone(self.0.write().entry(subject.clone()).or_insert_with(new_line));
        Ticket {
            row_queues: self,
            subject,
            priority: None,
            permit: line.queue.try_reserve(1),
            line: Some(line),
        }
    }
}

impl Ticket<'_> {
    /// Makes the other writers of the row wait, if the line has had a conflict.
    pub(super) fn claim_priority(&mut self) {
        if let Some(line) = &self.line
            && line.has_conflicts.load(Ordering::Relaxed)
            && self.priority.is_none()
        {
            let (sender, receiver) = watch::channel(());
            *line.priority.lock() = Some(FirstInQueue(receiver));
            self.priority = Some(sender);
        }
    }

    /// A conflict counts as progress, because the transaction's own deadline limits its runs.
    pub(super) fn note_conflict(&self) {
        if let Some(line) = &self.line {
            line.has_conflicts.store(true, Ordering::Relaxed);
            line.queue.note_progress();
        }
    }

    /// Tells those behind that the line moves.
    pub(super) fn finish(self) {
        if let Some(line) = &self.line {
            line.queue.note_progress();
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut lines = self.row_queues.0.write();
        drop(self.line.take());
        if lines.get(&self.subject).is_some_and(|line| Arc::strong_count(line) == 1) {
            lines.remove(&self.subject);
        }
    }
}
