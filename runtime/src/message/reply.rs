//! The callee's side of calls: replies to callers on this node and on others.

mod untyped;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::Instant;
pub use untyped::AnyReply;
use untyped::Held;
pub(crate) use untyped::ReturnSlot;

use crate::error::{CallError, CastError};
use crate::life::cell::AnyCell;
use crate::life::draining::Debt;
use crate::life::handoff::Busy;
use crate::message::call::Answer;
use crate::panics::{discard, hand_over};
use crate::remote::carrier::LaneKey;
use crate::remote::envelope::Envelope;
use crate::remote::peer::{Peer, PutPayload};
use crate::remote::wire::{self, CallRef, Header};

/// How long a call has waited before its session is asked whether the node has stood still. 100 ms: less than any
/// silent period that is of use, and most calls take no lock for it.
const STANDSTILL_MIN: Duration = Duration::from_millis(100);

/// The handle with which an actor answers a call, immediately or later.
///
/// Take it as a parameter of a `#[call]` method to reply after the handler has returned, for example from a task. If it
/// is dropped without being sent, the caller gets `Down(reason)` when the actor exits, or `Timeout` if the actor keeps
/// running. Modelled on OTP's `gen_server:reply/2`.
#[must_use = "a caller is waiting for this reply"]
pub struct Reply<R> {
    to: Option<To<R>>,
}

enum To<R> {
    Local(oneshot::Sender<Answer<R>>),
    /// Boxed, to keep small the messages that lie beside calls in a mailbox.
    Remote(Box<(RemoteReply, Encode<R>)>),
    /// A drain waits for it.
    Owed(Box<Owed<R>>),
    /// The caller wants its message back if the actor does not begin it.
    Returnable(Box<(Reply<R>, ReturnSlot)>),
    /// It passes the actor's output gate.
    Held(Box<Held<R>>),
}

struct Owed<R> {
    reply: Reply<R>,
    _busy: Option<Busy>,
    _debt: Arc<Debt>,
}

type Encode<R> = fn(&R, &mut Envelope) -> Result<(), postcard::Error>;

impl<R> Reply<R> {
    /// Sends the reply. If the caller has stopped waiting, the reply is discarded.
    pub fn send(self, value: R) {
        self.answer(Ok(value));
    }

    /// Sends the answer, which may be an error.
    pub(crate) fn answer(mut self, answer: Answer<R>) {
        match (self.to.take(), answer) {
            (Some(To::Local(sender)), answer) => hand_over(sender, answer),
            (Some(To::Remote(there)), Ok(value)) => {
                let (remote, encode) = *there;
                remote.send(&mut |out| encode(&value, out));
            }
            (Some(To::Remote(there)), Err(error)) => there.0.fail(error),
            (Some(To::Owed(owed)), answer) => owed.reply.answer(answer),
            (Some(To::Returnable(returnable)), answer) => returnable.0.answer(answer),
            (Some(To::Held(held)), answer) => (held.pass)(*held, answer),
            (None, _) => {}
        }
    }

    /// Whether the caller is known to have stopped waiting: its timeout has expired, its session is lost, or it runs on this
    /// node and has stopped awaiting the call.
    ///
    /// Such a call is skipped if its handler has not started yet. Long-running work can check this to stop early.
    #[must_use]
    #[inline]
    pub fn is_given_up(&self) -> bool {
        match &self.to {
            Some(To::Local(sender)) => sender.is_closed(),
            Some(To::Remote(there)) => there.0.0.is_given_up(),
            Some(To::Owed(owed)) => owed.reply.is_given_up(),
            Some(To::Returnable(returnable)) => returnable.0.is_given_up(),
            Some(To::Held(held)) => held.reply.is_given_up(),
            None => false,
        }
    }

    /// Makes another actor responsible for answering a call from another node. Returns `None` for a local call.
    pub(crate) fn transfer(mut self, to: Arc<dyn AnyCell>) -> Option<Arc<CallBack>> {
        match self.to.take()? {
            To::Owed(owed) => owed.reply.transfer(to),
            To::Remote(there) => {
                let back = &there.0.0;
                *back.state.lock() = BackState::Sent;
                let (peer, state) = (Arc::clone(&back.peer), Mutex::new(BackState::Arriving));
                Some(Arc::new(CallBack { peer, callee: to, state, ..**back }))
            }
            To::Local(_) | To::Returnable(_) | To::Held(_) => None,
        }
    }

    pub(crate) fn set_debt(&mut self, debt: Arc<Debt>, busy: Option<Busy>) {
        let reply = Self { to: self.to.take() };
        self.to = Some(To::Owed(Box::new(Owed { reply, _busy: busy, _debt: debt })));
    }
}

impl<R> Reply<R> {
    /// Makes the call fail with `error`, instead of replying with a value.
    ///
    /// `NoProc` tells the caller that the call had no effect, so a [`Ref`](crate::Ref) may send it again.
    pub fn fail(self, error: CallError) {
        self.answer(Err(error));
    }

