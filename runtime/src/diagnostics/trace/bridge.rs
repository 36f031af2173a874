//! Keeps a thread's trace context in step with its OpenTelemetry context, with the feature `opentelemetry`.
//!
//! `tracing-opentelemetry` makes a span's context current while the span is entered, and takes the parent of a new span
//! from the current context. So the bridge needs neither that crate nor an SDK.
//!
//! Invariant: every context that Starlings enters for a handler or a task is attached too, so OpenTelemetry's is the
//! innermost one.
//!
//! The bridge is a feature of the runtime. A hook in another crate would need a line in the program, or a static that
//! every send reads. With the bridge, only messages within a span are traced, and at the level `INFO`, because an
//! exporter that enabled `TRACE` would also get the node's own traffic.

use std::cell::Cell;
use std::panic::catch_unwind;

use opentelemetry::trace::{SpanContext, TraceContextExt as _, TraceState};
use opentelemetry::{Context, ContextGuard, TraceFlags};

use super::TraceContext;

pub(super) const IS_PRESENT: bool = true;

/// Restores the previous OpenTelemetry context when it is dropped.
pub(super) type Attached = ContextGuard;

thread_local! {
    /// Whether OpenTelemetry's thread-local can be used. `None` until this thread first needs it.
    static HAS_CONTEXT: Cell<Option<bool>> = const { Cell::new(None) };
    /// It is first used after OpenTelemetry's thread-local, and is therefore destroyed before it.
    static EXIT_GUARD: ExitGuard = const { ExitGuard };
}

struct ExitGuard;

impl Drop for ExitGuard {
    fn drop(&mut self) {
        HAS_CONTEXT.set(Some(false));
    }
}

/// Returns the context of OpenTelemetry's current span, or `own` if no other span has been entered within it.
pub(super) fn current(own: Option<TraceContext>) -> Option<TraceContext> {
    active().filter(|active| Some(identity(*active)) != own.map(identity)).or(own)
}

/// Makes a context the current one of OpenTelemetry, unless it is that already.
pub(super) fn attach(context: Option<TraceContext>) -> Option<Attached> {
    if !has_context() {
        return None;
    }

    let wanted = context.map(identity);
    let as_parent = |(trace, span, flags): (u128, u64, u8)| {
        let flags = TraceFlags::new(flags);
        let parent = SpanContext::new(trace.into(), span.into(), flags, true, TraceState::NONE);
        Context::current().with_remote_span_context(parent)
    };
    (active().map(identity) != wanted).then(|| wanted.map_or_else(Context::new, as_parent).attach())
}

fn active() -> Option<TraceContext> {
    if !has_context() {
        return None;
    }

    Context::map_current(|context| {
        let span = context.span();
        let ids = span.span_context();
        let trace = u128::from_be_bytes(ids.trace_id().to_bytes());
        let span_id = u64::from_be_bytes(ids.span_id().to_bytes());
        TraceContext::of_span(trace, span_id, ids.trace_flags().to_u8())
    })
}

/// Returns `false` while this thread exits. OpenTelemetry panics then, which would abort the process.
#[inline]
fn has_context() -> bool {
    HAS_CONTEXT.get().unwrap_or_else(probe_context)
}

#[cold]
fn probe_context() -> bool {
    // The thread may be exiting already, and OpenTelemetry has no other way to say so.
    let is_usable = catch_unwind(|| Context::map_current(|_| ())).is_ok()
        && EXIT_GUARD.try_with(|_| ()).is_ok();
    HAS_CONTEXT.set(Some(is_usable));
    is_usable
}

/// The parts of a context that OpenTelemetry has too.
fn identity(context: TraceContext) -> (u128, u64, u8) {
    (context.trace_id(), context.span_id(), context.flags())
}
