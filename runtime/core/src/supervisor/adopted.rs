//! The data that a supervisor keeps for a child.

use super::child::ChildSpec;
use super::handover::Slot;
use super::placement::Assignment;
use crate::panics::catch_panic;
use crate::pid::AnyPid;

/// A child's spec, its `handover` slot, and the node to which it is assigned.
#[derive(Debug)]
pub(super) struct ChildRecord {
    pub(super) spec: ChildSpec,
    pub(super) slot: Option<Slot>,
    /// The child's node. It is set only if the child has a placement, and is starting, running or stopping.
    pub(super) assignment: Option<Assignment>,
}

impl ChildRecord {
    pub(super) fn new(spec: ChildSpec) -> Self {
        let slot = spec.handover.then(Slot::default);
        Self { spec, slot, assignment: None }
    }

    /// Drops the record, and logs any panic. The child's arguments and the state that it left for its next instance are
    /// user values, and a panic in their `Drop` must not crash the supervisor.
    pub(super) fn discard(self, supervisor: &AnyPid) {
        let Self { spec, slot, assignment: _ } = self;
        let ChildSpec { id: child, start, encode, placement, .. } = spec;
        // Drop each value separately, because a second panic during unwinding would abort the process.
        let dropped = [
            catch_panic(|| drop(start)),
            catch_panic(|| drop(encode)),
            catch_panic(|| drop(placement)),
            catch_panic(|| drop(slot)),
        ];
        if dropped.iter().any(Result::is_err) {
            tracing::warn!(
                node = %supervisor.node(),
                %supervisor,
                child,
                "caught a panic while dropping a child's arguments or the state kept for its restart"
            );
        }
    }
}
