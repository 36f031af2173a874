//! The data that a supervisor keeps for a child.

use super::child::ChildSpec;
use super::handover::Slot;
use super::placement::Place;
use crate::panics::catch_panic;
use crate::pid::AnyPid;

/// A child's spec, its slot and its place.
#[derive(Debug)]
pub(super) struct Adopted {
    pub(super) spec: ChildSpec,
    pub(super) slot: Option<Slot>,
    /// The place of the child, if it has a placement and has not ended.
    pub(super) place: Option<Place>,
}

impl Adopted {
    pub(super) fn new(spec: ChildSpec) -> Self {
        let slot = spec.handover.then(Slot::default);
        Self { spec, slot, place: None }
    }

    /// Drops this data. The arguments of a child, and the state that it left for its next life, are values
    /// of the program. Their drop may panic, which must not end the supervisor.
    pub(super) fn let_go(self, supervisor: &AnyPid) {
        let Self { spec, slot, place: _ } = self;
        let ChildSpec { id: child, start, encode, placement, .. } = spec;
        // One after the other: a second panic while the first one unwinds would end the process.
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
