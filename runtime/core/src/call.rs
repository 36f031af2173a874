//! Calls: a request with a deadline, and its one answer.
//!
//! [`Call`] is what a `#[call]` method of a pid returns. Await it, or set its `timeout` first, or `send` it
//! now and await the [`PendingCall`] later. [`Reply`] is the callee's side.
//!
//! A call to the calling actor fails with `BadMessage`, because older nodes could not decode a new variant of
//! `CallError`. The call fails only when the actor's own task awaits it, because a handler may poll it among others
//! without needing its answer, as in a quorum write.

mod blocking;
mod failed;
mod forward;
pub(crate) mod full_mailbox;
pub(crate) mod no_deadline;
pub(crate) mod reply;
pub(crate) mod stream;
pub(crate) mod tracking;

use std::any::Any;
use std::fmt;
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

pub(crate) use failed::Failed;
pub use forward::Forwardable;
use full_mailbox::Pushing;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::task::coop::poll_proceed;
use tracking::{CalledMethod, Failure, Recorded, Tracking};

use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord, AnyCell};
use crate::codec::envelope::Envelope;
use crate::codec::{self, MethodId};
use crate::error::{CallError, CastError};
use crate::hosting::effects::{holds_effects, refuse_message};
use crate::interface::adapter::{Adapter, PushedCall};
use crate::message::erased::{AnyMessage, Typed};
use crate::node::timers::{Deadline, Timers};
use crate::panics::discard;
use crate::pid::{AnyPid, Locality, Pid};
use crate::reason::ExitReason;
use crate::remote::answer::AnswerCell;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::{self, Source};
use crate::remote::peer::{Peer, PutPayload};
use crate::remote::pending_requests::ReplySlot;
use crate::remote::send_options::{SendOptions, Timeout};
use crate::remote::wire::{CallRef, Header};
use reply::{LocalCaller, Reply};

/// How long a call waits if it sets no `timeout`. The value is that of OTP's `gen_server:call/2`.
pub const CALL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The longest timeout of a call, about 49 days. A longer timeout is reduced to this value, because the timeout is sent
/// as a `u32` of milliseconds.
pub const CALL_TIMEOUT_MAX: Duration = Duration::from_millis(u32::MAX as u64);

pub(crate) type Answer<R> = Result<R, Failed>;

/// The function that decodes a reply of type `R`, or `None` for an actor that other nodes cannot reach.
pub type DecodeReply<R> = Option<fn(&[u8]) -> Result<R, postcard::Error>>;

/// Decodes a reply, which must take up all of the bytes. The macro passes this as [`DecodeReply`].
///
/// # Errors
/// Fails if the bytes are not exactly one encoded `R`.
pub fn decode_reply<R: DeserializeOwned + 'static>(mut bytes: &[u8]) -> Result<R, postcard::Error> {
    let reply = codec::take_argument(&mut bytes)?;
    codec::nothing_left(bytes)?;
    Ok(reply)
}

/// A call that has not been sent yet.
#[must_use = "a call does nothing until it is awaited or sent"]
pub struct Call<A: Actor, R> {
    message: A::Message,
    pid: Pid<A>,
    answer: Option<oneshot::Receiver<Answer<R>>>,
    /// `None` unless the call is local, and its handler may take the `Reply`.
    caller: Option<Arc<LocalCaller>>,
    decode: DecodeReply<R>,
    /// `None` unless the caller has set one.
    timeout: Option<Duration>,
    recorded: Recorded,
}

