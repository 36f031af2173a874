//! The trace of a message: the chain of messages to which it belongs, across nodes.
//!
//! Traces exist only if a subscriber enables the target `starlings::trace` at level `TRACE`. Every message then carries
//! a [`TraceContext`], and its handler runs in a span with the fields `node pid kind trace span parent trace_id`.
//! Everything that the handler causes belongs to the same trace, even on other nodes: messages, actors and their
//! `init`, remote functions, tasks, and the actor's own events. Without such a subscriber, the only cost is the check
//! for one.

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use serde::{Deserialize, Serialize};
use tracing::Span;
use tracing::instrument::{Instrument as _, Instrumented};

use crate::life::core::Core;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::BoxFuture;

mod context;

pub use context::{TraceContext, TraceContextError};

/// The `tracing` target of the spans that are created for handlers.
pub const TRACE_TARGET: &str = "starlings::trace";

/// The position of one message in a trace, which is a chain of messages that caused each other. It is displayed as
/// `trace/span` in hexadecimal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Trace {
    /// The id of the trace. The node on which the trace began generates it, and it is unique in practice.
    pub trace: u64,
    /// The span id of this message.
    pub span: u64,
    /// The span id of the message whose handler sent this one, or 0 for the first message of a trace.
    pub parent: u64,
}

thread_local! {
    static CURRENT: Cell<Option<Current>> = const { Cell::new(None) };
}

/// The traced message that this thread is working on.
#[derive(Clone, Copy)]
enum Current {
    /// The thread is polling this message's handler. Messages that are sent in the meantime become its children.
    Handles(TraceContext),
    /// The thread is delivering this message, which came from another node.
    Delivers(TraceContext),
}

impl Trace {
    /// Returns the trace of the message that is being handled, or whose handler started the current task. Returns
    /// `None` anywhere else, or if no `tracing` subscriber has enabled traces.
    #[must_use]
    pub fn current() -> Option<Self> {
        TraceContext::current().map(|context| context.place)
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}/{:016x}", self.trace, self.span)
    }
}

/// Whether a subscriber has enabled traces.
pub(crate) fn is_wanted() -> bool {
    tracing::enabled!(target: TRACE_TARGET, tracing::Level::TRACE)
}

/// Returns the trace context for a message that is being sent: a child of the message that is being handled, or the
/// root of a new trace.
pub(crate) fn outgoing(node: &Node) -> TraceContext {
    match CURRENT.get() {
        Some(Current::Delivers(context)) => context,
        Some(Current::Handles(context)) => context.next(node.unique()),
        None => TraceContext::first(node.unique()),
    }
}

/// Like [`outgoing`], on the node to which a pid is bound.
pub(crate) fn outgoing_to(pid: &AnyPid) -> Option<TraceContext> {
    pid.home().owner().map(|node| outgoing(&node))
}

/// Restores this thread's previous trace context when it is dropped.
pub(crate) struct Entered(Option<Current>);

/// Records that this thread is delivering a message from another node, until the result is dropped.
pub(crate) fn deliver(context: TraceContext) -> Entered {
    Entered(CURRENT.replace(Some(Current::Delivers(context))))
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

/// A captured trace context, for work that runs elsewhere on behalf of the current thread.
pub(crate) struct CapturedTrace(Option<Current>);

impl CapturedTrace {
    pub(crate) fn current() -> Self {
        Self(CURRENT.get())
    }

    pub(crate) fn enter(&self) -> Entered {
        Entered(CURRENT.replace(self.0))
    }

    /// Wraps a future so that it runs in this thread's current trace context.
    pub(crate) fn carry<F>(future: F) -> Carried<F> {
        Carried { chain: Self::current(), future }
    }
}

pin_project! {
    pub(crate) struct Carried<F> {
        chain: CapturedTrace,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for Carried<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = this.chain.enter();
        this.future.poll(cx)
    }
}

/// Returns the trace context for an event. It is a child of `follows`, if that is set.
pub(crate) fn of_event(node: &Node, follows: Option<TraceContext>) -> TraceContext {
    let _entered = CapturedTrace(follows.map(Current::Handles)).enter();
    outgoing(node)
}

/// Runs a handler within the span of its message.
pub(crate) fn within<'a, F: Future + Send + 'a>(
    context: TraceContext,
    core: &Core,
    handler: F,
) -> Within<'a, F::Output> {
    boxed_within(context, core, Box::pin(handler))
}

fn boxed_within<'a, T>(
    context: TraceContext,
    core: &Core,
    handler: BoxFuture<'a, T>,
) -> Within<'a, T> {
    Within { context, handler: Box::pin(handler.instrument(span_of(context, core))) }
}

fn span_of(context: TraceContext, core: &Core) -> Span {
    let pid = core.pid();
    let kind = core.type_name();
    let Trace { trace, span, parent } = context.place;
    let node = pid.node();
    tracing::trace_span!(
        target: TRACE_TARGET, "handle", %node, %pid, kind,
        trace = format_args!("{trace:016x}"),
        span = format_args!("{span:016x}"),
        parent = format_args!("{parent:016x}"),
        trace_id = format_args!("{:032x}", context.trace_id()),
    )
}

pub(crate) struct Within<'a, T> {
    context: TraceContext,
    handler: Pin<Box<Instrumented<BoxFuture<'a, T>>>>,
}

impl<T> Future for Within<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let _entered = Entered(CURRENT.replace(Some(Current::Handles(self.context))));
        self.handler.as_mut().poll(cx)
    }
}
