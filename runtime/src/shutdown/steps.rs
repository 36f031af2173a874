//! The steps that other crates register for the phases of a shutdown.
//!
//! A phase runs the runtime's own step, and then the registered ones in the order of their names.

use parking_lot::Mutex;

use crate::node::Node;
use crate::node::progress::Phase;
use crate::ordered::OrdMap;
use crate::scheduling::BoxFuture;

/// The name of the runtime's own step in each phase.
pub(super) const RUNTIME_STEP: &str = "runtime";

/// A step of a phase. It is not a closure, because one that captured its node would form a reference cycle.
type Step = fn(Node) -> BoxFuture<'static, ()>;

/// The registered steps. The node stores them as an *extension*, a value that is looked up by its type.
#[derive(Default)]
struct Steps(Mutex<OrdMap<StepKey, Step>>);

/// Identifies a step, and gives the steps their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StepKey {
    phase: Phase,
    name: &'static str,
}

impl Node {
    /// Registers a step for a phase of the shutdown. It replaces any step of that phase with the same name.
    ///
    /// Register it before the phase begins, or it may not run. The log shows `name` if the step runs out of time.
    pub(crate) fn on_phase(&self, phase: Phase, name: &'static str, step: Step) {
        self.extension(Steps::default).0.lock().insert(StepKey { phase, name }, step);
    }

    /// Begins a phase, and runs the runtime's own step and then the registered ones.
    pub(super) async fn run_phase(&self, phase: Phase, runtime_step: BoxFuture<'_, ()>) {
        self.advance(phase);
        self.0.progress.begin_step(RUNTIME_STEP);
        runtime_step.await;

        // The extension is missing if no step was registered. A node also drops all its extensions at the deadline.
        let Some(registered) = self.find_extension::<Steps>() else { return };

        // The steps are copied, because no lock may be held while they run.
        let steps = registered.0.lock().clone();
        for (key, step) in steps {
            if key.phase == phase {
                self.0.progress.begin_step(key.name);
                step(self.clone()).await;
            }
        }
        self.0.progress.begin_step(RUNTIME_STEP);
    }

    /// Advances the shutdown to a phase. Returns `false` if the phase had already been reached.
    pub(super) fn advance(&self, phase: Phase) -> bool {
        let is_new = self.0.progress.advance(phase);
        self.state_waiters().wake();
        is_new
    }
}