impl<A: Actor, R: Send + 'static> Call<A, R> {
    /// Builds a call. `make` receives the reply handle, and returns the message that carries it.
    pub fn new(
        pid: &Pid<A>,
        decode: DecodeReply<R>,
        make: impl FnOnce(Reply<R>) -> A::Message,
    ) -> Self {
        let (mut reply, answer) = match pid.locality() {
            Locality::Local(_) => {
                let (reply, answer) = Reply::pair();
                (reply, Some(answer))
            }
            Locality::Remote(_) => (Reply::nowhere(), None),
        };
        // The reply of an actor that is written by hand cannot be reached once it is in the message.
        let mut caller = (!A::EXPOSES_REPLIES && answer.is_some()).then(|| reply.attach_caller());
        let mut message = make(reply);
        if A::DEFERS_REPLIES && answer.is_some() {
            caller = attach_caller::<A, R>(&mut message);
        }
        let pid = pid.clone();
        Self { message, pid, answer, caller, decode, timeout: None, recorded: Recorded::Everything }
    }

    /// Sets how long to wait for the reply. The remaining time is sent with the call, and a call that expires in the
    /// mailbox is skipped.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Returns the timeout of the call.
    #[doc(hidden)]
    #[must_use]
    pub fn time_limit(&self) -> Duration {
        self.timeout.unwrap_or(CALL_TIMEOUT_DEFAULT).min(CALL_TIMEOUT_MAX)
    }

    /// Marks a call that is sent to another instance if it fails with `NoProc`, so that this failure is not counted.
    /// As for a `Ref`, an error from the handler is never one that is safe to retry.
    #[doc(hidden)]
    pub fn retried_after_no_proc(mut self) -> Self {
        self.recorded = Recorded::UnlessNoProc;
        self
    }

    /// Sends the call now, and returns a future for its reply, so that several calls can be in progress at once.
    ///
    /// This method does not fail itself: an error in sending becomes the result of the [`PendingCall`].
    pub fn send(self) -> PendingCall<R> {
        let deadline = Deadline::after(self.time_limit());
        let mut pending = self.send_until(deadline, false);
        pending.detach = Some(PendingCall::detach);
        pending
    }

    #[inline]
    fn send_until(self, deadline: Deadline, is_awaited: bool) -> PendingCall<R> {
        let timeout = self.time_limit();
        let Self { message, pid, answer, caller, decode, recorded, .. } = self;
        if holds_effects() {
            let tracking = Tracking::new(CalledMethod::of::<A>(&message), recorded);
            return PendingCall::unsent(pid.any(), refuse_message(), deadline, tracking);
        }
        match (pid.into_locality(), answer) {
            (Locality::Local(cell), Some(answer)) => {
                let tracking = Tracking::local(&cell, &message, recorded, is_awaited);
                send_local(cell, message, answer, caller, deadline, tracking)
            }
            (Locality::Remote(any), _) => {
                let mut tracking = Tracking::new(CalledMethod::of::<A>(&message), recorded);
                let message = Typed::<A>::new(message);
                match send_remote(
                    &any,
                    LaneKey::of_sender(),
                    &message,
                    decode,
                    timeout,
                    &mut tracking,
                ) {
                    Ok(state) => PendingCall { state, deadline, detach: None, tracking },
                    Err(error) => PendingCall::unsent(&any, error, deadline, tracking),
                }
            }
            (Locality::Local(cell), None) => {
                let tracking = Tracking::new(CalledMethod::of::<A>(&message), recorded);
                PendingCall::unsent(cell.core().pid(), CastError::NoProc, deadline, tracking)
            }
        }
    }
}

/// Only a handler that takes the `Reply` can ask about its caller, so other calls need no allocation and no clock.
#[inline]
fn attach_caller<A: Actor, R: 'static>(message: &mut A::Message) -> Option<Arc<LocalCaller>> {
    if !A::defers_reply(message) {
        return None;
    }
    let reply: &mut dyn Any = A::reply_of(message)?;
    reply.downcast_mut().map(Reply::<R>::attach_caller)
}

#[inline]
fn send_local<A: Actor, R>(
    cell: Arc<ActorCell<A>>,
    message: A::Message,
    answer: oneshot::Receiver<Answer<R>>,
    caller: Option<Arc<LocalCaller>>,
    deadline: Deadline,
    tracking: Tracking,
) -> PendingCall<R> {
    if let Some(caller) = caller {
        caller.set_deadline(deadline.earliest());
    }
    let state = match cell.push_call(message) {
        Ok(None) => Pending::Local { answer, callee: cell },
        Ok(Some(pushing)) => {
            Pending::Pushing { pushing, answer: Some(Box::new(answer)), callee: cell }
        }
        Err(error) => return PendingCall::unsent(cell.core().pid(), error, deadline, tracking),
    };
    PendingCall { state, deadline, detach: None, tracking }
}

fn send_remote<R: Send + 'static>(
    to: &AnyPid,
    sender: LaneKey,
    message: &dyn AnyMessage,
    decode: DecodeReply<R>,
    timeout: Duration,
    tracking: &mut Tracking,
) -> Result<Pending<R>, CastError> {
    let peer = to.home();
    if peer.is_own() {
        return Err(CastError::NoProc);
    }
    let method = message.identify(peer)?;
    let decode = decode.ok_or_else(|| message.local_only())?;
    let is_apart = peer.apart.load(Ordering::Relaxed) == to.serial();
    let lane = sender.to(message.actor_type()).for_services(is_apart);
    let mut payload = |out: &mut Envelope| message.encode(method.encoding, out);
    send_encoded(to, lane, method, &mut payload, decode, timeout, tracking)
}

