//! A call through a [`Ref`](crate::Ref): it follows the address from one instance to the next, under one deadline.
//!
//! [`RefCall`] erases the types of the call (`erased`), and passes it to `follow`, which records the outcome. That sends it
//! straight to an instance that is running on this node. Otherwise `successive` or `pooled` picks each instance, and `attempt`
//! sends the call to it.

mod attempt;
#[cfg(feature = "ractor")]
mod backpressure;
mod continued;
mod erased;
mod follow;
mod pooled;
mod sent;
mod successive;

use std::any::Any;
use std::fmt;
use std::future::IntoFuture;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

#[cfg(feature = "ractor")]
pub(crate) use self::backpressure::RelayedCall;
use self::continued::within_stop;
use self::erased::TypedCall;
use self::follow::Following;
pub use self::sent::PendingRefCall;
use self::sent::{Answering, Detached};
use super::reference::Target;
use crate::actor::Actor;
use crate::call::no_deadline::NO_DEADLINE;
use crate::call::open_calls::OpenCall;
use crate::call::{CALL_TIMEOUT_MAX, DecodeReply};
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::message::erased::{ActorType, Typed};

/// How long a call through a [`Ref`](crate::Ref) waits if it sets no `timeout`. It is long enough for another node to take
/// over from one that has failed.
pub const REF_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// A detour stores the call, which is not possible for that of an interface. Without it, a reminder could take effect twice.
const NO_DETOUR: &str =
    "a reminder must call one of the durable actor's own methods, not one of an interface";

/// A call through a [`Ref`](crate::Ref) that has not been sent yet. Await it to get the reply, or a [`RefError`].
///
/// If an instance exits or moves before it begins to handle the call, the call goes to the next instance. A call whose
/// handler has begun is never repeated, nor is one that would lose its order: see [`RefCall::send`].
///
/// # Cancel safety
/// If the future is dropped early, the actor may have been started, and the call may still be handled.
#[must_use = "a call does nothing until it is awaited"]
pub struct RefCall<A: Actor, R> {
    target: Target,
    message: A::Message,
    decode: DecodeReply<R>,
    /// `None` unless the caller has set one.
    timeout: Option<Duration>,
    keep_open: Option<KeepOpen<R>>,
    /// See [`RefCall::counted_as`].
    counted_as: Option<u16>,
}

/// Moves the count of an open call into its reply, which is a stream.
type KeepOpen<R> = fn(&mut R, OpenCall);

impl<A: Actor, R> RefCall<A, R> {
    pub(super) fn new(target: Target, message: A::Message, decode: DecodeReply<R>) -> Self {
        Self { target, message, decode, timeout: None, keep_open: None, counted_as: None }
    }

    pub(super) fn kept_open_by(mut self, keep_open: KeepOpen<R>) -> Self {
        self.keep_open = Some(keep_open);
        self
    }

    fn time_limit(&self) -> Duration {
        let default = if self.target.has_deadline() { REF_TIMEOUT_DEFAULT } else { NO_DEADLINE };
        self.timeout.unwrap_or(default)
    }

    /// Sets how long to wait for the reply, 10 s by default. The time includes any wait for the actor to start or move.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout.min(CALL_TIMEOUT_MAX));
        self
    }

    /// Makes metrics and reports name the method with this index, whose message this call carries.
    pub(crate) fn counted_as(mut self, method: usize) -> Self {
        self.counted_as = u16::try_from(method).ok();
        self
    }

    /// Returns the callee, the message and the timeout.
    pub(crate) fn into_parts(self) -> (Target, A::Message, Duration) {
        let timeout = self.time_limit();
        (self.target, self.message, timeout)
    }
}

