//! Runs the program's own code. A panic in it ends only what the code was called for.

use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use pin_project_lite::pin_project;
use tokio::sync::oneshot;
use tracing::field::display;

use crate::actor::Result;
use crate::reason::ExitReason;
use crate::remote::sender;

/// Runs the program's code; a panic in it becomes an exit reason.
#[inline]
pub(crate) fn catch_panic<T>(act: impl FnOnce() -> T) -> Result<T> {
    catch_unwind(AssertUnwindSafe(act)).map_err(reason_of)
}

#[cold]
#[inline(never)]
fn reason_of(panic: Box<dyn Any + Send>) -> ExitReason {
    ExitReason::panicked(&*panic)
}

/// Drops a value of the program's. A panic in its `Drop` is logged.
pub(crate) fn discard<T>(value: T) {
    log_panic::<T>(|| drop(value));
}

/// Wakes a task. Its executor may be the program's own code, so a panic is logged.
pub(crate) fn wake(waker: Waker) {
    log_panic::<Waker>(|| waker.wake());
}

/// Sends an answer to the task that waits for it, and wakes that task. If the task has given up, the answer
/// is dropped.
pub(crate) fn hand_over<T>(asker: oneshot::Sender<T>, answer: T) {
    log_panic::<T>(|| drop(asker.send(answer)));
}

/// Runs code of the program whose panic is no fault of the caller, and logs the panic. The actor that runs on
/// this thread is all that is known of its origin.
fn log_panic<T>(act: impl FnOnce()) {
    if let Err(reason) = catch_panic(act) {
        warn_of_panic(std::any::type_name::<T>(), reason);
    }
}

#[cold]
fn warn_of_panic(kind: &str, reason: ExitReason) {
    let pid = sender::acting().map(|serial| display(format!("<0.{serial}>")));
    tracing::warn!(pid, kind, %reason, "caught a panic while dropping a value or waking a task");
}

/// Awaits a future of the program's; a panic in it becomes an exit reason.
pub(crate) fn caught<F: Future>(future: F) -> Caught<F> {
    Caught { future }
}

pin_project! {
    /// See [`caught`].
    pub(crate) struct Caught<F> {
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for Caught<F> {
    type Output = Result<F::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let future = self.project().future;
        match catch_panic(|| future.poll(cx)) {
            Ok(poll) => poll.map(Ok),
            Err(reason) => Poll::Ready(Err(reason)),
        }
    }
}