#[inline]
fn send_encoded<R: Send + 'static>(
    to: &AnyPid,
    lane: LaneKey,
    method: MethodId,
    payload: PutPayload<'_>,
    decode: fn(&[u8]) -> Result<R, postcard::Error>,
    timeout: Duration,
    tracking: &mut Tracking,
) -> Result<Pending<R>, CastError> {
    let peer = to.home();
    let to = to.serial();
    let no_connection = || CastError::NoConnection(peer.instance().node.clone());
    let node = peer.owner().ok_or_else(no_connection)?;
    tracking.on_remote_send(&node);
    let call = lane.number(node.next_call());
    let answer = Arc::new(AnswerCell::new());
    peer.wait_for(call, Box::new(Slot { answer: Arc::clone(&answer), decode }));

    let timeout = Timeout::new(timeout);
    let header = |method| Header::Call { to, method, call, deadline_ms: timeout.millis };
    let options = SendOptions::request(lane, call, timeout);
    match peer.send_method(options, ReceiverKey::of_actor(to), method, header, payload) {
        Ok(accepted) => {
            let queued = accepted.is_queued.then_some(timeout);
            Ok(Pending::Remote { answer, call, peer: Arc::clone(peer), serial: to, lane, queued })
        }
        Err(error) => {
            // A call that was not sent gets no answer, and its slot would keep the session open.
            drop(peer.take_slot(call));
            Err(error)
        }
    }
}

/// The slot in which the session reader puts the answer to a remote call.
struct Slot<R> {
    answer: Arc<AnswerCell<Answer<R>>>,
    decode: fn(&[u8]) -> Result<R, postcard::Error>,
}

impl<R: Send> ReplySlot for Slot<R> {
    fn fill(
        self: Box<Self>,
        source: Source<'_>,
        answer: Result<&[u8], CallError>,
    ) -> Option<Waker> {
        let answer = answer.and_then(|bytes| {
            decoding::decode_value_from(source, || (self.decode)(bytes))
                .map_err(|error| CallError::BadMessage(format!("cannot decode the reply: {error}")))
        });
        let waker = self.answer.put(answer.map_err(Failed::from));
        // This also drops the answer if the caller has given up.
        discard(self);
        waker
    }

    fn fail(self: Box<Self>, _: Source<'_>, failed: Failed) -> Option<Waker> {
        self.answer.put(Err(failed))
    }
}

/// A call that has been sent. Await it to get the reply.
///
/// If it is dropped after its first poll, the call's handler sees [`Reply::is_given_up`]. An actor on this node skips the
/// call if it is still queued, but an actor on another node handles it, unless it was still waiting for a busy connection.
/// A call that is sent and never awaited is handled as long as its timeout has not expired.
#[must_use = "await this to receive the reply"]
pub struct PendingCall<R> {
    state: Pending<R>,
    deadline: Deadline,
    /// The function that runs if this is dropped before its first poll.
    detach: Option<fn(&mut Self)>,
    tracking: Tracking,
}

