//! Catches panics in user code, so that a panic fails only the operation that called the code.
//!
//! Rust's default hook prints a panic's message unescaped. To keep it on one line, a program can set a hook that logs
//! `panic.to_string().escape_debug()`.

use std::any::Any;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use pin_project_lite::pin_project;
use tokio::sync::oneshot;
use tracing::field::display;

use crate::reason::ExitReason;
use crate::scheduling::running::current_actor;

/// Runs user code, and converts a panic into an exit reason.
#[inline]
pub(crate) fn catch_panic<T>(code: impl FnOnce() -> T) -> Result<T, ExitReason> {
    catch_unwind(AssertUnwindSafe(code)).map_err(reason_of)
}

#[cold]
#[inline(never)]
fn reason_of(panic: Box<dyn Any + Send>) -> ExitReason {
    ExitReason::panicked(&*panic)
}

/// Drops a user value, and logs any panic in its `Drop`.
pub(crate) fn discard<T>(value: T) {
    log_panic::<T>(|| drop(value));
}

/// Wakes a task, and logs any panic, because the task's executor may be user code.
pub(crate) fn wake(waker: Waker) {
    log_panic::<Waker>(|| waker.wake());
}

/// Sends an answer to a waiting task, and logs any panic from waking the task or dropping the answer. The answer is
/// dropped if the task has stopped waiting.
pub(crate) fn send_answer<T>(sender: oneshot::Sender<T>, answer: T) {
    log_panic::<T>(|| drop(sender.send(answer)));
}

/// Runs user code whose panic must not affect the caller, and logs the panic. The log names the actor that is running
/// on this thread, which is the only available hint at the panic's origin.
fn log_panic<T>(code: impl FnOnce()) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(code)) {
        warn_of_panic(std::any::type_name::<T>(), panic);
    }
}

#[cold]
fn warn_of_panic(kind: &str, panic: Box<dyn Any + Send>) {
    let reason = reason_of(panic);
    let pid = current_actor().map(|serial| display(format!("<0.{serial}>")));
    tracing::warn!(pid, kind, %reason, "caught a panic while dropping a value or waking a task");
}

/// Wraps a user future, and converts a panic into an exit reason.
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
    type Output = Result<F::Output, ExitReason>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let future = self.project().future;
        match catch_panic(|| future.poll(cx)) {
            Ok(poll) => poll.map(Ok),
            Err(reason) => Poll::Ready(Err(reason)),
        }
    }
}
