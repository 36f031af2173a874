//! Concurrent calls from one sender to one actor. Replies arrive in the order of the calls, so the next reply exposes a
//! missing one without waiting for a timeout.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use starlings::actors::{CallError, PendingCall};

/// The outcomes of a batch of calls.
pub(crate) struct InOrder<R> {
    /// The outcomes in call order, with `None` for calls that are still pending.
    pub(crate) ended: Vec<Option<Result<R, CallError>>>,
    /// The index of the first call that is pending although a later one has been answered.
    pub(crate) missing: Option<usize>,
}

/// Waits for calls that were just sent in this order, each with this timeout.
///
/// Returns when all have finished, or as soon as a reply is found missing.
#[expect(clippy::disallowed_methods, reason = "the calls have real time")]
pub(crate) async fn in_order<R>(mut calls: Vec<PendingCall<R>>, timeout: Duration) -> InOrder<R> {
    let begun = Instant::now();
    let mut ended: Vec<_> = calls.iter().map(|_| None).collect();
    // Under tokio's cooperative budget, an answered call could appear to be pending.
    let missing = tokio::task::unconstrained(poll_fn(|cx| {
        let is_in_time = begun.elapsed() < timeout;
        // Poll the last call first: if it has a reply, the earlier replies have arrived too.
        for (call, ended) in calls.iter_mut().zip(&mut ended).rev() {
            if ended.is_none()
                && let Poll::Ready(outcome) = Pin::new(call).poll(cx)
            {
                *ended = Some(outcome);
            }
        }
        let open = ended.iter().position(Option::is_none);
        let answered = ended.iter().rposition(|ended| matches!(ended, Some(Ok(_))));
        // After the timeout, the callee may have dropped the call, so a missing reply proves nothing.
        let missing = open.filter(|open| is_in_time && answered > Some(*open));
        match (open, missing) {
            (None, _) | (_, Some(_)) => Poll::Ready(missing),
            (Some(_), None) => Poll::Pending,
        }
    }))
    .await;
    InOrder { ended, missing }
}
