//! The transactions of one node take turns at a busy row, instead of making each other run again.
//!
//! A row has a line only while a transaction that has lost a race for it, or an `update` of it, is running.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::OwnedSemaphorePermit;

use crate::catalog::CATALOG;
use crate::fair_queue::{FairQueue, Limits};
use crate::proto::WAIT_MAX;
use crate::proto::wire::Read;

/// What transactions line up for: a row, or the ranges that begin at a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contested {
    table: Arc<str>,
    key: Vec<u8>,
    is_range: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Turns(RwLock<BTreeMap<Contested, Arc<FairQueue>>>);

/// A place in a line, until it is dropped.
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    pub(super) subject: Contested,
    /// Taken in `drop`.
    line: Option<Arc<FairQueue>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Contested {
    pub(crate) fn row(table: &Arc<str>, key: Vec<u8>) -> Self {
        Self { table: Arc::clone(table), key, is_range: false }
    }

    pub(super) fn is_description(&self) -> bool {
        *self.table == *CATALOG
    }

    pub(super) fn of(read: &Read<'_>) -> Self {
        let is_range = !matches!(read, Read::Key { .. });
        Self { table: read.table().into(), key: read.span().from, is_range }
    }
}

impl Turns {
    /// The first of these that has a line.
    pub(super) fn first_busy(
        &self,
        mut subjects: impl Iterator<Item = Contested>,
    ) -> Option<Contested> {
        let lines = self.0.read();
        if lines.is_empty() { None } else { subjects.find(|subject| lines.contains_key(subject)) }
    }

    /// Takes the turn if nobody has it or waits for it.
    pub(super) fn try_take(&self, subject: Contested) -> Option<Turn<'_>> {
        Some(self.join(subject)).filter(|turn| turn.permit.is_some())
    }

    /// Waits for the turn. Returns `None` if no earlier transaction of the line has finished for 5 s.
    pub(super) async fn wait(&self, subject: Contested) -> Option<Turn<'_>> {
        let mut turn = self.join(subject);
        if turn.permit.is_none() {
            turn.permit = Some(turn.line.as_ref()?.reserve(1).await?);
        }
        Some(turn)
    }

    fn join(&self, subject: Contested) -> Turn<'_> {
        let new_line = || Arc::new(FairQueue::new(Limits { writes: 1, bytes: 1, stall: WAIT_MAX }));
        let line = Arc::clone(self.0.write().entry(subject.clone()).or_insert_with(new_line));
        Turn { turns: self, subject, permit: line.try_reserve(1), line: Some(line) }
    }
}

impl Turn<'_> {
    /// Tells those behind that the line moves.
    pub(super) fn finish(self) {
        if let Some(line) = &self.line {
            line.note_progress();
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut lines = self.turns.0.write();
        drop(self.line.take());
        if lines.get(&self.subject).is_some_and(|line| Arc::strong_count(line) == 1) {
            lines.remove(&self.subject);
        }
    }
}
