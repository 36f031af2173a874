//! Ends the calls in a future of `Cx::then` before its stopping actor runs out of time.
//!
//! The actor's successor waits for that future, whose call may in turn be waiting for the successor.

use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use pin_project_lite::pin_project;
use tokio::time::sleep;

use crate::actor::cell::AnyCell;
use crate::actor::context::Continuation;
use crate::actor::lifecycle::Core;
use crate::actor::tasks::continuations::must_time_out;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::retry::{POLL_INTERVAL, RECHECK_INTERVAL};
use crate::scheduling::BoxFuture;

/// Ends a call that a continuation awaits for longer than [`wait_max`].
pub(super) struct StopLimit(Option<BoxFuture<'static, ()>>);

pin_project! {
    /// A call with a [`StopLimit`].
    pub(super) struct WithinStop<F> {
        #[pin]
        call: F,
        limit: StopLimit,
    }
}

pub(super) fn within_stop<F>(call: F) -> WithinStop<F> {
    WithinStop { call, limit: StopLimit::UNSET }
}

impl<T, F: Future<Output = Result<T, RefError>>> Future for WithinStop<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.call.poll(task) {
            Poll::Pending => this.limit.poll(task).map(Err),
            answer @ Poll::Ready(_) => answer,
        }
    }
}

impl StopLimit {
    pub(super) const UNSET: Self = Self(None);

    /// Called when the call is pending. Returns its error if it is out of time.
    pub(super) fn poll(&mut self, task: &mut Context<'_>) -> Poll<RefError> {
        let Some(actor) = Continuation::waiting_actor() else { return Poll::Pending };
        if !must_time_out(self.0.is_some()) {
            let limit = self.0.get_or_insert_with(|| Box::pin(until_out_of_time(actor)));
            ready!(limit.as_mut().poll(task));
        }
        Poll::Ready(CallError::Timeout.into())
    }
}

async fn until_out_of_time(actor: Arc<dyn AnyCell>) {
    if actor.core().handoff().is_none() {
        return pending().await;
    }

    loop {
        if let Some(limit) = wait_max(actor.core()) {
            return sleep(limit).await;
        }
        sleep(RECHECK_INTERVAL).await;
    }
}

/// How long a call may take if this actor is stopping for a successor. A fifth of its time stays for the rest of the work.
pub(super) fn wait_max(actor: &Core) -> Option<Duration> {
    let handoff = actor.handoff()?;
    let mut left = handoff.work_time_left()?;
    // A keyed actor finishes its continuations even after its time for messages.
    if let Some(stop_time) = handoff.hosted_stop_time() {
        left = stop_time / 2;
    }
    if let Some(node) = actor.pid().home().owner().filter(Node::is_draining) {
        left = left.max(node.drain_time_left());
    }
    Some((left - left / 5).max(POLL_INTERVAL))
}

/// Whether an exiting actor's continuation would wait in vain for the next instance of the actor that has refused its call.
/// A drained actor has none, and the caller's own cannot start yet.
pub(super) fn waits_in_vain(node: &Node, refused_by: &AnyPid) -> bool {
    let (Some(caller), Some(callee)) = (Continuation::waiting_actor(), node.cell_of(refused_by))
    else {
        return false;
    };
    let (caller, callee) = (caller.core(), callee.core());
    let is_drained = |core: &Core| core.is_exiting() && core.handoff().is_none();
    (caller.is_exiting() && caller.pid() == refused_by)
        || (is_drained(caller) && is_drained(callee))
}
