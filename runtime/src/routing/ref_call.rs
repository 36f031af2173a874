//! A call through a [`Ref`](crate::Ref): it follows the address from one instance to the next, under one deadline.
//!
//! [`RefCall`] erases the types of the call (`erased`), and passes it to `follow`, which records the outcome. `successive` or
//! `pooled` picks each instance, and `attempt` sends the call to it.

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
use std::time::Duration;

#[cfg(feature = "ractor")]
pub(crate) use self::backpressure::RelayedCall;
use self::continued::within_stop;
use self::erased::TypedCall;
use self::follow::follow;
use self::sent::Detached;
pub use self::sent::PendingRefCall;
use super::reference::Target;
use crate::actor::Actor;
use crate::call::no_deadline::NO_DEADLINE;
use crate::call::open_calls::OpenCall;
use crate::call::{CALL_TIMEOUT_MAX, DecodeReply};
use crate::error::CallError;
use crate::error::reference::RefError;
use crate::message::erased::{ActorType, Typed};
use crate::scheduling::BoxFuture;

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
        node.platform().runtime().block_on(self.run(None))
    }

    /// Performs the call. `detached` is set if it was sent or forwarded.
    async fn run(self, detached: Option<Box<Detached>>) -> Result<R, RefError> {
        let timeout = self.time_limit();
        let Self { target, mut message, decode, keep_open, counted_as, .. } = self;

        // A detour either answers the call, or leaves the message for the usual path.
        if const { A::TYPE_FLAGS.is_durable }
            && let Some(detour) = target.detour()
        {
            let mut lent = Some(Box::new(message) as Box<dyn Any + Send>);
            if let Some(reply) = within_stop(detour.call(&mut lent, timeout)).await? {
                let Ok(reply) = reply.downcast::<R>() else {
                    unreachable!("a method has one type of reply")
                };
                return Ok(*reply);
            }

            let Some(Ok(returned)) = lent.map(|message| message.downcast::<A::Message>()) else {
                unreachable!("the detour has declined the message")
            };
            message = *returned;
        }

        if A::PROXY_FOR.is_some() && target.detour().is_some() {
            return Err(RefError::BadAddress(NO_DETOUR.to_owned()));
        }

        let watch = if target.has_deadline() { None } else { Some(Box::default()) };
        let mut call = TypedCall {
            message: Typed::<A>::new(message),
            decode,
            pending: None,
            reply: None,
            watch,
            detached,
            keep_open,
        };
        within_stop(follow(&target, &mut call, timeout, counted_as)).await?;
        call.reply.ok_or(RefError::Call(CallError::NoProc))
    }
}

impl<A: Actor, R: Send + 'static> IntoFuture for RefCall<A, R> {
    type Output = Result<R, RefError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run(None))
    }
}

impl<A: Actor, R> fmt::Debug for RefCall<A, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RefCall").field("target", &self.target).finish_non_exhaustive()
    }
}
