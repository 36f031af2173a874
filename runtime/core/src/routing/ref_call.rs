//! A call through a [`Ref`](crate::Ref): it follows the address from one instance to the next, under one deadline.

mod continued;
mod pooled;
mod sent;

use std::any::Any;
use std::fmt;
use std::future::{IntoFuture, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use continued::within_stop;
use sent::Detached;
pub use sent::PendingRefCall;
use tokio::time::{Instant, timeout_at};

use super::caller::{Hold, Turn};
use super::error::RefError;
use super::locator::{Need, Retry};
use super::open_calls::OpenCall;
use super::reference::Target;
use super::relay::HostRequest;
use super::router::{Instance, Mode, Router};
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord};
use crate::actor::context::Continuation;
use crate::actor::lifecycle::Core;
use crate::call::no_deadline::{DropWatch, NO_DEADLINE};
use crate::call::reply::{Reply, ReturnSlot};
use crate::call::tracking::{CalledMethod, Failure, may_answer_later};
use crate::call::{CALL_TIMEOUT_MAX, DecodeReply, PendingCall};
use crate::diagnostics::awaiting::{Awaited, Callee, Waiting};
use crate::diagnostics::timings::Sample;
use crate::error::CallError;
use crate::interface::adapter::Adapter;
use crate::message::erased::{ActorType, AnyMessage, Typed};
use crate::pid::AnyPid;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::{BoxFuture, LaneKey};
use crate::remote::delivery::NO_SUCH_METHOD;

