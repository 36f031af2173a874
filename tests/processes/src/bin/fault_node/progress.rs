//! Tracks progress and pending operations, so that a test can detect a stall: an operation is pending but nothing moves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use starlings::Node;
use starlings_runtime::internal::services::NodeForServices;

/// The most pending operations that are reported.
const NAMED_MAX: usize = 20;

/// A node's progress counter and pending operations.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    count: AtomicU64,
    open: Mutex<BTreeMap<u64, String>>,
    opened: AtomicU64,
}

/// Marks an operation as pending until this guard is dropped.
#[must_use]
pub(crate) struct Open {
    progress: Arc<Progress>,
    number: u64,
}

impl Progress {
    /// Returns the tracker of this node.
    pub(crate) fn of(node: &Node) -> Arc<Self> {
        node.extension(Self::default)
    }

    /// Records that something was sent or received. A timeout does not count as progress.
    pub(crate) fn note(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Registers a pending operation.
    pub(crate) fn open(self: &Arc<Self>, what: String) -> Open {
        let number = self.opened.fetch_add(1, Ordering::Relaxed);
        self.open.lock().unwrap().insert(number, what);
        Open { progress: Arc::clone(self), number }
    }

    /// Returns the progress counter and the first pending operations.
    pub(crate) fn snapshot(&self) -> (u64, Vec<String>) {
        let open = self.open.lock().unwrap();
        let open = open.values().take(NAMED_MAX).cloned().collect();
        (self.count.load(Ordering::Relaxed), open)
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.progress.open.lock().unwrap().remove(&self.number);
    }
}
