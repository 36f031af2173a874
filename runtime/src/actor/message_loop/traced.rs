//! Runs a handler with its baggage. The futures are boxed, so that they do not enlarge every actor's task.

use crate::actor::cell::ActorCell;
use crate::actor::context::Cx;
use crate::actor::events::Info;
use crate::actor::lifecycle::Core;
use crate::actor::{Actor, Result};
use crate::diagnostics::trace;
use crate::drain::following::WorkToken;
use crate::mailbox::{Baggage, Traced};
use crate::scheduling::BoxFuture;

/// Handles a message with the trace and the token of its sender.
pub(super) fn handle<'a, A: Actor>(
    actor: &'a mut A,
    traced: Traced<A::Message>,
    cx: &'a mut Cx<A>,
    cell: &ActorCell<A>,
) -> BoxFuture<'a, Result<()>> {
    let handler = Box::pin(actor.handle(traced.message, cx));
    with_baggage(*traced.baggage, cell.core(), A::TYPE_FLAGS.is_built_in, handler)
}

fn with_baggage<'a>(
    baggage: Baggage,
    core: &Core,
    is_built_in: bool,
    mut handler: BoxFuture<'a, Result<()>>,
) -> BoxFuture<'a, Result<()>> {
    if let Some(trace) = baggage.trace {
        handler = trace::boxed_within(trace, core, is_built_in, handler);
    }
    if baggage.token.is_some() {
        handler = Box::pin(WorkToken::scope(baggage.token, handler));
    }
    handler
}

/// Whether the handler of an event needs a span or a token.
#[inline]
pub(super) fn is_traced<A: Actor>(info: &Info) -> bool {
    trace::is_wanted_for::<A>(info) || info.token().is_some()
}

/// Handles an event with its token, and in a span of its own if it is traced.
pub(super) fn info<'a, A: Actor>(
    actor: &'a mut A,
    info: Info,
    cx: &'a mut Cx<A>,
    cell: &ActorCell<A>,
) -> BoxFuture<'a, Result<()>> {
    let mut baggage = Baggage { token: info.token().cloned(), ..Baggage::default() };
    if trace::is_wanted_for::<A>(&info) {
        baggage.trace = Some(trace::of_event(cx.node(), info.follows()));
    }

    let handler = Box::pin(actor.info(info, cx));
    with_baggage(baggage, cell.core(), A::TYPE_FLAGS.is_built_in, handler)
}
