//! Runs a handler within a tracing span. The futures are boxed, so that they do not enlarge every actor's task.

use crate::actor::cell::ActorCell;
use crate::actor::context::Cx;
use crate::actor::events::Info;
use crate::actor::{Actor, Result};
use crate::diagnostics::trace::{self, Within};
use crate::mailbox::Traced;

/// Handles a message in the trace of its sender.
pub(super) fn handle<'a, A: Actor>(
    actor: &'a mut A,
    traced: Traced<A::Message>,
    cx: &'a mut Cx<A>,
    cell: &ActorCell<A>,
) -> Within<'a, Result<()>> {
    let handler = actor.handle(traced.message, cx);
    trace::within::<A, _>(traced.trace, cell.core(), handler)
}

/// Handles an event in a span of its own.
pub(super) fn info<'a, A: Actor>(
    actor: &'a mut A,
    info: Info,
    cx: &'a mut Cx<A>,
    cell: &ActorCell<A>,
) -> Within<'a, Result<()>> {
    let trace = trace::of_event(cx.node(), info.follows());
    let handler = actor.info(info, cx);
    trace::within::<A, _>(trace, cell.core(), handler)
}
