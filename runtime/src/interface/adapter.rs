//! The conversions between the messages of an interface's proxy and those of one implementer.

use std::any::Any;
use std::marker::PhantomData;
use std::sync::Arc;

use super::{Implements, Referent};
use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord};
use crate::call::full_mailbox::Pushing;
use crate::call::reply::{AnyReply, ReplyTo};
use crate::call::tracking::{CallRole, Tracking};
use crate::codec::envelope::Envelope;
use crate::codec::{Encoding, WireError};
use crate::error::CastError;
use crate::mailbox::{AnyMailbox, Baggage, Refused};
use crate::message::erased::{self, AnyMessage, Typed, other_type};

/// In these methods, `message` is a [`Typed`] message of the proxy, and `wrapped` is one of the implementer.
pub(crate) trait Adapter: Sync {
    fn wrap(&self, message: &mut dyn Any) -> Box<dyn AnyMessage>;

    /// Moves the content of `wrapped` back into `message`.
    fn restore(&self, wrapped: &mut dyn Any, message: &mut dyn Any);

    /// See [`AnyMessage::offer`].
    fn offer(&self, message: &mut dyn Any, to: &dyn ActorRecord) -> Result<(), Refused<()>>;

    /// See [`ActorCell::push_call`]. `on_deferred` is called first if the implementer's handler takes the `Reply`.
    fn push_call(
        &self,
        message: &mut dyn Any,
        to: Arc<dyn ActorRecord>,
        on_deferred: &mut dyn FnMut(&mut dyn AnyReply),
    ) -> PushedCall;

    fn encode(
        &self,
        wrapped: &dyn AnyMessage,
        encoding: Encoding,
        out: &mut Envelope,
    ) -> Result<(), WireError>;

    /// Decodes a message of the proxy into `wrapped`.
    fn decode(
        &self,
        method: usize,
        payload: &[u8],
        reply: ReplyTo,
        wrapped: &mut dyn Any,
    ) -> Result<(), WireError>;
}

pub(crate) struct PushedCall {
    pub(crate) outcome: Result<Option<Pushing>, CastError>,
    pub(crate) tracking: Tracking,
}

/// A message that is wrapped while it waits for room. Unless a mailbox takes it, it is restored, even if the wait is cancelled.
pub(crate) struct Lent<'a> {
    adapter: &'static dyn Adapter,
    message: &'a mut dyn AnyMessage,
    wrapped: Box<dyn AnyMessage>,
    is_pushed: bool,
}

pub(super) struct AdapterOf<A, I: ?Sized>(pub(super) PhantomData<fn(A, &I)>);

impl<'a> Lent<'a> {
    pub(crate) fn new(adapter: &'static dyn Adapter, message: &'a mut dyn AnyMessage) -> Self {
        Self { adapter, wrapped: adapter.wrap(message), message, is_pushed: false }
    }

    /// See [`AnyMailbox::push_when_room`].
    pub(crate) async fn push_when_room(
        &mut self,
        to: &AnyMailbox,
        baggage: Option<Box<Baggage>>,
    ) -> bool {
        self.is_pushed = to.push_when_room(&mut *self.wrapped, baggage).await;
        self.is_pushed
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        if !self.is_pushed {
            self.adapter.restore(&mut *self.wrapped, self.message);
        }
    }
}

impl<A: Implements<I>, I: ?Sized + Referent<Actor: Actor>> AdapterOf<A, I> {
    #[inline]
    fn take_wrapped(message: &mut dyn Any) -> A::Message {
        A::wrap(Typed::<I::Actor>::take_from(message))
    }
}

impl<A: Implements<I>, I: ?Sized + Referent<Actor: Actor>> Adapter for AdapterOf<A, I> {
    fn wrap(&self, message: &mut dyn Any) -> Box<dyn AnyMessage> {
        Box::new(Typed::<A>::new(Self::take_wrapped(message)))
    }

    fn restore(&self, wrapped: &mut dyn Any, message: &mut dyn Any) {
        let Some(inner) = A::into_wrapped(Typed::<A>::take_from(wrapped)) else { other_type() };
        Typed::<I::Actor>::put_into(message, inner);
    }

    fn offer(&self, message: &mut dyn Any, to: &dyn ActorRecord) -> Result<(), Refused<()>> {
        let mut wrapped = Typed::<A>::new(Self::take_wrapped(message));
        let offered = wrapped.offer(to);
        if offered.is_err() {
            self.restore(&mut wrapped, message);
        }
        offered
    }

    fn push_call(
        &self,
        message: &mut dyn Any,
        to: Arc<dyn ActorRecord>,
        on_deferred: &mut dyn FnMut(&mut dyn AnyReply),
    ) -> PushedCall {
        let Some(cell) = ActorCell::<A>::downcast(to) else { other_type() };
        let mut wrapped = Self::take_wrapped(message);
        if A::defers_reply(&wrapped)
            && let Some(reply) = A::reply_of(&mut wrapped)
        {
            on_deferred(reply);
        }

        let tracking = Tracking::local(&cell, &wrapped, CallRole::Attempt, true);
        PushedCall { outcome: cell.push_call(wrapped), tracking }
    }

    fn encode(
        &self,
        wrapped: &dyn AnyMessage,
        encoding: Encoding,
        out: &mut Envelope,
    ) -> Result<(), WireError> {
        let Some(typed) = (wrapped as &dyn Any).downcast_ref::<Typed<A>>() else { other_type() };
        let Some(inner) = A::as_wrapped(typed.get()) else { other_type() };
        erased::encode::<I::Actor>(inner, wrapped, encoding, out)
    }

    fn decode(
        &self,
        method: usize,
        payload: &[u8],
        reply: ReplyTo,
        wrapped: &mut dyn Any,
    ) -> Result<(), WireError> {
        let inner = erased::decode::<I::Actor>(method, payload, reply)?;
        Typed::<A>::put_into(wrapped, A::wrap(inner));
        Ok(())
    }
}
