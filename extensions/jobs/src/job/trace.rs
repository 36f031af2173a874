//! How the trace context of a job or a pool's call reaches its worker.
//!
//! It follows the names of the arguments, after a separator. Stores keep that text without reading it.

use starlings_runtime::TraceContext;

use crate::proto::wire::NAMES_SEPARATOR;

/// Appends a trace context to the names of a job's arguments.
pub(crate) fn join(names: &str, trace: Option<TraceContext>) -> String {
    trace.map_or_else(|| names.to_owned(), |trace| format!("{names}{NAMES_SEPARATOR}{trace}"))
}

/// The inverse of [`join`]. A job whose context cannot be read runs without one.
pub(crate) fn split(parameters: &str) -> (&str, Option<TraceContext>) {
    let mut parts = parameters.split(NAMES_SEPARATOR);
    (parts.next().unwrap_or_default(), parts.next().and_then(|trace| trace.parse().ok()))
}
