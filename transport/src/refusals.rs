//! Counts rejected incoming connections, and rate-limits their log lines. The first rejection of each kind is logged at
//! once; after that, one line per minute reports how many more there were.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::Escaped;
use starlings_runtime::ordered::OrdMap;

/// How often the number of further rejections is logged.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of kinds of rejection that are counted separately. About ten exist; any beyond the limit are
/// added to the last kind.
const KINDS_MAX: usize = 32;

/// The kind of rejection for connections that did not authenticate in time.
pub(crate) const AUTH_TIMED_OUT: &str = "the client did not authenticate in time";

/// Whether the other end has closed the connection.
pub(crate) fn is_closed_by_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// The rejected connections of one node. The node's listener and the pipe below it share one value.
#[derive(Debug, Clone, Default)]
pub struct Refusals(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    count: Arc<AtomicU64>,
    /// For each kind seen in this interval or the previous one, the number of rejections that have not been logged yet.
    unlogged: Mutex<OrdMap<String, u64>>,
}

impl Refusals {
    /// The counter of all rejections.
    pub(crate) fn count(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.0.count)
    }

    /// Counts a connection without logging it. This is for connections that close before they send anything, such as
    /// port scans and health checks.
    pub(crate) fn add_silently(&self) {
        self.0.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts and logs a rejected connection from `remote`. `kind` must come from a small set of strings.
    pub(crate) fn add(&self, kind: &str, remote: &str, why: &dyn Display) {
        self.add_silently();
        let failure = Escaped(why);
        if self.is_first(kind) {
            tracing::warn!(remote, %failure, "rejected an incoming connection");
        } else {
            tracing::debug!(remote, %failure, "rejected an incoming connection");
        }
    }

    fn is_first(&self, kind: &str) -> bool {
        let mut unlogged = self.0.unlogged.lock();
        if let Some(more) = unlogged.get_mut(kind) {
            *more += 1;
            return false;
        }
        if unlogged.len() < KINDS_MAX {
            unlogged.insert(kind.to_owned(), 0);
            return true;
        }
        if let Some(mut last) = unlogged.last_entry() {
            *last.get_mut() += 1;
        }
        false
    }

    /// How many kinds there are in this interval.
    #[cfg(test)]
    pub(crate) fn kinds(&self) -> usize {
        self.0.unlogged.lock().len()
    }

    /// Logs the rejections of the interval that has just ended.
    pub(crate) fn report(&self) {
        for (kind, count) in self.take_unlogged() {
            tracing::warn!(count, failure = %Escaped(kind), "rejected more incoming connections");
        }
    }

    /// Takes the counts to log for this interval. A kind that did not recur is forgotten, so its next occurrence is
    /// logged at once.
    fn take_unlogged(&self) -> OrdMap<String, u64> {
        let mut unlogged = self.0.unlogged.lock();
        unlogged.retain(|_, more| *more > 0);
        let counts = unlogged.clone();
        for more in unlogged.values_mut() {
            *more = 0;
        }
        counts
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
        assert_eq!(refusals.take_unlogged(), [("cookie".to_owned(), 999)].into());
        assert!(refusals.is_first("silent") && !refusals.is_first("cookie"));
        assert_eq!(refusals.take_unlogged(), [("cookie".to_owned(), 1)].into());
        assert_eq!(refusals.take_unlogged(), OrdMap::new());
        assert!(refusals.is_first("cookie"));
        (0..2 * KINDS_MAX).for_each(|kind| _ = refusals.is_first(&kind.to_string()));
        assert_eq!(refusals.0.unlogged.lock().len(), KINDS_MAX);
    }
}
