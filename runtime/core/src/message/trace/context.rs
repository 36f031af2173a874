//! The W3C trace context, with 128-bit trace ids, through which traces are exchanged with other tools.
//!
//! Source: <https://www.w3.org/TR/trace-context/>.

use std::fmt;
use std::future::Future;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::{CURRENT, CapturedTrace, Carried, Current, Trace, is_wanted};
use crate::remote::wire::Header;

/// A [`Trace`] with a 128-bit trace id. It is displayed as, and parsed from, the value of the HTTP header
/// `traceparent`.
///
/// An id that a node generates has 64 bits, and is padded with leading zeros. An id from outside the cluster keeps all
/// 128 bits, even on other nodes.
///
/// ```
/// # use starlings_runtime as starlings;
/// # use starlings::{TraceContext, TraceContextError};
/// # async fn doc(sell: impl Future<Output = ()>) -> Result<(), TraceContextError> {
/// let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let context: TraceContext = header.parse()?;
/// context.run(sell).await;
/// # Ok(()) }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TraceContext {
    /// The upper half of the trace id.
    upper: u64,
    /// The lower half of the trace id, and the position in the trace.
    pub(super) place: Trace,
}

/// The error for a string that is not a valid `traceparent` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a traceparent must have the form 00-TRACE-SPAN-FLAGS, with 32, 16 and 2 hex digits, and neither id may be zero"
)]
pub struct TraceContextError;

impl TraceContext {
    /// Returns [`Trace::current`] as a `TraceContext`.
    #[must_use]
    pub fn current() -> Option<Self> {
        match CURRENT.get() {
            Some(Current::Handles(context)) => Some(context),
            Some(Current::Delivers(_)) | None => None,
        }
    }

    /// The trace id.
    #[must_use]
    pub fn trace_id(&self) -> u128 {
        (u128::from(self.upper) << 64) | u128::from(self.place.trace)
    }

    /// The span id, which identifies one message.
    #[must_use]
    pub fn span_id(&self) -> u64 {
        self.place.span
    }

    /// Runs a future as part of this trace, so that the messages it sends are children of this span. If no `tracing`
    /// subscriber has enabled traces, this only runs the future.
    pub fn run<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        Carried { chain: CapturedTrace(is_wanted().then_some(Current::Handles(self))), future }
    }

    /// The first span of a new trace.
    pub(super) fn first(span: u64) -> Self {
        Trace { trace: span, span, parent: 0 }.into()
    }

    /// Returns a child of this span.
    pub(super) fn next(self, span: u64) -> Self {
        Self { place: Trace { span, parent: self.place.span, ..self.place }, ..self }
    }

    /// Returns the shortest header that carries this context.
    pub(crate) fn into_header(self) -> Header {
        if self.upper != 0 { Header::TracedWide(self) } else { Header::Traced(self.place) }
    }
}

impl From<Trace> for TraceContext {
    fn from(place: Trace) -> Self {
        Self { upper: 0, place }
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The sampled flag is always set, because a context implies that there is a subscriber.
        write!(f, "00-{:032x}-{:016x}-01", self.trace_id(), self.span_id())
    }
}

impl FromStr for TraceContext {
    type Err = TraceContextError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).ok_or(TraceContextError)
    }
}

fn parse(text: &str) -> Option<TraceContext> {
    let mut fields = text.split('-');
    let mut field = |digits: usize| {
        let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        fields.next().filter(|field| field.len() == digits && field.bytes().all(is_hex))
    };
    let version = field(2)?;
    let (upper, lower) = field(32)?.split_at_checked(16)?;
    let span = field(16)?;
    let _flags = field(2)?;
    let number = |digits: &str| u64::from_str_radix(digits, 16).ok();
    let upper = number(upper)?;
    let trace = number(lower)?;
    let span = number(span)?;
    // Later versions may have more fields at their end.
    let is_version = version != "ff" && (version != "00" || fields.next().is_none());
    let is_place = (upper, trace) != (0, 0) && span != 0;
    let place = Trace { trace, span, parent: 0 };
    (is_version && is_place).then_some(TraceContext { upper, place })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn traceparent_is_read_and_printed() {
        let context: TraceContext = HEADER.parse().unwrap();
        assert_eq!(context.trace_id(), 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736);
        assert_eq!(context.span_id(), 0x00f0_67aa_0ba9_02b7);
        assert_eq!(context.to_string(), HEADER);
        let later = HEADER.replacen("00", "01", 1) + "-more";
        assert_eq!(later.parse(), Ok(context));
        let own = TraceContext::first(0xabc).to_string();
        assert_eq!(own, "00-00000000000000000000000000000abc-0000000000000abc-01");
        assert_eq!(own.parse::<TraceContext>().unwrap().to_string(), own);
    }

    #[test]
    fn what_is_no_traceparent_is_refused() {
        let zeros = |digits: &str| HEADER.replace(digits, &"0".repeat(digits.len()));
        let bad = [
            String::new(),
            HEADER.to_uppercase(),
            HEADER.replacen("00", "ff", 1),
            HEADER.replace("4bf9", "+bf9"),
            format!("{HEADER}-more"),
            format!("{HEADER}0"),
            zeros("4bf92f3577b34da6a3ce929d0e0e4736"),
            zeros("00f067aa0ba902b7"),
        ];
        for text in bad {
            assert_eq!(text.parse::<TraceContext>(), Err(TraceContextError), "{text:?}");
        }
        for cut in 0..HEADER.len() {
            assert_eq!(HEADER[..cut].parse::<TraceContext>(), Err(TraceContextError), "{cut}");
        }
    }
}
