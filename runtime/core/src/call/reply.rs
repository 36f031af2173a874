//! The callee's side of calls: replies to callers on this node and on others.

mod caller;
mod untyped;

use std::fmt;
use std::mem::ManuallyDrop;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub(crate) use caller::LocalCaller;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::Instant;
pub use untyped::AnyReply;
use untyped::Held;
pub(crate) use untyped::ReturnSlot;

use crate::actor::cell::AnyCell;
use crate::call::no_deadline::{NO_DEADLINE, ReplyDropped};
use crate::call::{Answer, Failed};
use crate::codec::envelope::Envelope;
use crate::codec::{self, Encoding};
use crate::error::{CallError, CastError};
use crate::hosting::handoff::Busy;
use crate::panics::{discard, send_answer};
use crate::remote::carrier::LaneKey;
use crate::remote::evolving::COPY_WAS_READ;
use crate::remote::peer::{Peer, PutPayload};
use crate::remote::wire::{CallRef, Header};

/// How long a call must have waited before the actor checks whether this node has stalled for long enough to lose the
/// caller's session. 100 ms is shorter than any useful silent period, and lets most calls skip the lock that the check
/// takes.
const STANDSTILL_MIN: Duration = Duration::from_millis(100);

/// The handle with which an actor answers a call, immediately or later.
///
/// Take it as a parameter of a `#[call]` method to reply after the handler has returned, for example from a task. If it
/// is dropped without being sent, the caller gets `Down(reason)` when the actor exits, or `Timeout` if the actor keeps
/// running. Modelled on OTP's `gen_server:reply/2`.
#[must_use = "a caller is waiting for this reply"]
pub struct Reply<R> {
    /// `Drop` empties it, so that the destinations stay out of the drop glue of each message.
    to: ManuallyDrop<Option<Destination<R>>>,
}

enum Destination<R> {
    Local(oneshot::Sender<Answer<R>>),
    /// Boxed to keep calls small, since they determine the size of the other messages in a mailbox.
    Remote(Box<(RemoteReply, Encode<R>)>),
    /// A reply that a handler has received. A drain waits for it.
    Deferred(Box<Deferred<R>>),
    /// The caller wants its message back if the actor does not start to handle it.
    Returnable(Box<(Reply<R>, ReturnSlot)>),
    /// A reply that must pass the actor's output gate.
    Held(Box<Held<R>>),
    /// A local call whose handler may take the `Reply`, and so may forward it or check for a cancellation.
    Attached(Box<(Reply<R>, Arc<LocalCaller>)>),
}

struct Deferred<R> {
    reply: Reply<R>,
    _busy: Option<Busy>,
    _pending: Arc<dyn Send + Sync>,
}

pub(crate) type Encode<R> = fn(&R, &mut Envelope) -> Result<(), postcard::Error>;

impl<R> Destination<R> {
    /// This is not inlined, so that the answer to a local call needs no large stack frame.
    #[inline(never)]
    fn answer(self, answer: Answer<R>) {
        match (self, answer) {
            (Self::Local(sender), answer) => send_answer(sender, answer),
            (Self::Remote(remote_call), Ok(value)) => {
                let (remote, encode) = *remote_call;
                remote.send(&mut |out| encode(&value, out));
            }
            (Self::Remote(remote_call), Err(failed)) => remote_call.0.fail(failed),
            (Self::Deferred(deferred), answer) => {
                deferred.reply.answer(answer.map_err(|failed| Failed::by_handler(failed.error)));
            }
            (Self::Attached(attached), answer) => attached.0.answer(answer),
            (Self::Returnable(returnable), answer) => returnable.0.answer(answer),
            (Self::Held(held), answer) => (held.pass)(*held, answer),
        }
    }
}

impl<R> Reply<R> {
    /// Sends the reply. If the caller has stopped waiting, the reply is discarded.
    pub fn send(self, value: R) {
        // Code that is added here is inlined into `Actor::handle`. That can keep `handle` out of the message loop, which
        // costs each message about 40 instructions.
        self.answer(Ok(value));
    }

