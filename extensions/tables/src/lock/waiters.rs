//! The tasks of this node that wait for the row of a lock or a name, in one line for each key.
//!
//! Only the first of a line is woken, and asks the group. So a grant costs the same however many wait.

use std::pin::pin;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::futures::Notified;
use tokio::sync::{MutexGuard, Notify};

use crate::proto::View;
use crate::proto::tree::Item as _;
use crate::table::catalog::{LOCKS, NAMES};

/// A table, and a key there.
type Key = (&'static str, Vec<u8>);

/// Each line, and how many stand in it.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<OrdMap<Key, (Arc<Line>, usize)>>);

#[derive(Debug, Default)]
struct Line {
    /// Held by the first.
    front: tokio::sync::Mutex<()>,
    changed: Notify,
}

/// A task that stands in a line, until this is dropped.
pub(crate) struct Waiter<'a> {
    all: &'a Waiters,
    key: Key,
    line: Arc<Line>,
}

impl Waiters {
    pub(crate) fn join(&self, table: &'static str, key: &[u8]) -> Waiter<'_> {
        let (mut lines, key) = (self.0.lock(), (table, key.to_vec()));
        let (line, len) = lines.entry(key.clone()).or_default();
        *len += 1;
        Waiter { all: self, key, line: Arc::clone(line) }
    }

    /// Wakes the lines whose rows differ between two views.
    pub(crate) fn on_view(&self, before: &View, view: &View) {
        let lines = self.0.lock();
        for table in [LOCKS, NAMES].into_iter().filter(|_| !lines.is_empty()) {
            view.rows.changes_in(table, &before.rows, |row, _| {
                if let Some((line, _)) = lines.get(&(table, row.key().to_vec())) {
                    line.changed.notify_waiters();
                }
            });
        }
    }

    /// Wakes the line of a key that this node has released in a database.
    pub(crate) fn wake(&self, table: &'static str, key: &[u8]) {
        if let Some((line, _)) = self.0.lock().get(&(table, key.to_vec())) {
            line.changed.notify_waiters();
        }
    }

    /// Wakes all lines: the rows have come or are withdrawn, or the node shuts down.
    pub(crate) fn wake_all(&self) {
        for (line, _) in self.0.lock().values() {
            line.changed.notify_waiters();
        }
    }
}

impl Waiter<'_> {
    /// Waits until those before it have left the line.
    pub(crate) async fn reach_front(&self) -> MutexGuard<'_, ()> {
        self.line.front.lock().await
    }

    /// Completes at the first wake-up after this call.
    pub(crate) fn woken(&self) -> Notified<'_> {
        self.line.changed.notified()
    }

    /// Waits until something holds, which is looked at with each change of the row.
    pub(crate) async fn until(&self, holds: impl Fn() -> bool) {
        loop {
            let mut changed = pin!(self.line.changed.notified());
            changed.as_mut().enable();
            if holds() {
                return;
            }
            changed.await;
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut lines = self.all.0.lock();
        match lines.get_mut(&self.key) {
            Some((_, len)) if *len > 1 => *len -= 1,
            _ => drop(lines.remove(&self.key)),
        }
    }
}
