//! The state that a job's function shares with its worker, and the end of an attempt.
//!
//! Invariant: an attempt has an outcome only once its blocking work has returned, or can no longer begin.
//!
//! A slot is held for the work passed to `Job::blocking`, and not for every clone of the `Job`, because programs keep
//! clones in actors. A synchronous job that finishes late without having seen its cancellation keeps its result, since
//! its work is complete.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use starlings_runtime::internal::services::{CapturedTrace, Platform};
use starlings_runtime::{Node, RemoteFunction, TraceContext};
use tokio::sync::{RwLock, oneshot};

use super::{Threads, trace};
use crate::proto::wire::{NAMES_SEPARATOR, Outcome};
use crate::proto::wish::Wish;

#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// As in the assignment, so the names under which the arguments were stored may follow.
    function: String,
    /// The trace in which the job was added, or the pool was called.
    pub(crate) trace: Option<TraceContext>,
    /// `None` outside of a worker.
    threads: Option<Arc<Threads>>,
    pub(crate) state: Mutex<State>,
    /// Each piece of blocking work holds this for reading.
    blocking: RwLock<()>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The progress that the worker has not reported yet.
    pub(crate) progress: Option<f32>,
    pub(super) is_over: bool,
    /// Whether the function has seen `is_over`, so that it may have left its work unfinished.
    pub(super) has_noticed_end: bool,
    /// It overrides every outcome except a panic.
    pub(crate) wish: Option<Wish>,
    /// Set once a reminder goes to a durable actor, because a handler that succeeds cancels the job.
    pub(crate) outlasts_cancellation: bool,
    /// The outcome of a synchronous function, which counts even if it is late.
    returned: Option<Outcome>,
}

/// Tells the blocking work to stop when it is dropped, even if the attempt panics or its worker is killed.
struct EndGuard<'a>(&'a Shared);

impl Shared {
    pub(crate) fn new(mut function: String, threads: Arc<Threads>) -> Arc<Self> {
        let parameters = function.split_once(NAMES_SEPARATOR).map_or("", |(_, rest)| rest);
        let (names, trace) = trace::split(parameters);
        function.truncate(function.len() - parameters.len() + names.len());
        Arc::new(Self { function, trace, threads: Some(threads), ..Self::default() })
    }

    /// The name of the function, and those of the stored arguments.
    pub(crate) fn names(&self) -> (&str, &str) {
        self.function.split_once(NAMES_SEPARATOR).unwrap_or((&self.function, ""))
    }

    /// Runs an attempt, and then waits for the blocking work that it has left behind.
    pub(crate) async fn drive(&self, attempt: impl Future<Output = Outcome>) -> Outcome {
        let guard = EndGuard(self);
        let outcome = attempt.await;
        drop(guard);
        drop(self.blocking.write().await);
        self.state.lock().returned.take().unwrap_or(outcome)
    }

    /// Calls a function, on a blocking thread if it is synchronous.
    pub(crate) async fn call<F: RemoteFunction>(
        self: Arc<Self>,
        args: F::Args,
        node: Node,
        outcome_of: fn(&Node, F::Output) -> Outcome,
    ) -> Outcome {
        let call = async move { outcome_of(&node, F::run(args, &node).await) };
        if !F::IS_BLOCKING {
            return call.await;
        }
        let shared = Arc::clone(&self);
        let work = move || {
            let outcome = call.now_or_never().unwrap_or(Outcome::Interrupted);
            let mut state = shared.state.lock();
            state.returned = (!state.has_noticed_end).then_some(outcome);
        };
        self.run_blocking(work).map(|()| Outcome::Interrupted).await
    }

    pub(super) async fn run_blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let (shared, span) = (Arc::clone(self), tracing::Span::current());
        let trace = CapturedTrace::current();
        let (sender, result) = oneshot::channel();
        let threads = self.threads.clone().unwrap_or_else(|| Threads::new(Platform::current()));
        threads.run(Box::new(move || {
            // `drive` drops the receiver before it takes the lock. So it either waits for this work, or the work is skipped.
            let held = shared.blocking.try_read();
            if !sender.is_closed() {
                let result =
                    catch_unwind(AssertUnwindSafe(|| trace.in_scope(|| span.in_scope(work))));
                drop(held);
                drop(sender.send(result));
            }
        }));
        let Ok(result) = result.await else { return std::future::pending().await };
        result.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().is_over = true;
    }
}
