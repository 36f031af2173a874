//! A call through a [`Ref`](crate::Ref): it follows the address from one instance to the next, under one deadline.

use std::any::Any;
use std::fmt;
use std::future::IntoFuture;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::error::RefError;
use super::locator::{Need, Retry};
use super::reference::Target;
use super::router::Router;
use crate::actor::Actor;
use crate::error::CallError;
use crate::life::awaiting::{Awaited, Callee, Waiting};
use crate::message::call::tracking::{CalledMethod, Failure, may_answer_later};
use crate::message::call::{CALL_TIMEOUT_MAX, DecodeReply, PendingCall};
use crate::message::reply::{Reply, ReturnSlot};
use crate::node::timings::Sample;
use crate::pid::{Locality, Pid};
use crate::remote::carrier::BoxFuture;

/// How long a call through a [`Ref`](crate::Ref) waits if it sets no `timeout`. It is long enough for another node to take
/// over from one that has failed.
pub const REF_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// A call through a [`Ref`](crate::Ref) that has not been sent yet. Await it to get the reply, or a [`RefError`].
///
/// If an instance exits or moves before it begins to handle the call, the call goes to the next instance. A call whose
/// handler has begun is never repeated.
///
/// # Cancel safety
/// If the future is dropped early, the actor may have been started, and the call may still be handled.
#[must_use = "a call does nothing until it is awaited"]
pub struct RefCall<A: Actor, R> {
    target: Target,
    message: A::Message,
    decode: DecodeReply<R>,
    timeout: Duration,
}

/// The outcome of sending a call to one instance.
enum Attempt<M, R> {
    Finished(Result<R, CallError>),
    /// The instance has not begun the call, which may go to the next one.
    Refused(M),
}

impl<A: Actor, R> RefCall<A, R> {
    pub(super) fn new(target: Target, message: A::Message, decode: DecodeReply<R>) -> Self {
        Self { target, message, decode, timeout: REF_TIMEOUT_DEFAULT }
    }

    /// Sets how long to wait for the reply, 10 s by default. The time includes any wait for the actor to start or move.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(CALL_TIMEOUT_MAX);
        self
    }
}

impl<A: Actor, R: Send + 'static> RefCall<A, R> {
    /// Sends the call, and blocks the thread until it is answered, like [`Call::wait`](crate::Call::wait).
    ///
    /// # Errors
    /// The same as awaiting the call.
    ///
    /// # Panics
    /// In async code; the call is then not sent.
    #[track_caller]
    pub fn wait(self) -> Result<R, RefError> {
        self.target.router::<A>()?.context.node.platform().runtime().block_on(self.run())
    }

    async fn run(self) -> Result<R, RefError> {
        let method = CalledMethod::of::<A>(&self.message);
        let router = self.target.router::<A>().inspect_err(|error| {
            if let Some(node) = self.target.node() {
                method.report_failure(
                    node,
                    &self.target,
                    Failure { kind: error.kind(), why: error },
                );
            }
        })?;
        let sample = method.sample(&router.context.timings);
        let mut outcome = Outcome { router: &router, method, sample, is_known: false };
        let answer = self.send(&router, method).await;
        outcome.is_known = true;
        match &answer {
            Ok(_) => {}
            Err(RefError::Call(error)) => outcome.report(Failure::of(error)),
            Err(error) => outcome.report(Failure { kind: error.kind(), why: error }),
        }
        answer
    }

    async fn send(self, router: &Arc<Router<A>>, method: CalledMethod) -> Result<R, RefError> {
        let Self { target, mut message, decode, timeout } = self;
        let until = Instant::now() + timeout;
        let unavailable = |_| RefError::Unavailable(target.to_string());
        let mut retry = Retry::default();
        let mut left = timeout;
        // A call from `terminate` enters no mailbox whose instance is still waiting to start, so that it can give up safely.
        let start_wait_max = router.context.node.start_wait_max();
        let need = if start_wait_max.is_some() { Need::Started } else { Need::Mailbox };
        let found_by = start_wait_max.map_or(until, |max| until - timeout.saturating_sub(max));
        let wait_for_key = |position| {
            (
                Callee::Key(router.context.address_of(&router.key)),
                Awaited::Call { method, position },
            )
        };
        let mut bound = router.pid_now(need);
        if bound.is_none()
            && need == Need::Mailbox
            && let Some(pending) =
                router.relay(&message).and_then(|it| it.send(decode, timeout, method))
        {
            // The position of a relayed call is unknown, but it is usually the first message of its instance.
            let position = may_answer_later::<A>(&message).then_some(0);
            match Box::pin(Waiting::during(pending, || wait_for_key(position))).await {
                Err(CallError::NoProc) => {}
                answer => return Ok(answer?),
            }
        }
        loop {
            let pid = if let Some(pid) = bound.take() {
                pid
            } else {
                let finding = timeout_at(found_by, router.pid(need));
                // Boxed, so that the future of a call to a known instance stays small.
                let found = Box::pin(Waiting::during(finding, || wait_for_key(None))).await;
                left = until.saturating_duration_since(Instant::now());
                found.map_err(unavailable)??
            };
            message = match attempt(&pid, message, decode, left).await {
                Attempt::Finished(answer) => return Ok(answer?),
                Attempt::Refused(message) => message,
            };
            if !Box::pin(wait_to_retry(router, &pid, &mut retry, found_by)).await {
                return Err(RefError::Unavailable(target.to_string()));
            }
        }
    }
}