impl<R: Send + 'static> PendingCall<R> {
    /// Sends one attempt of a call through a `Ref` to a local actor. The message holds the other end of `answer`.
    pub(crate) fn local<A: Actor>(
        cell: Arc<ActorCell<A>>,
        mut message: A::Message,
        answer: oneshot::Receiver<Answer<R>>,
        timeout: Duration,
        kept_caller: Option<&mut Option<Arc<LocalCaller>>>,
    ) -> Self {
        let deadline = Deadline::from_first_poll(timeout);
        let tracking = Tracking::local(&cell, &message, Recorded::WaitOnly, true);
        let caller = attach_caller::<A, R>(&mut message);
        if let Some(kept) = kept_caller {
            kept.clone_from(&caller);
        }
        send_local(cell, message, answer, caller, deadline, tracking)
    }

    /// Like [`PendingCall::local`], for a message of one of the actor's interfaces.
    pub(crate) fn adapted(
        callee: Arc<dyn ActorRecord>,
        adapter: &dyn Adapter,
        message: &mut dyn Any,
        answer: oneshot::Receiver<Answer<R>>,
        timeout: Duration,
        mut kept_caller: Option<&mut Option<Arc<LocalCaller>>>,
    ) -> Self {
        let deadline = Deadline::from_first_poll(timeout);
        let PushedCall { outcome, tracking } =
            adapter.push_call(message, Arc::clone(&callee), &mut |reply| {
                if let Some(reply) = (reply as &mut dyn Any).downcast_mut::<Reply<R>>() {
                    let caller = reply.attach_caller();
                    caller.set_deadline(deadline.earliest());
                    if let Some(kept) = kept_caller.take() {
                        *kept = Some(caller);
                    }
                }
            });

        let state = match outcome {
            Ok(None) => Pending::Local { answer, callee },
            Ok(Some(pushing)) => {
                Pending::Pushing { pushing, answer: Some(Box::new(answer)), callee }
            }
            Err(error) => return Self::unsent(callee.core().pid(), error, deadline, tracking),
        };
        Self { state, deadline, detach: None, tracking }
    }

    /// Like [`PendingCall::local`], but ignores the capacity of the mailbox. Waiting for room would not do, because
    /// senders on other nodes can keep a mailbox above its capacity.
    pub(crate) fn local_exempt(
        cell: Arc<dyn ActorRecord>,
        message: &mut dyn AnyMessage,
        answer: oneshot::Receiver<Answer<R>>,
        timeout: Duration,
    ) -> Self {
        let tracking = Tracking::new(message.called(), Recorded::WaitOnly);
        match cell.actor_type().adapter_for(message.actor_type()) {
            Some(adapter) => cell.push_exempt_call(&mut *adapter.wrap(message)),
            None => cell.push_exempt_call(message),
        }
        let state = Pending::Local { answer, callee: cell };
        Self { state, deadline: Deadline::from_first_poll(timeout), detach: None, tracking }
    }

    /// Like [`PendingCall::local`], for an actor on another node. If this fails, nothing was sent.
    pub(crate) fn remote(
        to: &AnyPid,
        sender: LaneKey,
        message: &dyn AnyMessage,
        decode: DecodeReply<R>,
        timeout: Duration,
    ) -> Result<Self, CallError> {
        let deadline = Deadline::from_first_poll(timeout);
        let mut tracking = Tracking::new(message.called(), Recorded::WaitOnly);
        let state = send_remote(to, sender, message, decode, timeout, &mut tracking)?;
        Ok(Self { state, deadline, detach: None, tracking })
    }

    /// Like [`PendingCall::remote`], for a message that is already encoded.
    pub(crate) fn encoded(
        to: &AnyPid,
        lane: LaneKey,
        method: MethodId,
        payload: PutPayload<'_>,
        decode: fn(&[u8]) -> Result<R, postcard::Error>,
        timeout: Duration,
        mut tracking: Tracking,
    ) -> Result<Self, CastError> {
        let deadline = Deadline::from_first_poll(timeout);
        let state = send_encoded(to, lane, method, payload, decode, timeout, &mut tracking)?;
        Ok(Self { state, deadline, detach: None, tracking })
    }

    /// Moves the wait into a task if the call is still on this node, so that it is not treated as abandoned.
    fn detach(&mut self) {
        if self.state.is_skipped_if_dropped()
            && self.state.is_unanswered()
            && let Some(node) = self.state.callee().and_then(|callee| callee.home().owner())
        {
            let state =
                std::mem::replace(&mut self.state, Pending::Failed(Box::new(CallError::Timeout)));
            let deadline =
                std::mem::replace(&mut self.deadline, Deadline::from_first_poll(CALL_TIMEOUT_MAX));
            node.run(Self { state, deadline, detach: None, tracking: self.tracking.take() });
        }
    }
}

enum Pending<R> {
    /// The mailbox is full, and its policy is to wait.
    Pushing {
        pushing: Pushing,
        /// Boxed for the same reason as `Failed`.
        answer: Option<Box<oneshot::Receiver<Answer<R>>>>,
        callee: Arc<dyn AnyCell>,
    },
    Local {
        answer: oneshot::Receiver<Answer<R>>,
        callee: Arc<dyn AnyCell>,
    },
    Remote {
        answer: Arc<AnswerCell<Answer<R>>>,
        call: CallRef,
        peer: Arc<Peer>,
        serial: u64,
        lane: LaneKey,
        /// The call's timeout, if the call had to wait in the peer's queue.
        queued: Option<Timeout>,
    },
    /// The actor dropped the reply without sending it, so it is either exiting or will never answer.
    Unanswered {
        ended: oneshot::Receiver<ExitReason>,
        callee: Arc<dyn AnyCell>,
    },
    /// Boxed to keep the future small enough to be moved without a call of `memcpy`.
    Failed(Box<CallError>),
}

