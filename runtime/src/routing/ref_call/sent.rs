//! A call through a [`Ref`](crate::Ref) that proceeds without its caller, because it was sent or forwarded.
//!
//! The caller polls the call once, which sends it or gives it a place in the router's queue. A task does the rest, because
//! the messages behind that place must not depend on a caller who polls late or never.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use tokio::task::JoinHandle;
use tokio::task::coop::{cooperative, unconstrained};

use super::{RefCall, within_stop};
use crate::actor::Actor;
use crate::actor::awaiting::{Awaited, Waiting};
use crate::call::reply::{LocalCaller, Reply};
use crate::call::tracking::{CalledMethod, may_answer_later};
use crate::call::{Failed, Forwardable};
use crate::diagnostics::trace::CapturedTrace;
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::hosting::effects::{holds_effects, refuse_message};
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::reason::ExitReason;
use crate::routing::router::Router;
use crate::routing::sent_calls::SentCall;
use crate::scheduling::BoxFuture;
use crate::scheduling::first::first;

pub(super) type Answering<R> = BoxFuture<'static, Result<R, RefError>>;

/// A call through a [`Ref`](crate::Ref) that has been sent. Await it to get the reply.
///
/// Dropping it has the same effect as dropping a [`PendingCall`](crate::PendingCall): after its first poll, that gives the
/// call up, whereas a call that is never awaited is still handled.
#[must_use = "await this to receive the reply"]
pub struct PendingRefCall<R>(Answering<R>);

/// What a call needs because a task continues it.
pub(super) struct Detached {
    pub(super) sent: SentCall,
    /// Set when the original caller of a forwarded call has given up.
    pub(super) is_given_up: Arc<AtomicBool>,
    /// Informs the handler of the latest attempt, if that is local.
    pub(super) caller: Option<Arc<LocalCaller>>,
}

/// A call after its first poll.
pub(super) enum Begun<R> {
    Ended(Result<R, RefError>),
    Running { router: Arc<Router>, rest: Answering<R> },
}

struct AbortOnDrop<T>(JoinHandle<T>);

impl<A: Actor, R: Send + 'static> RefCall<A, R> {
    /// Sends the call now, and returns a future for its reply, so that several calls can be in progress at once.
    ///
    /// The caller's later messages to this address never overtake the call, unless the address is a process group. So if an
    /// instance exits without handling the call, it goes to the next one only if no such message has followed it. Otherwise it
    /// fails with `NoProc`, which is safe to retry. The same applies to a call that is passed to [`Reply::forward`].
    ///
    /// This method does not fail itself: an error in sending becomes the result of the [`PendingRefCall`].
    pub fn send(self) -> PendingRefCall<R> {
        let method = CalledMethod::of::<A>(&self.message);
        let needs_callee = !may_answer_later::<A>(&self.message);
        let (router, rest) = match self.begin(Router::note_sent_call, Arc::default()) {
            Begun::Running { router, rest } => (router, rest),
            Begun::Ended(answer) => {
                return PendingRefCall(Box::pin(cooperative(std::future::ready(answer))));
            }
        };

        let task = router.context.node.task(rest);
        PendingRefCall(Box::pin(within_stop(async move {
            let mut task = AbortOnDrop(task);
            // A deferred reply can come while the callee is busy, so the wait for one is no part of a deadlock.
            let joined = if needs_callee {
                let describe = || (router.callee(), Awaited::Call { method, position: None });
                Waiting::during(&mut task.0, describe).await
            } else {
                (&mut task.0).await
            };

            match joined {
                Ok(answer) => answer,
                Err(_) => Err(CallError::Down(ExitReason::Shutdown).into()),
            }
        })))
    }

    /// Polls the call once on the caller's task, which fixes its position among the caller's messages.
    pub(super) fn begin(
        self,
        note: impl FnOnce(&Router) -> SentCall,
        is_given_up: Arc<AtomicBool>,
    ) -> Begun<R> {
        if holds_effects() {
            return Begun::Ended(Err(CallError::from(refuse_message()).into()));
        }
        let router = match self.target.router(ActorType::of::<A>()) {
            Ok(router) => Arc::clone(router),
            Err(error) => return Begun::Ended(Err(error)),
        };

        let detached = Detached { sent: note(&router), is_given_up, caller: None };
        let mut rest: Answering<R> =
            Box::pin(CapturedTrace::carry(self.prepare(Some(Box::new(detached))).run()));
        match poll_once(&router.context.node, &mut rest) {
            Poll::Ready(answer) => Begun::Ended(answer),
            Poll::Pending => Begun::Running { router, rest },
        }
    }
}

/// Polls a call on any thread, and even if the caller's task has used up its budget.
fn poll_once<R>(node: &Node, call: &mut Answering<R>) -> Poll<Result<R, RefError>> {
    let _runtime = node.platform().runtime().enter();
    Pin::new(&mut unconstrained(call)).poll(&mut Context::from_waker(Waker::noop()))
}

impl<A: Actor, R: Send + 'static> Forwardable<A, R> for RefCall<A, R> {
    fn forward_for(mut self, mut reply: Reply<R>) {
        if self.timeout.is_none()
            && let Some(time_left) = reply.time_left()
        {
            self = self.timeout(time_left);
        }

        let is_given_up = Arc::<AtomicBool>::default();
        let (router, mut rest) = match self.begin(Router::note_sent_call, Arc::clone(&is_given_up))
        {
            Begun::Running { router, rest } => (router, rest),
            Begun::Ended(answer) => return reply.answer(answer.map_err(forwarded_error)),
        };

        router.context.node.task(async move {
            let cancelled = async {
                reply.cancelled().await;
                None
            };
            if let Some(answer) = first(async { Some((&mut rest).await) }, cancelled).await {
                return reply.answer(answer.map_err(forwarded_error));
            }

            // The call is polled on, so that it can pass the cancellation to its handler.
            reply.fail(CallError::Timeout);
            is_given_up.store(true, Ordering::Relaxed);
            let _ = rest.await;
        });
    }
}

/// Converts an error for the original caller, who may have called a pid.
fn forwarded_error(error: RefError) -> Failed {
    Failed::by_handler(match error {
        RefError::Call(error) => error,
        RefError::Unavailable(_) | RefError::Start(_) => CallError::NoProc,
        RefError::Full(_) => CallError::Overloaded,
        RefError::BadAddress(_) | RefError::Mismatch(_) => CallError::BadMessage(error.to_string()),
    })
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl<R> Future for PendingRefCall<R> {
    type Output = Result<R, RefError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(task)
    }
}

impl<R> fmt::Debug for PendingRefCall<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PendingRefCall")
    }
}