impl<A: Actor, R: Send + 'static> RefCall<A, R> {
    /// Sends the call, and blocks the thread until it is answered, like [`Call::wait`](crate::Call::wait).
    ///
    /// # Errors
    /// The same as awaiting the call.
    ///
    /// # Panics
    /// In async code, except in an actor with `thread = true`; the call is then not sent.
    #[track_caller]
    pub fn wait(self) -> Result<R, RefError> {
        let node = self.target.router(ActorType::of::<A>())?.context.node.clone();
        node.platform().runtime().block_on(self.into_future())
    }

    /// `detached` is set if the call is sent or forwarded.
    #[inline]
    fn prepare(self, detached: Option<Box<Detached>>) -> Prepared<A, R> {
        let timeout = self.time_limit();
        let Self { target, message, decode, keep_open, counted_as, .. } = self;
        let call = TypedCall {
            message: Typed::<A>::new(message),
            decode,
            pending: None,
            adapter: None,
            reply: None,
            watch: if target.has_deadline() { None } else { Some(Box::default()) },
            detached,
            keep_open,
        };
        Prepared { call, following: Following::new(target, timeout, counted_as) }
    }
}

/// A call that is ready to be sent.
struct Prepared<A: Actor, R> {
    call: TypedCall<A, R>,
    following: Following,
}

impl<A: Actor, R: Send + 'static> Prepared<A, R> {
    /// Performs the call, wherever its instance is.
    #[expect(clippy::manual_async_fn, reason = "arguments of an async fn are stored twice")]
    fn run(mut self) -> impl Future<Output = Result<R, RefError>> + Send {
        async move {
            let Self { call, following } = &mut self;

            // A detour either answers the call, or leaves the message for the usual path.
            if const { A::TYPE_FLAGS.is_durable }
                && let Some(detour) = following.target.detour()
            {
                let mut lent = Some(Box::new(call.message.take()) as Box<dyn Any + Send>);
                if let Some(reply) = within_stop(detour.call(&mut lent, following.timeout)).await? {
                    let Ok(reply) = reply.downcast::<R>() else {
                        unreachable!("a method has one type of reply")
                    };
                    return Ok(*reply);
                }

                let Some(Ok(returned)) = lent.map(|message| message.downcast::<A::Message>())
                else {
                    unreachable!("the detour has declined the message")
                };
                call.message = Typed::new(*returned);
            }

            if A::PROXY_FOR.is_some() && following.target.detour().is_some() {
                return Err(RefError::BadAddress(NO_DETOUR.to_owned()));
            }

            within_stop(following.follow(call)).await?;
            self.take_reply()
        }
    }

    fn take_reply(&mut self) -> Result<R, RefError> {
        self.call.reply.take().ok_or(RefError::Call(CallError::NoProc))
    }
}

/// The future of a [`RefCall`]. It sends the call at its first poll.
#[must_use = "a call does nothing until it is awaited"]
pub struct RefCalling<A: Actor, R> {
    /// The call, until it turns out to need more than a running local instance.
    direct: Option<Prepared<A, R>>,
    followed: Option<Answering<R>>,
}

impl<A: Actor, R: Send + 'static> Future for RefCalling<A, R> {
    type Output = Result<R, RefError>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(direct) = &mut self.direct {
            if let Some(answer) = ready!(direct.following.poll_direct(&mut direct.call, task)) {
                let reply = answer.and_then(|()| direct.take_reply());
                self.direct = None;
                return Poll::Ready(reply);
            }
            self.follow();
        }

        let Some(followed) = &mut self.followed else { panic!("a call was polled after its end") };
        followed.as_mut().poll(task)
    }
}

impl<A: Actor, R: Send + 'static> RefCalling<A, R> {
    /// Not inlined, so that the large future stays out of the stack frame of a direct call.
    #[inline(never)]
    fn follow(&mut self) {
        self.followed = self.direct.take().map(|call| Box::pin(call.run()) as _);
    }
}

impl<A: Actor, R> Unpin for RefCalling<A, R> {}

impl<A: Actor, R: Send + 'static> IntoFuture for RefCall<A, R> {
    type Output = Result<R, RefError>;
    type IntoFuture = RefCalling<A, R>;

    #[inline]
    fn into_future(self) -> RefCalling<A, R> {
        RefCalling { direct: Some(self.prepare(None)), followed: None }
    }
}

impl<A: Actor, R> fmt::Debug for RefCalling<A, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RefCalling")
    }
}

impl<A: Actor, R> fmt::Debug for RefCall<A, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RefCall").field("target", &self.target).finish_non_exhaustive()
    }
}