    /// Sends the answer, which may be an error.
    pub(crate) fn answer(mut self, answer: Answer<R>) {
        match self.to.take() {
            Some(Destination::Local(sender)) => send_answer(sender, answer),
            Some(destination) => destination.answer(answer),
            None => {}
        }
    }

    /// Whether the caller is known to have stopped waiting: its timeout has expired, it has dropped the call, or its
    /// session is lost. Long-running work can check this to stop early.
    ///
    /// A call that is still queued is skipped if its timeout has expired, its session is lost, or a caller on the same node
    /// has dropped it while awaiting it. If a caller on another node drops a call, or the original caller of a
    /// [forwarded](Self::forward) call is gone, the call is still handled, and only its handler sees `true` here.
    ///
    /// An actor that is written by hand sees those last two cases after it has passed the `Reply` to
    /// [`Cx::defer`](crate::Cx::defer).
    #[must_use]
    #[inline]
    pub fn is_given_up(&self) -> bool {
        match &*self.to {
            Some(Destination::Local(sender)) => sender.is_closed(),
            Some(Destination::Remote(remote_call)) => remote_call.0.0.is_given_up(),
            // A queued call is never `Deferred`, so a cancellation cannot make an actor skip it.
            Some(Destination::Deferred(deferred)) => {
                deferred.reply.is_given_up() || deferred.reply.is_cancelled()
            }
            Some(Destination::Returnable(returnable)) => returnable.0.is_given_up(),
            Some(Destination::Held(held)) => held.reply.is_given_up(),
            Some(Destination::Attached(attached)) => attached.0.is_given_up(),
            None => false,
        }
    }

    /// Fails a call with `NoProc` on behalf of the runtime, although a handler has received it.
    pub(crate) fn refuse(mut self) {
        match self.to.take() {
            Some(Destination::Deferred(deferred)) => deferred.reply.refuse(),
            to => Self::leading_to(to).fail(CallError::NoProc),
        }
    }

    /// Makes another actor responsible for answering a call from another node. Returns `None` for a local call.
    pub(crate) fn transfer(mut self, to: Arc<dyn AnyCell>) -> Option<Arc<RemoteCall>> {
        match self.to.take()? {
            Destination::Deferred(deferred) => deferred.reply.transfer(to),
            Destination::Remote(remote_call) => {
                let back = &remote_call.0.0;
                *back.state.lock() = ReplyState::Sent;
                let peer = Arc::clone(&back.peer);
                let state = Mutex::new(ReplyState::Arriving);
                let encoding = OnceLock::new();
                Some(Arc::new(RemoteCall { peer, callee: to, state, encoding, ..**back }))
            }
            Destination::Local(_)
            | Destination::Returnable(_)
            | Destination::Held(_)
            | Destination::Attached(_) => None,
        }
    }

    pub(crate) fn mark_deferred(&mut self, pending: Arc<dyn Send + Sync>, busy: Option<Busy>) {
        let reply = Self::leading_to(self.to.take());
        *self.to = Some(Destination::Deferred(Box::new(Deferred {
            reply,
            _busy: busy,
            _pending: pending,
        })));
    }
}

impl<R> Reply<R> {
    /// Makes the call fail with `error`, instead of replying with a value.
    ///
    /// The caller of a [`Pid`](crate::Pid) receives the error unchanged. A [`Ref`](crate::Ref) never sends a call again
    /// that a handler has had, and never reports that a retry is safe: its caller receives `Down(NoProc)` for `NoProc`,
    /// and `Down(Error(..))` for `Overloaded`. An actor that is written by hand must first pass the `Reply` to
    /// [`Cx::defer`](crate::Cx::defer), or its error counts as one from [`Actor::refuse`](crate::Actor::refuse).
    pub fn fail(self, error: CallError) {
        self.answer(Err(error.into()));
    }

    /// Creates a placeholder for a message that will only be encoded. The answer comes back through the session
    /// instead.
    pub(crate) fn nowhere() -> Self {
        Self::leading_to(None)
    }

