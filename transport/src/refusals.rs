//! Connections that were not let in: all are counted, and the log has the first of each kind at once, then how many
//! more came each minute.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::Plain;

/// How often the log has how many more came.
pub(crate) const ROUND: Duration = Duration::from_secs(60);

/// Kinds that are told apart. Count. There are some ten; further ones count as the last.
const KINDS_MAX: usize = 32;

/// The kind of those that had to go because they did not prove themselves in time.
pub(crate) const SILENT: &str = "the client did not authenticate in time";

/// Whether the other end has closed the connection.
pub(crate) fn has_left(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// Those of one node: its listener and the pipe below it share them.
#[derive(Debug, Clone, Default)]
pub struct Refusals(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    count: Arc<AtomicU64>,
    /// For each kind of this round and the last, how many the log does not have yet.
    untold: Mutex<BTreeMap<String, u64>>,
}

impl Refusals {
    /// Counts all of them.
    pub(crate) fn count(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.0.count)
    }

    /// A connection that nobody needs to know of: it was closed before anything was said, as those of port scans and
    /// health checks are.
    pub(crate) fn add_silently(&self) {
        self.0.count.fetch_add(1, Ordering::Relaxed);
    }

    /// A connection from `remote` was refused. `kind` is one of a few texts.
    pub(crate) fn add(&self, kind: &str, remote: &str, why: &dyn Display) {
        self.add_silently();
        let failure = Plain(why);
        if self.is_first(kind) {
            tracing::warn!(remote, %failure, "rejected an incoming connection");
        } else {
            tracing::debug!(remote, %failure, "rejected an incoming connection");
        }
    }

    fn is_first(&self, kind: &str) -> bool {
        let mut untold = self.0.untold.lock();
        if let Some(more) = untold.get_mut(kind) {
            *more += 1;
            return false;
        }
        if untold.len() < KINDS_MAX {
            untold.insert(kind.to_owned(), 0);
            return true;
        }
        if let Some(mut last) = untold.last_entry() {
            *last.get_mut() += 1;
        }
        false
    }

    /// How many kinds there are in this round.
    #[cfg(test)]
    pub(crate) fn kinds(&self) -> usize {
        self.0.untold.lock().len()
    }

    /// A round is over.
    pub(crate) fn report(&self) {
        for (kind, count) in self.take_untold() {
            tracing::warn!(count, failure = %Plain(kind), "rejected more incoming connections");
        }
    }

    /// What the log gets for this round. A kind that did not come again is news the next time.
    fn take_untold(&self) -> BTreeMap<String, u64> {
        let mut untold = self.0.untold.lock();
        untold.retain(|_, more| *more > 0);
        let told = untold.clone();
        untold.values_mut().for_each(|more| *more = 0);
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_news_once_and_then_a_number_for_each_round() {
        let refusals = Refusals::default();
        assert!(refusals.is_first("cookie") && refusals.is_first("silent"));
        (0..999).for_each(|_| assert!(!refusals.is_first("cookie")));
        assert_eq!(refusals.take_untold(), [("cookie".to_owned(), 999)].into());
        assert!(refusals.is_first("silent") && !refusals.is_first("cookie"));
        assert_eq!(refusals.take_untold(), [("cookie".to_owned(), 1)].into());
        assert_eq!(refusals.take_untold(), BTreeMap::new());
        assert!(refusals.is_first("cookie"));
        (0..2 * KINDS_MAX).for_each(|kind| _ = refusals.is_first(&kind.to_string()));
        assert_eq!(refusals.0.untold.lock().len(), KINDS_MAX);
    }
}
