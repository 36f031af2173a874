//! The future that tells the program to stop.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, FusedFuture as _, Shared};
use tokio::sync::{oneshot, watch};

/// A future that completes when the program must stop accepting work, finish its requests, and return.
///
/// Pass it to your server, as in axum's `with_graceful_shutdown(stop)`, or await it in a `select!`. The first poll of
/// any clone tells the runner that the program is serving, and the probes fail until then. Polling it again after it
/// has completed is allowed.
#[derive(Debug, Clone)]
#[must_use = "the node is not ready until the program awaits `stop`"]
pub struct Stop(Shared<BoxFuture<'static, ()>>);

impl Stop {
    /// Returns a future that sets `is_serving` at its first poll, and completes when the returned sender is dropped.
    pub(crate) fn new(is_serving: watch::Sender<bool>) -> (oneshot::Sender<()>, Self) {
        let (stopper, stopped) = oneshot::channel();
        let wait = async move {
            is_serving.send_replace(true);
            let _ = stopped.await;
        };
        (stopper, Self(wait.boxed().shared()))
    }
}

impl Future for Stop {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.0.is_terminated() { Poll::Ready(()) } else { self.0.poll_unpin(context) }
    }
}
