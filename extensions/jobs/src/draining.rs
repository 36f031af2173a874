//! Makes the drain of a node wait for jobs and pool calls, after its keyed actors and singletons have moved.

use parking_lot::Mutex;
use starlings_runtime::Node;
use starlings_runtime::service::Phase;
use tokio::sync::watch;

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
