//! The trace of a message: the chain of messages to which it belongs, across nodes.
//!
//! Traces exist only if a subscriber enables the target `starlings::trace` at level `TRACE`. Every message then carries
//! a [`TraceContext`], and its handler runs in a span with the fields `node pid kind trace span parent trace_id`.
//! Everything that the handler causes belongs to the same trace, even on other nodes: messages, actors and their
//! `init`, remote functions, tasks, and the actor's own events. Without such a subscriber, the only cost is the check
//! for one.
//!
//! With the feature `opentelemetry`, a message that is sent within a trace carries its context at any level. Only the
//! level `TRACE` begins traces, gives the library's own actors spans, and follows their starts and events. Otherwise
//! a request would pass its trace on to their loops, such as the reader of a session, which never end.
//!
//! The format is our own: `tracing` has no context that travels, and a span in each message would cost a fifth of a
//! cast even without a subscriber.

use std::cell::Cell;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use serde::{Deserialize, Serialize};
use tracing::instrument::{Instrument as _, Instrumented};
use tracing::{Level, Span};

use crate::actor::Actor;
use crate::actor::events::Info;
use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::scheduling::BoxFuture;

#[cfg_attr(not(feature = "opentelemetry"), path = "trace/bridge/absent.rs")]
mod bridge;
mod context;

pub use context::{TraceContext, TraceContextError};

/// The `tracing` target of the spans that are created for handlers.
pub const TRACE_TARGET: &str = "starlings::trace";

/// The level of those spans. Exporters usually filter out everything below `INFO`.
const LEVEL: Level = if bridge::IS_PRESENT { Level::INFO } else { Level::TRACE };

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
#[derive(Debug, Clone, Copy)]
enum Current {
    /// The thread is polling this message's handler. Messages that are sent in the meantime become its children.
    Handles(TraceContext),
    /// The thread is delivering this message, which came from another node.
    Delivers(TraceContext),
}

impl Current {
    fn handled(self) -> Option<TraceContext> {
        if let Self::Handles(context) = self { Some(context) } else { None }
    }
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

fn current() -> Option<Current> {
    match CURRENT.get() {
        delivers @ Some(Current::Delivers(_)) => delivers,
        Some(Current::Handles(context)) => bridge::current(Some(context)).map(Current::Handles),
        None => bridge::current(None).map(Current::Handles),
    }
}

/// Whether a subscriber has enabled traces for all messages.
#[inline]
fn is_enabled() -> bool {
    tracing::enabled!(target: TRACE_TARGET, Level::TRACE)
}

/// Whether a trace that has begun elsewhere is continued.
pub(crate) fn is_continued() -> bool {
    bridge::IS_PRESENT || is_enabled()
}

/// Whether a message that this thread sends must carry a trace context.
#[inline]
pub(crate) fn is_wanted() -> bool {
    is_enabled() || (bridge::IS_PRESENT && current().is_some())
}

/// Whether the handler of an event must run in a trace.
pub(crate) fn is_wanted_for<A: Actor>(event: &Info) -> bool {
    is_enabled() || (bridge::IS_PRESENT && !A::TYPE_FLAGS.is_built_in && event.follows().is_some())
}

/// Returns the trace context for a message that is being sent: a child of the message that is being handled, or the
/// root of a new trace.
pub(crate) fn outgoing(node: &Node) -> TraceContext {
    match current() {
        Some(Current::Delivers(context)) => context,
        Some(Current::Handles(context)) => of_event(node, Some(context)),
        None => of_event(node, None),
    }
}

/// Like [`outgoing`], on the node to which a pid is bound.
pub(crate) fn outgoing_to(pid: &AnyPid) -> Option<TraceContext> {
    pid.home().owner().map(|node| outgoing(&node))
}

/// Restores this thread's previous trace context when it is dropped.
pub(crate) struct Entered {
    previous: Option<Current>,
    _attached: Option<bridge::Attached>,
}

/// Records that this thread is delivering a message from another node, until the result is dropped.
pub(crate) fn deliver(context: TraceContext) -> Entered {
    Entered { previous: CURRENT.replace(Some(Current::Delivers(context))), _attached: None }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.previous);
    }
}

/// A trace context, or the absence of one, for work that runs later or elsewhere.
#[derive(Debug)]
pub struct CapturedTrace(Option<Current>);

impl CapturedTrace {
    /// Captures the trace context of this thread.
    #[must_use]
    pub fn current() -> Self {
        Self(current())
    }

    /// Continues a trace, if traces are enabled. With `None`, the work belongs to no trace.
    #[must_use]
    pub fn of(context: Option<TraceContext>) -> Self {
        Self(context.filter(|_| is_continued()).map(Current::Handles))
    }

    /// Runs a closure in this context instead of the thread's own.
    pub fn in_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        let _entered = self.enter();
        work()
    }

    /// Runs a future in this context instead of its task's own.
    pub fn run<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        Carried { chain: self, future }
    }

    pub(crate) fn enter(&self) -> Entered {
        let _attached = bridge::attach(self.0.and_then(Current::handled));
        Entered { previous: CURRENT.replace(self.0), _attached }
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
    let span = node.unique();
    follows.map_or_else(|| TraceContext::first(span), |context| context.next(span))
}

/// Returns the trace context for the `init` of an actor.
pub(crate) fn of_init<A: Actor>(node: &Node) -> TraceContext {
    if const { A::TYPE_FLAGS.is_built_in } && !is_enabled() {
        of_event(node, None)
    } else {
        outgoing(node)
    }
}

/// A handler in the span of its message. It is boxed because few messages have one.
pub(crate) type Within<'a, T> = Pin<Box<Carried<Instrumented<BoxFuture<'a, T>>>>>;

/// Runs a handler of `A` within the span of its message.
pub(crate) fn within<'a, A: Actor, F: Future + Send + 'a>(
    context: TraceContext,
    core: &Core,
    handler: F,
) -> Within<'a, F::Output> {
    boxed_within(context, core, A::TYPE_FLAGS.is_built_in, Box::pin(handler))
}

pub(crate) fn boxed_within<'a, T>(
    context: TraceContext,
    core: &Core,
    is_built_in: bool,
    handler: BoxFuture<'a, T>,
) -> Within<'a, T> {
    let is_detailed = !bridge::IS_PRESENT || is_enabled();
    let sender = CapturedTrace(context.parent().map(Current::Handles));
    let has_span = is_detailed || !is_built_in;
    let span = if has_span { sender.in_scope(|| span_of(context, core)) } else { Span::none() };
    // OpenTelemetry gives the span an id of its own, and never learns that of the message. So if the span is filtered
    // out, the handler's messages must be children of the sender's span.
    let chain = if is_detailed { CapturedTrace(Some(Current::Handles(context))) } else { sender };
    Box::pin(Carried { chain, future: handler.instrument(span) })
}

fn span_of(context: TraceContext, core: &Core) -> Span {
    let pid = core.pid();
    let kind = core.type_name();
    let Trace { trace, span, parent } = context.place;
    let node = pid.node();
    tracing::span!(
        target: TRACE_TARGET, LEVEL, "handle", %node, %pid, kind,
        trace = format_args!("{trace:016x}"),
        span = format_args!("{span:016x}"),
        parent = format_args!("{parent:016x}"),
        trace_id = format_args!("{:032x}", context.trace_id()),
        otel.name = bridge::IS_PRESENT.then_some(kind),
    )
}
