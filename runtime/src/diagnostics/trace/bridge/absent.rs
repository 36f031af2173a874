//! Replaces the bridge to OpenTelemetry in a build without the feature `opentelemetry`.

use super::TraceContext;

pub(super) const IS_PRESENT: bool = false;

pub(super) type Attached = std::convert::Infallible;

#[inline]
pub(super) fn current(own: Option<TraceContext>) -> Option<TraceContext> {
    own
}

#[inline]
pub(super) fn attach(_: Option<TraceContext>) -> Option<Attached> {
    None
}