/// Records the duration of a call when it is dropped, and counts the call as abandoned unless its outcome is known.
struct Outcome<'a, A: Actor> {
    router: &'a Router<A>,
    method: CalledMethod,
    sample: Option<Sample>,
    is_known: bool,
}

impl<A: Actor> Outcome<'_, A> {
    fn report(&self, failure: Failure<'_>) {
        let Router { context, key, .. } = self.router;
        self.method.report_failure(&context.node, &context.address_of(key), failure);
    }
}

impl<A: Actor> Drop for Outcome<'_, A> {
    fn drop(&mut self) {
        if let Some(sample) = self.sample.take() {
            sample.finish();
        }
        if !self.is_known {
            self.report(Failure::ABANDONED);
        }
    }
}

/// Returns `false` if the deadline has passed.
async fn wait_to_retry<A: Actor>(
    router: &Router<A>,
    refused_by: &Pid<A>,
    retry: &mut Retry,
    until: Instant,
) -> bool {
    let _ = timeout_at(until, router.on_refused(refused_by.any(), retry)).await;
    Instant::now() < until
}

async fn attempt<A: Actor, R: Send + 'static>(
    pid: &Pid<A>,
    mut message: A::Message,
    decode: DecodeReply<R>,
    timeout: Duration,
) -> Attempt<A::Message, R> {
    match pid.locality() {
        Locality::Local(cell) => {
            // The message moves into the mailbox, and comes back through the slot if the actor does not handle it.
            let slot = ReturnSlot::new(pid.any().serial());
            let (reply, answer) = Reply::<R>::pair();
            let field = A::reply_of(&mut message).map(|field| field as &mut dyn Any);
            if let Some(field) = field.and_then(<dyn Any>::downcast_mut) {
                *field = reply.returnable(slot.clone());
            }
            match PendingCall::local(Arc::clone(cell), message, answer, timeout).await {
                Err(CallError::NoProc) => {
                    slot.take().map_or(Attempt::Finished(Err(CallError::NoProc)), Attempt::Refused)
                }
                answer => Attempt::Finished(answer),
            }
        }
        Locality::Remote(any) => match PendingCall::remote::<A>(any, &message, decode, timeout) {
            Ok(pending) => match pending.await {
                Err(CallError::NoProc) => Attempt::Refused(message),
                answer => Attempt::Finished(answer),
            },
            // Nothing was sent.
            Err(CallError::NoProc | CallError::NoConnection(_)) => Attempt::Refused(message),
            Err(error) => Attempt::Finished(Err(error)),
        },
    }
}

impl<A: Actor, R: Send + 'static> IntoFuture for RefCall<A, R> {
    type Output = Result<R, RefError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl<A: Actor, R> fmt::Debug for RefCall<A, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RefCall").field("target", &self.target).finish_non_exhaustive()
    }
}