impl<R> Pending<R> {
    fn callee(&self) -> Option<AnyPid> {
        match self {
            Self::Pushing { callee, .. }
            | Self::Local { callee, .. }
            | Self::Unanswered { callee, .. } => Some(callee.core().pid().clone()),
            Self::Remote { peer, serial, .. } => Some(AnyPid::new(Arc::clone(peer), *serial)),
            Self::Failed(_) => None,
        }
    }

    fn is_unanswered(&self) -> bool {
        match self {
            Self::Local { answer, .. } => answer.is_empty(),
            Self::Remote { answer, .. } => answer.is_open(),
            Self::Pushing { .. } | Self::Unanswered { .. } => true,
            Self::Failed(_) => false,
        }
    }

    fn is_skipped_if_dropped(&self) -> bool {
        match self {
            Self::Local { .. } | Self::Pushing { .. } => true,
            Self::Remote { peer, call, queued, .. } => queued.is_some() && peer.is_queued(*call),
            Self::Unanswered { .. } | Self::Failed(_) => false,
        }
    }

    /// Returns the error for a caller whose timeout has expired, and withdraws a call that waits for room.
    #[cold]
    fn expire(&self) -> CallError {
        match self {
            Self::Pushing { pushing, .. } if pushing.withdraw() => CallError::Overloaded,
            Self::Remote { peer, call, queued: Some(timeout), .. } => {
                let is_unsent = peer.expire(*call, *timeout);
                if is_unsent { CallError::Overloaded } else { CallError::Timeout }
            }
            Self::Local { .. }
            | Self::Pushing { .. }
            | Self::Remote { .. }
            | Self::Unanswered { .. }
            | Self::Failed(_) => CallError::Timeout,
        }
    }

    /// Returns the timers that enforce the call's deadline.
    fn timers(&self) -> Option<&Timers> {
        let timers = match self {
            Self::Pushing { callee, .. }
            | Self::Local { callee, .. }
            | Self::Unanswered { callee, .. } => callee.core().pid().home().timers(),
            Self::Remote { peer, .. } => peer.timers(),
            Self::Failed(_) => None,
        };
        timers.map(Arc::as_ref)
    }
}

impl<R> PendingCall<R> {
    /// The error, if the call could not be sent.
    fn failed(self) -> Option<CallError> {
        match &self.state {
            Pending::Failed(error) => Some(CallError::clone(error)),
            Pending::Local { .. }
            | Pending::Remote { .. }
            | Pending::Pushing { .. }
            | Pending::Unanswered { .. } => None,
        }
    }

    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<Answer<R>> {
        loop {
            match &mut self.state {
                Pending::Pushing { pushing, answer, callee } => {
                    match (ready!(pushing.poll(cx)), answer.take()) {
                        (true, Some(answer)) => {
                            let callee = Arc::clone(callee);
                            self.state = Pending::Local { answer: *answer, callee };
                        }
                        (true | false, _) => return Poll::Ready(Err(CallError::NoProc.into())),
                    }
                }
                Pending::Local { answer, callee } => match Pin::new(answer).poll(cx) {
                    Poll::Ready(Ok(answer)) => return Poll::Ready(answer),
                    Poll::Ready(Err(_)) => {
                        let ended = callee.core().when_unanswerable();
                        let callee = Arc::clone(callee);
                        self.state = Pending::Unanswered { ended, callee };
                    }
                    Poll::Pending => return Poll::Pending,
                },
                Pending::Remote { answer, .. } => return answer.poll(cx),
                Pending::Unanswered { ended, .. } => {
                    return Pin::new(ended).poll(cx).map(|reason| {
                        Err(reason.map_or(CallError::NoProc, CallError::Down).into())
                    });
                }
                Pending::Failed(error) => {
                    // Spend budget, or a retry loop would keep the callee's supervisor from running.
                    ready!(poll_proceed(cx)).made_progress();
                    return Poll::Ready(Err(CallError::clone(error).into()));
                }
            }
        }
    }