    /// A reply for a message that is only encoded: the answer comes back through the session.
    pub(crate) fn nowhere() -> Self {
        Self { to: None }
    }

    /// The reply to a call that came over the wire, which `encode` appends.
    #[doc(hidden)]
    pub fn encoded(
        to: ReplyTo,
        encode: fn(&R, &mut Envelope) -> Result<(), postcard::Error>,
    ) -> Self {
        Self { to: to.0.map(|remote| To::Remote(Box::new((remote, encode)))) }
    }

    /// A reply, and the receiver of its answer.
    pub(crate) fn pair() -> (Self, oneshot::Receiver<Answer<R>>) {
        let (sender, receiver) = oneshot::channel();
        (Self { to: Some(To::Local(sender)) }, receiver)
    }
}

impl<R: Serialize + 'static> Reply<R> {
    /// Creates the reply handle for a call from another node.
    pub fn remote(to: ReplyTo) -> Self {
        Self::encoded(to, wire::append_argument::<R>)
    }
}

impl<R> Drop for Reply<R> {
    /// Wakes the caller if the reply was not sent.
    fn drop(&mut self) {
        if let Some(To::Local(sender)) = self.to.take() {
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

/// The reply of one call from another node.
pub(crate) struct RemoteReply(pub(crate) Arc<CallBack>);

/// Shared by the reply and the session reader that delivers its call.
pub(crate) struct CallBack {
    peer: Arc<Peer>,
    call: CallRef,
    callee: Arc<dyn AnyCell>,
    arrived: Instant,
    deadline: Instant,
    /// [`Peer::breaks`] when the call came.
    breaks: u64,
    state: Mutex<BackState>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BackState {
    /// The call is being decoded and enqueued. If that fails, the session reader answers.
    Arriving,
    /// The call is in the mailbox. If its reply is dropped unsent, the caller gets an error when the actor
    /// has ended.
    Enqueued,
    Sent,
    Dropped,
}

impl CallBack {
    pub(crate) fn new(
        peer: Arc<Peer>,
        call: CallRef,
        callee: Arc<dyn AnyCell>,
        time_left: Duration,
    ) -> Arc<Self> {
        let (breaks, state) = (peer.breaks(), Mutex::new(BackState::Arriving));
        let arrived = Instant::now();
        Arc::new(Self { peer, call, callee, arrived, deadline: arrived + time_left, breaks, state })
    }

    pub(crate) fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    fn is_given_up(&self) -> bool {
        let now = Instant::now();
        let is_in_doubt = || self.peer.session().is_some_and(|it| it.outlet.is_in_doubt());
        // The breaks last: they rise before a session that was in doubt is gone.
        self.deadline <= now
            || (self.arrived + STANDSTILL_MIN <= now && is_in_doubt())
            || self.breaks != self.peer.breaks()
    }

    /// Notes that the call is in the mailbox. Its reply may have been dropped already.
    pub(crate) fn enqueued(self: &Arc<Self>) {
        let before = {
            let mut state = self.state.lock();
            let before = *state;
            if before == BackState::Arriving {
                *state = BackState::Enqueued;
            }
            before
        };
        if before == BackState::Dropped {
            self.tell_when_ended();
        }
    }

    /// Answers with an error on behalf of the callee. This fails only if the session is lost, which the
    /// caller notices by itself.
    pub(crate) fn refuse(&self, error: CallError) {
        self.refuse_by(self.callee.core().lane(), error);
    }

    fn refuse_by(&self, lane: LaneKey, error: CallError) {
        // Peers that are older than `TooLarge` cannot decode it, and it is not meant for answers.
        let is_new = matches!(error, CallError::TooLarge { .. });
        let error = if is_new { CallError::BadMessage(error.to_string()) } else { error };
        let header = Header::ReplyError { call: self.call, error };
        let _ = self.peer.answer(lane, &header, &mut |_| Ok(()));
    }

    fn tell_when_ended(self: &Arc<Self>) {
        let (late, deadline) = (Arc::clone(self), self.deadline);
        self.callee.core().on_end(
            Box::new(move |reason| late.refuse(CallError::Down(reason.clone()))),
            Box::new(move || Instant::now() >= deadline),
        );
    }
}

impl RemoteReply {
    fn fail(self, error: CallError) {
        *self.0.state.lock() = BackState::Sent;
        self.0.refuse_by(LaneKey::of_sender(), error);
    }

    fn send(self, encode: PutPayload<'_>) {
        let (back, lane) = (&self.0, LaneKey::of_sender());
        *back.state.lock() = BackState::Sent;
        let header = Header::Reply { call: back.call };
        let sent = back.peer.answer(lane, &header, encode);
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
            if before != BackState::Sent {
                *state = BackState::Dropped;
            }
            before
        };
        if before == BackState::Enqueued {
            self.0.tell_when_ended();
        }
    }
}

impl fmt::Debug for RemoteReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteReply").field(&self.0.peer).field(&self.0.call).finish()
    }
}
