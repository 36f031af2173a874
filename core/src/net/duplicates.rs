//! Reports other processes that have this node's name.
//!
//! The later process wins, so it is the earlier one that reports an error. A replacement may run beside its predecessor for a
//! while, so a process that is stopping says nothing, and the later one only warns, and only after that while.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use starlings_runtime::service::Problem;
use starlings_runtime::{Escaped, Incarnation, Node, report_error};
use starlings_transport::Transport;
use tokio::time::Instant;

/// How long an earlier process may keep answering without a warning. This is twice the usual grace period.
const OVERLAP_MAX: Duration = Duration::from_secs(60);

pub(super) const REMEDY: &str = "give each process a unique node name; under the runner, a service without a folder or voters \
    is named after its host if STARLINGS_NODE is unset";

struct Duplicates {
    node: Node,
    started_at: Instant,
    /// The latest incarnation that has been logged.
    logged: AtomicU64,
    has_warned_of_earlier: AtomicBool,
}

pub(super) fn watch(node: &Node, transport: &Transport) {
    let duplicates = Duplicates {
        node: node.clone(),
        started_at: Instant::now(),
        logged: AtomicU64::new(0),
        has_warned_of_earlier: AtomicBool::new(false),
    };
    transport.on_duplicate(move |incarnation, address| duplicates.report(incarnation, address));
}

impl Duplicates {
    fn report(&self, incarnation: Incarnation, address: &str) {
        let (node, address) = (&self.node, Escaped(address));
        // The runner sets the deadline at the signal, and keeps serving for a while.
        if node.is_leaving() || node.time_to_kill().is_some() {
            return;
        }

        if incarnation > node.instance().incarnation {
            let is_new = self.logged.fetch_max(incarnation.0, Ordering::Relaxed) < incarnation.0;
            let why = format!("the other process is at {address}; {REMEDY}");
            report_error!(node, Problem::error("DuplicateNodeName", node.name().as_str(), &why), is_logged: is_new,
                "a process that started later has the same node name as this one",
                node = %node.name(), %address, remedy = REMEDY);
        } else if self.started_at.elapsed() >= OVERLAP_MAX
            && !self.has_warned_of_earlier.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(node = %node.name(), %address, remedy = REMEDY,
                "an earlier process with the same node name is still running");
        }
    }
}
