//! Makes the drain of a node wait for jobs and pool calls, after its keyed actors and pools have moved.

use std::sync::OnceLock;
use std::time::Duration;

use starlings_runtime::Node;
use starlings_runtime::internal::services::{NodeForServices, Phase};
use tokio::sync::watch;

/// How long a wait may still take when the time for jobs is used up. It covers a report and its commit, so that one stuck job
/// does not cost the outcomes of the workers that stop later.
const WAIT_MIN: Duration = Duration::from_millis(250);

/// Work that a drain waits for, until this is dropped.
pub(crate) type DrainHold = watch::Receiver<()>;

#[derive(Default)]
struct Holds {
    awaited: watch::Sender<()>,
    /// The sender of the holds that are taken once the drain waits.
    ignored: OnceLock<watch::Sender<()>>,
}

/// Makes a drain wait for some work. It ignores holds that are taken once it waits, so a steady load cannot prolong it.
pub(crate) fn hold_drain(node: &Node) -> DrainHold {
    let register = || {
        // Jobs that outlast the admission of calls have the rest of the drain.
        for phase in [Phase::Tasks, Phase::Refuse] {
            node.on_phase(phase, "jobs", |node| {
                let holds = node.extension(Holds::default);
                holds.ignored.get_or_init(watch::Sender::default);
                Box::pin(async move { holds.awaited.closed().await })
            });
        }
        Holds::default()
    };
    let holds = node.extension(register);
    holds.ignored.get().unwrap_or(&holds.awaited).subscribe()
}

/// Shortens a wait for jobs so that it ends when the reserve of the shutdown begins.
pub(crate) fn within_drain(node: &Node, wanted: Duration) -> Duration {
    wanted.min(node.work_time_left().max(node.grace_period(WAIT_MIN)))
}
