//! Counts rejected incoming connections, and logs each kind of rejection at a limited rate.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use starlings_runtime::Escaped;
use starlings_runtime::internal::services::{LogLimit, LogRate};

/// The kind of rejection for connections that did not authenticate in time.
pub(crate) const AUTH_TIMED_OUT: &str = "the client did not authenticate in time";

/// Whether the other end has closed the connection.
pub(crate) fn is_closed_by_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// The rejected connections of one node. The node's listener and the pipe below it share one value.
#[derive(Debug, Clone, Default)]
pub(crate) struct Refusals(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    count: Arc<AtomicU64>,
    log_limit: LogLimit,
    #[cfg(test)]
    warnings: AtomicU64,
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
        let Some(line) = self.0.log_limit.admit(LogRate::CONDITION, "rejected", kind) else {
            tracing::debug!(remote, %failure, "rejected an incoming connection");
            return;
        };

        #[cfg(test)]
        self.0.warnings.fetch_add(1, Ordering::Relaxed);
        tracing::warn!(remote, %failure, omitted = line.omitted, "rejected an incoming connection");
    }

    /// How many warnings have been logged.
    #[cfg(test)]
    pub(crate) fn warnings(&self) -> u64 {
        self.0.warnings.load(Ordering::Relaxed)
    }
}
