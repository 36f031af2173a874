//! A call without its types, so that the code which routes it is compiled only once.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::KeepOpen;
use super::sent::Detached;
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord};
use crate::call::no_deadline::DropWatch;
use crate::call::open_calls::OpenCall;
use crate::call::reply::Reply;
use crate::call::tracking::{CallRole, may_answer_later};
use crate::call::{DecodeReply, PendingCall};
use crate::error::CallError;
use crate::interface::adapter::Adapter;
use crate::locator::relay::HostRequest;
use crate::message::erased::{ActorType, AnyMessage, Typed};
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::routing::sent_calls::SentCall;

/// A call of any type, which can be sent to one instance after another.
pub(super) trait AnyCall: Send {
    fn message(&self) -> &dyn AnyMessage;

    /// Whether the method can defer its reply.
    fn may_answer_later(&self) -> bool;

    /// Whether a full mailbox cannot refuse the call.
    fn outlasts_overload(&self) -> bool;

    /// Returns `None` if the caller awaits the call, and so sends no further messages meanwhile.
    fn sent(&self) -> Option<&SentCall>;

    fn opens_stream(&self) -> bool;

    /// Lets a reply that is a stream count as an open call.
    fn keep_open(&mut self, open: OpenCall);

    /// Sends the call through the host of its key. Returns whether the request was sent.
    fn send_relayed(&mut self, request: &HostRequest, timeout: Duration) -> bool;

    /// Moves the message into the mailbox. It comes back with the answer `NoProc` if the actor does not handle it.
    /// If the actor has a wrong type, nothing is sent, and the answer is a final `NoProc`.
    fn send_local(&mut self, to: Arc<dyn ActorRecord>, timeout: Duration);

    /// After `NoProc`, returns whether the call can be sent again. A remote attempt leaves the message here, and a local actor
    /// may give it back.
    fn take_back(&mut self) -> bool;

    /// Sends an encoded copy of the message. If this fails, nothing was sent.
    fn send_remote(
        &mut self,
        to: &AnyPid,
        timeout: Duration,
        role: CallRole,
    ) -> Result<(), CallError>;

    /// Polls the answer to the latest attempt, and keeps a reply.
    fn poll(&mut self, task: &mut Context<'_>) -> Poll<Result<(), CallError>>;
}

pub(super) struct TypedCall<A: Actor, R> {
    pub(super) message: Typed<A>,
    pub(super) decode: DecodeReply<R>,
    /// The latest attempt.
    pub(super) pending: Option<PendingCall<R>>,
    /// Set if the message was wrapped for a local implementer of its interface.
    pub(super) adapter: Option<&'static dyn Adapter>,
    pub(super) reply: Option<R>,
    /// Only a call through a [`Ref::without_deadline`](crate::Ref::without_deadline) has one.
    pub(super) watch: Option<Box<DropWatch>>,
    pub(super) detached: Option<Box<Detached>>,
    pub(super) keep_open: Option<KeepOpen<R>>,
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

    fn sent(&self) -> Option<&SentCall> {
        Some(&self.detached.as_ref()?.sent)
    }

    fn opens_stream(&self) -> bool {
        self.keep_open.is_some()
    }

    fn keep_open(&mut self, open: OpenCall) {
        if let Some(keep_open) = self.keep_open
            && let Some(reply) = &mut self.reply
        {
            keep_open(reply, open);
        }
    }

    fn send_relayed(&mut self, request: &HostRequest, timeout: Duration) -> bool {
        self.pending = request.send(self.decode, timeout, self.message.called());
        self.pending.is_some()
    }

    fn send_local(&mut self, to: Arc<dyn ActorRecord>, timeout: Duration) {
        let (reply, answer) = Reply::<R>::returnable_pair(to.core().pid().serial());
        if let Some(field) = self.message.reply()
            && let Some(field) = (field as &mut dyn Any).downcast_mut()
        {
            *field = reply;
        }
        if const { A::PROXY_FOR.is_some() } {
            self.adapter = to.actor_type().adapter_for(ActorType::of::<A>());
        }

        if self.outlasts_overload() && to.actor_type().accepts(ActorType::of::<A>()) {
            if let Some(detached) = &mut self.detached
                && A::defers_reply(self.message.get())
                && let Some(field) = self.message.reply()
                && let Some(field) = (field as &mut dyn Any).downcast_mut::<Reply<R>>()
            {
                detached.caller = Some(field.attach_caller());
            }
            self.pending = Some(PendingCall::local_exempt(to, &mut self.message, answer, timeout));
        } else if const { A::PROXY_FOR.is_some() }
            && let Some(adapter) = self.adapter
        {
            let caller = self.detached.as_mut().map(|detached| &mut detached.caller);
            self.pending =
                Some(PendingCall::adapted(to, adapter, &mut self.message, answer, timeout, caller));
        } else if let Some(cell) = ActorCell::<A>::downcast(to) {
            let caller = self.detached.as_mut().map(|detached| &mut detached.caller);
            self.pending =
                Some(PendingCall::local(cell, self.message.take(), answer, timeout, caller));
        } else {
            self.pending = None;
        }
    }

    fn take_back(&mut self) -> bool {
        let Some(mut pending) = self.pending.take() else { return false };
        if let Some(mut returned) = pending.take_returned() {
            match self.adapter {
                Some(adapter) => adapter.restore(&mut *returned, &mut self.message),
                None => self.message = Typed::new(Typed::<A>::take_from(&mut *returned)),
            }
        }
        self.message.is_present()
    }

    fn send_remote(
        &mut self,
        to: &AnyPid,
        timeout: Duration,
        role: CallRole,
    ) -> Result<(), CallError> {
        let lane = match self.sent() {
            Some(sent) => sent.lane,
            None => LaneKey::of_sender(),
        };
        self.pending =
            Some(PendingCall::remote(to, lane, &self.message, self.decode, timeout, role)?);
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

        let answer = match &mut self.watch {
            None => ready!(Pin::new(pending).poll(task)),
            Some(watch) => ready!(pending.poll_without_deadline(watch, task)),
        };
        self.reply = Some(answer?);
        Poll::Ready(Ok(()))
    }
}
