//! The phases of a shutdown, and the steps that other crates register for them.
//!
//! A phase runs the runtime's own step, and then the registered ones in the order of their names.
//!
//! Nothing in this file limits their time. `shutdown/drain.rs` cuts off each phase of the drain when the [`Schedule`] says so,
//! and `enforce_deadline` in `shutdown.rs` applies the deadline of the whole shutdown.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::node::Node;
use crate::ordered::OrdMap;
use crate::proto::stop::Schedule;
use crate::remote::carrier::BoxFuture;

/// The phases of a shutdown, in order. Those before [`Phase::Actors`] are the drain, which runs only if the node has a drain
/// time. `Node::end_requests` may precede them all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Other nodes stop picking this one, and its actors handle the messages that they have received.
    Finish = 1,
    /// Actors leave their groups, and work moves to other nodes. The node still accepts all calls.
    Move,
    /// The peers learn which names and groups the node has given up.
    Confirm,
    /// Background work finishes. It can take long, so the node still accepts all calls.
    Tasks,
    /// New calls from other nodes fail. The accepted work finishes, and singletons move to their standbys.
    Refuse,
    /// The program's actors stop. From now on, only the node's own services can start.
    Actors,
    /// Queued casts reach their receivers.
    Deliver,
    /// Successors receive the handoff state.
    Handoff,
    /// The peers stop sending casts. This is the last phase in which the node's services work for other nodes.
    Peers,
    /// The services send their last changes and stop, and the sessions close.
    Services,
    /// Data is saved. A step of this phase must need no actor, so that it works even if the services have failed.
    Save,
    /// All actors that are left stop.
    Cleanup,
    /// The shutdown is over, and the node has dropped its services and its transport. No step runs in this phase.
    Released,
}

/// The names of the phases that have steps, in order.
const NAMES: [&str; Phase::Cleanup as usize] = [
    "finish", "move", "confirm", "tasks", "refuse", "actors", "deliver", "handoff", "peers",
    "services", "save", "cleanup",
];

/// A step of a phase. It is a plain function, so it cannot keep its node in memory.
type Step = fn(Node) -> BoxFuture<'static, ()>;

/// The registered steps. The node stores them among its extensions, which it drops at [`Phase::Released`], so no step
/// begins after that.
#[derive(Default)]
struct Steps(Mutex<OrdMap<StepKey, Step>>);

/// Identifies a step, and gives the steps their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StepKey {
    phase: Phase,
    name: &'static str,
}

/// How far the shutdown has progressed.
#[derive(Default)]
pub(in crate::node) struct Progress {
    /// The number of the latest [`Phase`], or 0 before the shutdown.
    reached: AtomicU8,
    /// The name of the latest step, which the log shows if time runs out.
    pub(in crate::node) step: Mutex<&'static str>,
    /// The phase that the deadline has cut off.
    pub(in crate::node) cut_off_phase: OnceLock<&'static str>,
    /// Whether the drain is so late that it sends casts back to other nodes.
    pub(super) returns_casts: AtomicBool,
    /// Decides how much of the shutdown time each phase may use.
    pub(in crate::node) schedule: Mutex<Schedule>,
    /// The instant from which the times of `schedule` count.
    pub(in crate::node) origin: OnceLock<Instant>,
}

impl Progress {
    pub(in crate::node) fn has_reached(&self, phase: Phase) -> bool {
        self.reached.load(Ordering::Acquire) >= phase as u8
    }

    /// The name of the phase in progress.
    pub(in crate::node) fn phase(&self) -> Option<&'static str> {
        let reached = usize::from(self.reached.load(Ordering::Acquire));
        // Phases are numbered from 1.
        let index = reached.checked_sub(1)?;
        NAMES.get(index).copied()
    }
}

impl Node {
    /// Registers a step for a phase of the shutdown, in place of any step of that phase with the same name. The log shows the
    /// name if the step runs out of time.
    ///
    /// The phase ends when its steps have, or, in the drain, when its time is up. A step is skipped if it is registered after
    /// the runtime's own step of that phase has ended, or if an earlier step of its phase uses up that time.
    #[doc(hidden)]
    pub fn on_phase(&self, phase: Phase, name: &'static str, step: Step) {
        self.extension(Steps::default).0.lock().insert(StepKey { phase, name }, step);
    }

    /// Begins a phase, and runs the runtime's own step and then the registered ones.
    pub(in crate::node) async fn run_phase(
        &self,
        phase: Phase,
        runtime_step: impl Future<Output = ()>,
    ) {
        self.advance(phase);
        *self.0.progress.step.lock() = "runtime";
        runtime_step.await;

        // The steps are copied, because no lock may be held while they run.
        let steps = match self.find_extension::<Steps>() {
            Some(steps) => steps.0.lock().clone(),
            None => return,
        };
        for (key, step) in steps {
            if key.phase == phase {
                *self.0.progress.step.lock() = key.name;
                step(self.clone()).await;
            }
        }
    }

    /// Advances the shutdown to a phase. Returns `false` if the phase had already been reached.
    pub(crate) fn advance(&self, phase: Phase) -> bool {
        let before = self.0.progress.reached.fetch_max(phase as u8, Ordering::AcqRel);
        self.state_waiters().wake();
        before < phase as u8
    }

    /// Returns the name of the phase that the deadline of [`Node::shutdown_within`] has cut off, if any. The end of the drain
    /// time does not count, because the remaining phases still run.
    #[doc(hidden)]
    #[must_use]
    pub fn late_phase(&self) -> Option<&'static str> {
        self.0.progress.cut_off_phase.get().copied()
    }
}
