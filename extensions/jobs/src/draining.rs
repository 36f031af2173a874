//! Makes the drain of a node wait for jobs and pool calls, after its keyed actors and pools have moved.

use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::service::Phase;
use tokio::sync::watch;

/// How long a wait may still take when the time for jobs is used up. It covers a report and its commit, so that one stuck job
/// does not cost the outcomes of the workers that stop later.
const WAIT_MIN: Duration = Duration::from_millis(250);

/// Work that a drain waits for, until this is dropped.
pub(crate) type DrainHold = watch::Receiver<()>;

/// The sender of the holds that the drain has not begun to wait for.
#[derive(Default)]
struct Holds(Mutex<watch::Sender<()>>);

/// Makes a drain wait for some work. It ignores holds that are taken once it waits, so a steady load cannot prolong it.
pub(crate) fn hold_drain(node: &Node) -> DrainHold {
    let register = || {
        node.on_phase(Phase::Tasks, "jobs", |node| {
            let holds = std::mem::take(&mut *node.extension(Holds::default).0.lock());
            Box::pin(async move { holds.closed().await })
        });
        Holds::default()
    };
    node.extension(register).0.lock().subscribe()
}

/// Shortens a wait for jobs so that it fits into the longest drain that the deadline of the shutdown allows.
pub(crate) fn within_drain(node: &Node, wanted: Duration) -> Duration {
    wanted.min(node.work_time_left().max(node.grace_period(WAIT_MIN)))
}