    /// Polls the deadline of a call that has no answer yet.
    #[inline]
    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> Poll<CallError> {
        let Some(timers) = self.state.timers() else {
            // A call that has failed is only waiting for its task to be scheduled again.
            let has_failed = matches!(self.state, Pending::Failed(_));
            return if has_failed { Poll::Pending } else { Poll::Ready(CallError::NoProc) };
        };
        if self.tracking.try_note(&self.state, &mut self.deadline, timers, cx.waker()) {
            return Poll::Pending;
        }

        let polled = self.deadline.poll(timers, cx);
        if self.tracking.watches_pending()
            && let Some(error) = self.tracking.on_pending(&self.state, &self.deadline, cx.waker())
        {
            self.deadline.cancel(timers);
            // This drops the receiver of the answer, so the actor will skip the call.
            self.state = Pending::Failed(Box::new(error.clone()));
            return Poll::Ready(error);
        }
        polled.map(|()| self.state.expire())
    }

    /// This also ends a wait that is noted in the deadline's slot, although the caller may keep the future.
    #[inline]
    fn cancel_deadline(&mut self) {
        if self.deadline.key().is_some()
            && let Some(timers) = self.state.timers()
        {
            self.deadline.cancel(timers);
        }
    }

    #[cold]
    #[inline(never)]
    fn fail(&mut self, failed: Failed) -> Poll<Result<R, CallError>> {
        // A timeout is not a cancellation: the callee knows the deadline, and may have forwarded the call with a later one.
        if let Pending::Remote { call, peer, .. } = &self.state {
            drop(peer.take_slot(*call));
        }
        let error = if self.tracking.is_attempt() { failed.into_trusted() } else { failed.error };
        self.tracking.on_failure(self.state.callee().as_ref(), Failure::of(&error));
        Poll::Ready(Err(error))
    }

    #[cold]
    #[inline(never)]
    fn unsent(
        callee: &AnyPid,
        error: CastError,
        deadline: Deadline,
        mut tracking: Tracking,
    ) -> Self {
        let error = error.into();
        tracking.on_failure(Some(callee), Failure::of(&error));
        Self { state: Pending::Failed(Box::new(error)), deadline, detach: None, tracking }
    }

    #[cold]
    #[inline(never)]
    fn abandon(&mut self) {
        if self.state.is_unanswered() {
            self.tracking.on_failure(self.state.callee().as_ref(), Failure::ABANDONED);
        }
    }
}

impl<R> Future for PendingCall<R> {
    type Output = Result<R, CallError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        this.detach = None;
        match this.poll_answer(cx) {
            Poll::Ready(Ok(reply)) => {
                this.cancel_deadline();
                this.tracking.on_end();
                Poll::Ready(Ok(reply))
            }
            Poll::Ready(Err(failed)) => {
                this.cancel_deadline();
                this.fail(failed)
            }
            Poll::Pending => match this.poll_deadline(cx) {
                Poll::Ready(error) => this.fail(error.into()),
                Poll::Pending => Poll::Pending,
            },
        }
    }
}

impl<R> Drop for PendingCall<R> {
    fn drop(&mut self) {
        if let Some(detach) = self.detach {
            detach(self);
        } else if self.tracking.is_open() {
            self.abandon();
        }
        self.cancel_deadline();
        match &self.state {
            // An answered call has no slot, so it need not take the lock that all callers share.
            Pending::Remote { answer, call, peer, lane, queued, .. } if answer.is_open() => {
                if peer.take_slot(*call).is_some() && self.detach.is_none() {
                    let is_withdrawn = queued.is_some() && peer.withdraw(*call);
                    if !is_withdrawn {
                        peer.cancel(*lane, *call);
                    }
                }
            }
            Pending::Remote { .. }
            | Pending::Local { .. }
            | Pending::Pushing { .. }
            | Pending::Unanswered { .. }
            | Pending::Failed(_) => {}
        }
    }
}

impl<R> Unpin for PendingCall<R> {}

impl<R> fmt::Debug for PendingCall<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingCall").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}

impl<A: Actor, R: Send + 'static> IntoFuture for Call<A, R> {
    type Output = Result<R, CallError>;
    type IntoFuture = PendingCall<R>;

    fn into_future(self) -> PendingCall<R> {
        let deadline = Deadline::from_first_poll(self.time_limit());
        self.send_until(deadline, true)
    }
}

impl<A: Actor, R> fmt::Debug for Call<A, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("pid", &self.pid).finish_non_exhaustive()
    }
}