/// How long a call through a [`Ref`](crate::Ref) waits if it sets no `timeout`. It is long enough for another node to take
/// over from one that has failed.
pub const REF_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// A detour stores the call, which is not possible for that of an interface. Without it, a reminder could take effect twice.
const NO_DETOUR: &str =
    "a reminder must call one of the durable actor's own methods, not one of an interface";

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
    #[doc(hidden)]
    pub fn counted_as(mut self, method: usize) -> Self {
        self.counted_as = u16::try_from(method).ok();
        self
    }

    /// Returns the callee, the message and the timeout.
    #[doc(hidden)]
    pub fn into_parts(self) -> (Target, A::Message, Duration) {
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

    async fn run(self, detached: Option<Box<Detached>>) -> Result<R, RefError> {
        let timeout = self.time_limit();
        let Self { target, mut message, decode, keep_open, counted_as, .. } = self;
        if A::IS_DURABLE
            && let Some(detour) = target.detour()
        {
            let mut lent = Some(Box::new(message) as Box<dyn Any + Send>);
            if let Some(reply) = within_stop(detour.call(&mut lent, timeout)).await? {
                return Ok(*reply
                    .downcast()
                    .unwrap_or_else(|_| unreachable!("a method has one type of reply")));
            }
            let returned = lent.and_then(|message| message.downcast().ok());
            message =
                *returned.unwrap_or_else(|| unreachable!("the detour has declined the message"));
        }

        if A::PROXY_FOR.is_some() && target.detour().is_some() {
            return Err(RefError::BadAddress(NO_DETOUR.to_owned()));
        }

        let watch = (!target.has_deadline()).then(Box::default);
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

/// A call of any type, which can be sent to one instance after another.
trait AnyCall: Send {
    fn message(&self) -> &dyn AnyMessage;

    fn may_answer_later(&self) -> bool;

    /// Whether a full mailbox cannot refuse the call.
    fn outlasts_overload(&self) -> bool;

    /// Whether the caller may be sending further messages meanwhile.
    fn is_detached(&self) -> bool;

    /// Lets a reply that is a stream count as an open call.
    fn keep_open(&mut self, open: OpenCall);

    /// Returns whether the request was sent.
    fn send_relayed(&mut self, request: &HostRequest, timeout: Duration) -> bool;

    /// Moves the message into the mailbox. It comes back through the slot if the actor does not handle it.
    /// If the actor has a wrong type, nothing is sent, and the answer is `NoProc`.
    fn send_local(&mut self, to: Arc<dyn ActorRecord>, slot: ReturnSlot, timeout: Duration);

    /// `adapter` is set if the message was wrapped for the actor that has given it back.
    fn put_back(&mut self, message: &mut dyn Any, adapter: Option<&dyn Adapter>);

    /// If this fails, nothing was sent.
    fn send_remote(&mut self, to: &AnyPid, timeout: Duration) -> Result<(), CallError>;

    /// Polls the answer to the latest attempt, and keeps a reply.
    fn poll(&mut self, task: &mut Context<'_>) -> Poll<Result<(), CallError>>;
}

struct TypedCall<A: Actor, R> {
    message: Typed<A>,
    decode: DecodeReply<R>,
    pending: Option<PendingCall<R>>,
    reply: Option<R>,
    /// Only a call through a [`Ref::without_deadline`](crate::Ref::without_deadline) has one.
    watch: Option<Box<DropWatch>>,
    detached: Option<Box<Detached>>,
    keep_open: Option<KeepOpen<R>>,
}

impl<A: Actor, R: Send + 'static> AnyCall for TypedCall<A, R> {
    fn message(&self) -> &dyn AnyMessage {
        &self.message
    }

    fn may_answer_later(&self) -> bool {
        may_answer_later::<A>(self.message.get())
    }

    fn outlasts_overload(&self) -> bool {
        self.watch.is_some()
    }

    fn is_detached(&self) -> bool {
        self.detached.is_some()
    }

    fn keep_open(&mut self, open: OpenCall) {
        if let (Some(keep_open), Some(reply)) = (self.keep_open, &mut self.reply) {
            keep_open(reply, open);
        }
    }

    fn send_relayed(&mut self, request: &HostRequest, timeout: Duration) -> bool {
        self.pending = request.send(self.decode, timeout, self.message.called());
        self.pending.is_some()
    }

    fn send_local(&mut self, to: Arc<dyn ActorRecord>, slot: ReturnSlot, timeout: Duration) {
        let (reply, answer) = Reply::<R>::pair();
        if let Some(field) = self.message.reply()
            && let Some(field) = (field as &mut dyn Any).downcast_mut()
        {
            *field = reply.returnable(slot);
        }
        if self.outlasts_overload() && to.actor_type().accepts(ActorType::of::<A>()) {
            self.pending = Some(PendingCall::local_exempt(to, &mut self.message, answer, timeout));
        } else if const { A::PROXY_FOR.is_some() }
            && let Some(adapter) = to.actor_type().adapter_for(ActorType::of::<A>())
        {
            let caller = self.detached.as_mut().map(|detached| &mut detached.caller);
            self.pending =
                Some(PendingCall::adapted(to, adapter, &mut self.message, answer, timeout, caller));
        } else if let Some(cell) = ActorCell::<A>::downcast(to) {
            let caller = self.detached.as_mut().map(|detached| &mut detached.caller);
            self.pending =
                Some(PendingCall::local(cell, self.message.take(), answer, timeout, caller));
        }
    }

    fn put_back(&mut self, message: &mut dyn Any, adapter: Option<&dyn Adapter>) {
        match adapter {
            Some(adapter) => adapter.restore(message, &mut self.message),
            None => self.message = Typed::new(Typed::<A>::take_from(message)),
        }
    }

    fn send_remote(&mut self, to: &AnyPid, timeout: Duration) -> Result<(), CallError> {
        let lane = self.detached.as_ref().map_or_else(LaneKey::of_sender, |detached| detached.lane);
        self.pending = Some(PendingCall::remote(to, lane, &self.message, self.decode, timeout)?);
        Ok(())
    }

    fn poll(&mut self, task: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        let Some(pending) = &mut self.pending else { return Poll::Ready(Err(CallError::NoProc)) };
        if let Some(detached) = &self.detached
            && detached.is_given_up.load(Ordering::Relaxed)
        {
            if let Some(caller) = &detached.caller {
                caller.cancel();
            }
            // Dropping a call that has left this node tells its handler, and does not make the actor skip it.
            if pending.has_left_node() {
                return Poll::Ready(Err(CallError::Timeout));
            }
        }

        let answer = ready!(match &mut self.watch {
            None => Pin::new(pending).poll(task),
            Some(watch) => pending.poll_without_deadline(watch, task),
        });
        self.pending = None;
        self.reply = Some(answer?);
        Poll::Ready(Ok(()))
    }
}

/// Sends a call until an instance has answered it, and records its outcome.
async fn follow(
    target: &Target,
    call: &mut dyn AnyCall,
    timeout: Duration,
    counted_as: Option<u16>,
) -> Result<(), RefError> {
    let called = call.message().called();
    let actor = call.message().actor_type();
    let mut method = counted_as.map_or(called, |index| called.with_index(index.into()));
    let Some(address) = target.bound() else { return Err(target.unbound_error()) };
    let router = address.router(actor).inspect_err(|error| {
        let failure = Failure { kind: error.kind(), why: error };
        method.report_failure(&address.context().node, target, failure);
    })?;
    let space = address.space();
    if let Some(listed) = space.actor.implementation_of(actor) {
        method = method.of_implementer(space.actor, listed.first);
    }

    let sample = method.sample(&space.timings);
    let mut outcome = Outcome { router, method, sample, is_known: false };
    let find_max = if target.has_deadline() { timeout } else { timeout.min(REF_TIMEOUT_DEFAULT) };
    let mut answer = match &router.mode {
        Mode::Successive => send(router, call, called, timeout, find_max).await,
        Mode::Pool(pool) => Box::pin(pooled::send(router, pool, call, timeout)).await,
        Mode::Fixed(fixed) => send_once(&fixed.instance, call, timeout).await,
    };
    if let Err(RefError::Call(CallError::BadMessage(why))) = &mut answer
        && actor.is_proxy()
        && why.ends_with(NO_SUCH_METHOD)
    {
        *why = format!("{why}: it must implement `{}` as this build declares it", (actor.name)());
    }

    outcome.is_known = true;
    match &answer {
        Ok(()) => {}
        Err(RefError::Call(error)) => outcome.report(Failure::of(error)),
        Err(error) => outcome.report(Failure { kind: error.kind(), why: error }),
    }
    answer
}

async fn send(
    router: &Arc<Router>,
    call: &mut dyn AnyCall,
    method: CalledMethod,
    timeout: Duration,
    find_max: Duration,
) -> Result<(), RefError> {
    let until = Instant::now() + timeout;
    let address = || router.context.address_of(&router.key);
    let mut retry = Retry::default();
    let mut left = timeout;
    // A call from `terminate` enters no mailbox whose instance is still waiting to start, so that it can give up safely.
    // Nor does one from a continuation of a stopping actor.
    let start_wait_max = match Continuation::waiting_actor() {
        Some(actor) if !call.is_detached() => continued::wait_max(actor.core()),
        Some(_) | None => router.context.node.start_wait_max(),
    };
    let need = if start_wait_max.is_some() { Need::Started } else { Need::Mailbox };
    let find_max = start_wait_max.map_or(find_max, |max| max.min(find_max));
    let found_by =
        if find_max < timeout { until - timeout.saturating_sub(find_max) } else { until };
    let wait_for_key = |position| (Callee::Key(address()), Awaited::Call { method, position });
    let is_detached = call.is_detached();
    let mut bound = if is_detached { None } else { router.pid_now(need) };
    if bound.is_none()
        && !is_detached
        && need == Need::Mailbox
        && let Some(host) = relay(router, call, timeout)
    {
        // The position of a relayed call is unknown, but it is usually the first message of its instance.
        let position = call.may_answer_later().then_some(0);
        match Box::pin(Waiting::during(poll_fn(|task| call.poll(task)), || wait_for_key(position)))
            .await
        {
            Err(CallError::NoProc) => {}
            Err(CallError::Overloaded) if host.home().is_closed_or_closing() => {}
            answer => return answer.map_err(|error| explain(router, call, None, error)),
        }
    }
    loop {
        let Turn { instance, hold } = if let Some(instance) = bound.take() {
            Turn::at_once(instance)
        } else {
            router.check_type(call.message().actor_type(), None).map_err(RefError::Mismatch)?;
            refuse_if_ancestor(router, None)?;
            let finding = timeout_at(found_by, find(router, need, is_detached));
            let wait_in_router = || (router.callee(), Awaited::Call { method, position: None });
            // Boxed, so that the future of a call to a known instance stays small.
            let found = Box::pin(Waiting::during(finding, wait_in_router)).await;
            if timeout != NO_DEADLINE {
                left = until.saturating_duration_since(Instant::now());
            }
            // If the instance is known, only queued casts were in the way, which a full mailbox can hold up for ever.
            let may_overtake = call.outlasts_overload() && !left.is_zero();
            let unavailable = || RefError::Unavailable(address());
            match found {
                Ok(turn) => turn?,
                Err(_) if may_overtake => Turn::at_once(router.target().ok_or_else(unavailable)?),
                Err(_) => return Err(unavailable()),
            }
        };
        if let Some(answer) = attempt(&instance, call, left, hold).await {
            return answer.map_err(|error| explain(router, call, Some(&instance), error));
        }
        if call.message().actor_type().is_proxy() {
            instance.check_type(call.message()).map_err(RefError::Mismatch)?;
        }
        refuse_if_ancestor(router, Some(instance.pid()))?;
        if !is_detached && continued::waits_in_vain(&router.context.node, instance.pid()) {
            return Err(CallError::NoProc.into());
        }
        let _ = Box::pin(timeout_at(found_by, router.on_refused(instance.pid(), &mut retry))).await;
        if Instant::now() >= found_by {
            return Err(RefError::Unavailable(address()));
        }
    }
}

/// Returns `Mismatch` if a call was refused because of its type, and otherwise its own error.
#[cold]
fn explain(
    router: &Router,
    call: &dyn AnyCall,
    to: Option<&Instance>,
    error: CallError,
) -> RefError {
    if matches!(error, CallError::NoProc | CallError::BadMessage(_))
        && let Err(why) = router.check_type(call.message().actor_type(), to)
    {
        return RefError::Mismatch(why);
    }
    error.into()
}

async fn find(router: &Arc<Router>, need: Need, is_detached: bool) -> Result<Turn, RefError> {
    if is_detached { router.turn(need).await } else { router.pid(need).await.map(Turn::at_once) }
}

/// Sends a call to an instance that has no successor.
async fn send_once(
    to: &Instance,
    call: &mut dyn AnyCall,
    timeout: Duration,
) -> Result<(), RefError> {
    to.check_type(call.message()).map_err(RefError::Mismatch)?;
    match to {
        Instance::Local(cell) => {
            call.send_local(Arc::clone(cell), ReturnSlot::new(to.pid().serial()), timeout);
        }
        Instance::Remote(pid) => {
            if let Err(error) = call.send_remote(pid, timeout) {
                // Spend budget, or a retry loop would never yield.
                tokio::task::coop::consume_budget().await;
                return Err(error.into());
            }
        }
    }
    Ok(poll_fn(|task| call.poll(task)).await?)
}

/// Sends the first call to a key through its host, and returns that host. Returns `None` if nothing was sent.
fn relay(router: &Router, call: &mut dyn AnyCall, timeout: Duration) -> Option<AnyPid> {
    router.check_type(call.message().actor_type(), None).ok()?;
    let request = router.relay(call.message())?;
    if call.send_relayed(&request, timeout) { Some(request.host) } else { None }
}

/// Fails a call to an exiting ancestor of the caller, whose next instance cannot start before the caller has exited.
fn refuse_if_ancestor(router: &Router, refused_by: Option<&AnyPid>) -> Result<(), CallError> {
    let kind = router.context.space.kind().unwrap_or_default();
    let has_address = |name: (Arc<str>, Arc<str>)| &*name.0 == kind && name.1 == router.key;
    let is_callee = |core: &Core| {
        Some(core.pid()) == refused_by
            || core.handoff().and_then(|it| it.name()).is_some_and(has_address)
    };
    if router.context.node.has_exiting_ancestor(&is_callee) {
        Err(CallError::NoProc)
    } else {
        Ok(())
    }
}

/// Sends a call to one instance. Returns `None` if that has not begun the call, which may go to the next one.
async fn attempt(
    to: &Instance,
    call: &mut dyn AnyCall,
    timeout: Duration,
    hold: Option<Hold>,
) -> Option<Result<(), CallError>> {
    let slot = match to {
        Instance::Local(cell) => {
            let slot = ReturnSlot::new(to.pid().serial());
            call.send_local(Arc::clone(cell), slot.clone(), timeout);
            Some(slot)
        }
        // The session could close before the answer, and the caller would not know that nobody has handled the call.
        Instance::Remote(pid) if pid.home().has_said_farewell() => return None,
        Instance::Remote(pid) => {
            let mut sent = call.send_remote(pid, timeout);
            if sent == Err(CallError::Overloaded) && call.outlasts_overload() {
                sent = Box::pin(send_when_resumed(pid, call, timeout)).await;
            }
            match sent {
                Ok(()) => None,
                Err(CallError::NoProc | CallError::NoConnection(_)) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    };
    drop(hold);

    let answer = poll_fn(|task| call.poll(task)).await;
    // The end of a session refuses the calls that still wait for it.
    if answer == Err(CallError::Overloaded)
        && let Instance::Remote(pid) = to
        && pid.home().is_closed_or_closing()
    {
        return None;
    }
    if answer != Err(CallError::NoProc) {
        return Some(answer);
    }
    let Some(mut message) = slot?.take() else { return Some(answer) };
    let Instance::Local(cell) = to else { unreachable!("only a local call has a slot") };
    call.put_back(&mut *message, cell.actor_type().adapter_for(call.message().actor_type()));
    None
}

/// Sends a call once the actor's node accepts messages for it again. If this fails, nothing was sent.
async fn send_when_resumed(
    to: &AnyPid,
    call: &mut dyn AnyCall,
    timeout: Duration,
) -> Result<(), CallError> {
    let (until, method) = (Instant::now() + timeout, call.message().identify(to.home())?.key);
    let mut retry = Retry::default();
    loop {
        let room = to.home().pauses.ready(ReceiverKey::of_actor(to.serial()), method);
        timeout_at(until, room).await.map_err(|_| CallError::Overloaded)?;
        let left = until.saturating_duration_since(Instant::now());
        match call.send_remote(to, if timeout == NO_DEADLINE { timeout } else { left }) {
            // The actor is paused again, or the queue to its node is at its limit.
            Err(CallError::Overloaded) if !left.is_zero() => {
                retry.wait(std::future::pending()).await;
            }
            sent => return sent,
        }
    }
}

/// Records the duration of a call when it is dropped, and counts the call as abandoned unless its outcome is known.
struct Outcome<'a> {
    router: &'a Router,
    method: CalledMethod,
    sample: Option<Sample>,
    is_known: bool,
}

impl Outcome<'_> {
    fn report(&self, failure: Failure<'_>) {
        let Router { context, key, .. } = self.router;
        self.method.report_failure(&context.node, &context.address_of(key), failure);
    }
}

impl Drop for Outcome<'_> {
    fn drop(&mut self) {
        if let Some(sample) = self.sample.take() {
            sample.finish();
        }
        if !self.is_known {
            self.report(Failure::ABANDONED);
        }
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