    /// Creates the reply handle for a call from another node. `encode` appends the reply to an envelope.
    #[doc(hidden)]
    pub fn encoded(
        to: ReplyTo,
        encode: fn(&R, &mut Envelope) -> Result<(), postcard::Error>,
    ) -> Self {
        Self::leading_to(to.0.map(|remote| Destination::Remote(Box::new((remote, encode)))))
    }

    /// Whether the call has reached an actor with `evolve` from a build without that option.
    #[doc(hidden)]
    #[must_use]
    pub fn is_positional(&self) -> bool {
        self.remote_call().is_some_and(|call| call.encoding.get() == Some(&Encoding::Positional))
    }

    /// Creates a reply handle, and the receiver of its answer.
    pub(crate) fn pair() -> (Self, oneshot::Receiver<Answer<R>>) {
        let (sender, receiver) = oneshot::channel();
        (Self::leading_to(Some(Destination::Local(sender))), receiver)
    }
}

impl<R: Serialize + 'static> Reply<R> {
    /// Creates the reply handle for a call from another node.
    pub fn remote(to: ReplyTo) -> Self {
        Self::encoded(to, codec::append_argument::<R>)
    }
}

impl<R> Drop for Reply<R> {
    #[inline]
    fn drop(&mut self) {
        if self.to.is_some() {
            self.drop_unsent();
        }
    }
}

impl<R> Reply<R> {
    const fn leading_to(to: Option<Destination<R>>) -> Self {
        Self { to: ManuallyDrop::new(to) }
    }

    /// Wakes the caller.
    #[cold]
    #[inline(never)]
    fn drop_unsent(&mut self) {
        if let Some(Destination::Local(sender)) = self.to.take() {
            discard(sender);
        }
    }
}

impl<R> fmt::Debug for Reply<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

/// The destination of the reply to a call from another node. It is the untyped form of a `Reply`.
#[derive(Debug, Default)]
pub struct ReplyTo(pub(crate) Option<RemoteReply>);

/// The reply handle of one call from another node.
pub(crate) struct RemoteReply(pub(crate) Arc<RemoteCall>);

/// The state of a call from another node, shared by its reply handle and the session reader that delivers the call.
pub(crate) struct RemoteCall {
    peer: Arc<Peer>,
    call: CallRef,
    callee: Arc<dyn AnyCell>,
    arrived: Instant,
    deadline: Instant,
    /// The value of [`Peer::breaks`] when the call arrived.
    breaks: u64,
    /// The number of the peer's cancellations when the call arrived.
    cancels: u64,
    state: Mutex<ReplyState>,
    /// The encoding of the call, if only one of the two builds has `evolve`.
    encoding: OnceLock<Encoding>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReplyState {
    /// The call is being decoded and enqueued. If that fails, the session reader answers.
    Arriving,
    /// The call is in the mailbox. If its reply is dropped unsent, the caller gets an error when the actor has exited.
    Enqueued,
    Sent,
    Dropped,
}

impl RemoteCall {
    pub(crate) fn new(
        peer: Arc<Peer>,
        call: CallRef,
        callee: Arc<dyn AnyCell>,
        time_left: Duration,
    ) -> Arc<Self> {
        let breaks = peer.breaks();
        let cancels = peer.cancels.count();
        let state = Mutex::new(ReplyState::Arriving);
        let arrived = Instant::now();
        Arc::new(Self {
            peer,
            call,
            callee,
            arrived,
            deadline: arrived + time_left,
            breaks,
            cancels,
            state,
            encoding: OnceLock::new(),
        })
    }

    #[cold]
    pub(crate) fn set_encoding(&self, encoding: Encoding) {
        self.encoding.get_or_init(|| encoding);
    }

    pub(crate) fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    pub(crate) fn number(&self) -> CallRef {
        self.call
    }

