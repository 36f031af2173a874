//! The lines in which statements that lock the same row wait for each other.
//!
//! Statements normally leave the line before they are sent, so their round trips overlap. While the line's latest answer is
//! a conflict they keep it until they are done, because they would otherwise each hold a connection just to run into the server's
//! lock timeout. A statement that has met a conflict itself joins the line once more and then stays at the front, so it cannot starve.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_postgres::error::DbError;

/// The lines that are not empty.
#[derive(Default)]
pub(super) struct Lines(Mutex<OrdMap<Vec<u8>, Occupied>>);

struct Occupied {
    line: Arc<Line>,
    /// The number of statements in the line.
    len: usize,
}

/// A statement's place in its line, until this is dropped.
pub(super) struct LineEntry<'a> {
    lines: &'a Lines,
    key: Option<&'a [u8]>,
    pub(super) line: Arc<Line>,
}

pub(super) struct Line {
    pub(super) front: Semaphore,
    conflicts: Mutex<Option<Conflicts>>,
}

/// An unbroken series of conflicts.
struct Conflicts {
    since: Instant,
    latest_at: Instant,
    latest: Box<DbError>,
}

impl Lines {
    /// A statement without a key has a line of its own.
    pub(super) fn join<'a>(&'a self, key: Option<&'a [u8]>) -> LineEntry<'a> {
        let new = || Arc::new(Line { front: Semaphore::new(1), conflicts: Mutex::default() });
        let line = key.map_or_else(new, |key| {
            let mut lines = self.0.lock();
            let occupied =
                lines.entry(key.to_vec()).or_insert_with(|| Occupied { line: new(), len: 0 });
            occupied.len += 1;
            Arc::clone(&occupied.line)
        });
        LineEntry { lines: self, key, line }
    }
}

impl Drop for LineEntry<'_> {
    fn drop(&mut self) {
        let Some(key) = self.key else { return };
        let mut lines = self.lines.0.lock();
        match lines.get_mut(key) {
            Some(occupied) if occupied.len > 1 => occupied.len -= 1,
            Some(_) | None => drop(lines.remove(key)),
        }
    }
}

impl Line {
    /// Notes the server's answer to a statement, with its error if that is a conflict.
    pub(super) fn note_answer(&self, sent_at: Instant, conflict: Option<&DbError>) {
        let mut conflicts = self.conflicts.lock();
        let since = conflicts.as_ref().map_or(sent_at, |it| it.since);
        *conflicts = conflict.map(|error| Conflicts {
            since,
            latest_at: Instant::now(),
            latest: Box::new(error.clone()),
        });
    }

    /// Whether the latest answer was a conflict.
    pub(super) fn has_conflict(&self) -> bool {
        self.conflicts.lock().is_some()
    }

    /// Returns the latest conflict, if the line has met nothing else for this long since a statement has joined it.
    pub(super) fn lasting_conflict(
        &self,
        joined_at: Instant,
        time: Duration,
    ) -> Option<Box<DbError>> {
        let is_lasting = |it: &&Conflicts| it.since.max(joined_at) + time <= it.latest_at;
        self.conflicts.lock().as_ref().filter(is_lasting).map(|it| it.latest.clone())
    }
}
