//! Who is responsible for stopping, restarting and draining an actor.
//!
//! An *owner* is an actor that has started children with `Cx::child`. Together with those children and their descendants
//! it forms a *unit*, which is busy while any member is, and drains as a whole.

use std::sync::atomic::AtomicBool;

use super::Core;
use crate::spawn::Options;

/// The wire name of [`Supervisor`](crate::Supervisor). Other nodes know it, so it never changes.
pub(crate) const SUPERVISOR_TYPE: &str = "starlings.supervisor";

/// An actor's place in the supervision tree.
pub(crate) struct Supervision {
    is_stopped_by_another: bool,
    has_supervisor: bool,
    will_be_restarted: bool,
    /// Whether the actor is below the owner of a [unit](crate::drain::unit), or below a supervisor on another node, which may be in one.
    pub(crate) may_be_in_unit: bool,
    /// See `Cx::serve_until_stopped`.
    pub(crate) is_exempt_from_drain: AtomicBool,
}

impl Supervision {
    #[inline]
    pub(super) fn new(options: &Options) -> Self {
        Self {
            is_stopped_by_another: options.is_stopped_by_another(),
            has_supervisor: options.has_supervisor_on_any_node(),
            will_be_restarted: options.will_be_restarted(),
            may_be_in_unit: options.is_stopped_by_owner
                || (options.has_supervisor_on_any_node() && parent_may_be_in_unit(options)),
            is_exempt_from_drain: false.into(),
        }
    }
}

/// A supervisor's child belongs to the same unit as its parent, the supervisor.
fn parent_may_be_in_unit(options: &Options) -> bool {
    let Some(parent) = &options.parent else { return false };
    match parent.home().local_cell(parent.serial()) {
        Some(parent) => parent.core().supervision.may_be_in_unit,
        // This node cannot tell whether a supervisor on another node belongs to a unit.
        None => true,
    }
}

impl Core {
    /// Whether a supervisor, an owner, or the host of the actor's key, is responsible for stopping the actor.
    pub(crate) fn is_supervised(&self) -> bool {
        self.supervision.is_stopped_by_another
    }

    /// Whether the actor's parent is a supervisor, on this node or on another.
    pub(crate) fn has_supervisor(&self) -> bool {
        self.supervision.has_supervisor
    }

    /// Whether another instance follows if this one exits abnormally.
    pub(crate) fn will_be_restarted(&self) -> bool {
        self.supervision.will_be_restarted
    }

    pub(crate) fn is_supervisor(&self) -> bool {
        self.type_name() == SUPERVISOR_TYPE
    }
}