    fn is_given_up(&self) -> bool {
        let now = Instant::now();
        let is_in_doubt = || self.peer.session().is_some_and(|it| it.outlet.is_in_doubt());
        // Read `breaks` last, because it is incremented before a session that was in doubt is removed.
        self.deadline <= now
            || (self.arrived + STANDSTILL_MIN <= now && is_in_doubt())
            || self.breaks != self.peer.breaks()
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.peer.cancels.contains(self.call, self.cancels) || self.breaks != self.peer.breaks()
    }

    /// Notes that the call is in the mailbox. Its reply may have been dropped already.
    pub(crate) fn enqueued(self: &Arc<Self>) {
        let before = {
            let mut state = self.state.lock();
            let before = *state;
            if before == ReplyState::Arriving {
                *state = ReplyState::Enqueued;
            }
            before
        };
        if before == ReplyState::Dropped {
            self.refuse_on_exit();
        }
    }

    /// Answers with an error on behalf of the callee. This fails only if the session is lost, which the
    /// caller notices by itself.
    pub(crate) fn refuse(&self, error: CallError) {
        self.refuse_by(self.callee.core().lane(), error);
    }

    fn refuse_by(&self, lane: LaneKey, error: CallError) {
        // Peers from before `TooLarge` was added cannot decode it, and it is not meant for answers.
        let is_new = matches!(error, CallError::TooLarge { .. });
        let error = if is_new { CallError::BadMessage(error.to_string()) } else { error };
        let header = Header::ReplyError { call: self.call, error };
        let _ = self.peer.answer(lane, &header, &mut |_| Ok(()));
    }

    fn refuse_on_exit(self: &Arc<Self>) {
        if self.deadline - self.arrived == NO_DEADLINE {
            // The caller ignores the second answer, which follows when the actor exits.
            let call = Arc::clone(self);
            ReplyDropped::send(&*self.callee, move |error| {
                *call.state.lock() = ReplyState::Sent;
                call.refuse(error);
            });
        }
        let late = Arc::clone(self);
        let waiting = Arc::clone(self);
        self.callee.core().on_unanswerable(
            Box::new(move |reason| late.refuse(CallError::Down(reason.clone()))),
            Box::new(move || {
                let is_answered = *waiting.state.lock() == ReplyState::Sent;
                is_answered || Instant::now() >= waiting.deadline || waiting.is_cancelled()
            }),
        );
    }
}

impl RemoteReply {
    fn fail(self, failed: Failed) {
        let back = &self.0;
        let lane = LaneKey::of_sender();
        *back.state.lock() = ReplyState::Sent;
        if failed.is_misleading() {
            let header = Header::HandlerError { call: back.call, error: failed.error };
            let _ = back.peer.answer(lane, &header, &mut |_| Ok(()));
        } else {
            back.refuse_by(lane, failed.error);
        }
    }

    fn send(self, encode: PutPayload<'_>) {
        let back = &self.0;
        let lane = LaneKey::of_sender();
        *back.state.lock() = ReplyState::Sent;
        let sent = if back.encoding.get() == Some(&Encoding::Both) {
            back.peer.reply(lane, back.call, &mut |out| {
                out.end().extend(COPY_WAS_READ);
                encode(out)
            })
        } else {
            back.peer.reply(lane, back.call, encode)
        };
        if let Some(why) = sent.err().and_then(CastError::unsendable) {
            back.refuse_by(lane, CallError::BadMessage(format!("cannot send the reply: {why}")));
        }
    }
}

impl Drop for RemoteReply {
    /// If the reply is dropped unsent because the actor is exiting, the exit reason is not known yet. The caller
    /// therefore receives the reason once the actor has exited.
    fn drop(&mut self) {
        let before = {
            let mut state = self.0.state.lock();
            let before = *state;
            if before != ReplyState::Sent {
                *state = ReplyState::Dropped;
            }
            before
        };
        if before == ReplyState::Enqueued {
            self.0.refuse_on_exit();
        }
    }
}

impl fmt::Debug for RemoteReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteReply").field(&self.0.peer).field(&self.0.call).finish()
    }
}
