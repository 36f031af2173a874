//! Decodes messages from other nodes, and puts them into the actor's mailbox.
//!
//! A full mailbox normally still accepts these messages, and the returned `Verdict` asks for the sending node to be *paused*:
//! that node must stop sending to this receiver. Nobody is paused for a group's broadcast, or if the actor's overflow policy
//! drops messages. In those cases, the overflow policy applies to each message.

use std::sync::Arc;

use crate::actor::Actor;
use crate::actor::cell::{ActorCell, ActorRecord};
use crate::call::reply::{RemoteCall, RemoteReply, ReplyTo};
use crate::codec::{Check, Encoding, MethodKey};
use crate::diagnostics::problems::Loss;
use crate::error::CallError;
use crate::interface::table::Found;
use crate::mailbox::{Arrival, Arrived, Item, Origin, Overflow, Verdict};
use crate::message::erased::{self, ActorType, AnyMessage, DECODERS_PER_METHOD};
use crate::node::Node;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::decoding::{self, Source};
use crate::remote::evolving::Resolved;
use crate::remote::peer::Peer;
use crate::routing::dead_letters::DeadLetterReason;

const LOG_TARGET: &str = "starlings_runtime::life::arrival";

/// The end of the error text for a message to a method that the actor does not have.
pub(crate) const NO_SUCH_METHOD: &str =
    "has no method with this name and signature on the receiving node";

/// An encoded message: its method and its arguments.
#[derive(Clone, Copy)]
pub(crate) struct EncodedMessage<'a> {
    pub(crate) key: MethodKey,
    /// Hashes of the method's types, which show whether both nodes define the method alike. The check is empty if the sender
    /// has already compared it with the methods that this node announced when the session opened.
    pub(crate) check: Check<'a>,
    pub(crate) payload: &'a [u8],
}

/// Encoded messages from one peer to one actor.
pub(crate) struct Delivery<'a> {
    source: Source<'a>,
    casts: &'a [EncodedMessage<'a>],
    /// The reply handle, if this delivery is a call. `casts` then holds only that call.
    back: Option<RemoteReply>,
    /// The receiver to which the peer must stop sending if the mailbox is full. If `None`, the overflow policy applies.
    paused: Option<ReceiverKey>,
    /// Called for each message that is not accepted.
    on_refused: &'a mut dyn FnMut(CallError),
}

/// A callback that decodes a message's arguments with the decoder at the given index, and stores the message.
type Decode<'a> = &'a mut dyn FnMut(usize, &[u8], ReplyTo) -> Result<(), postcard::Error>;

impl<A: Actor> ActorCell<A> {
    /// Decodes the messages of `delivery`, and appends them to the mailbox.
    pub(crate) fn accept(&self, delivery: &mut Delivery<'_>) -> Verdict {
        let is_call = delivery.back.is_some();
        let mut messages = Arrived::with_capacity(delivery.casts.len());
        let bytes = delivery.decode(ActorType::of::<A>(), &mut |method, payload, reply| {
            messages.push(Item::new(erased::decode::<A>(method, payload, reply)?, self.baggage()));
            Ok(())
        });

        let Some(key) = delivery.paused else {
            // A delivery that cannot pause its sender has a single message, to which the overflow policy applies.
            if let Some(item) = messages.pop()
                && let Some(message) = item.into_message()
                && let Err(refused) = self.offer(message, delivery.origin(bytes))
            {
                (delivery.on_refused)(self.refused(refused).into());
            }
            return Verdict::Go;
        };

        let arrival = Arrival {
            peer: delivery.source.from,
            key,
            bytes,
            casts: delivery.casts,
            is_call,
            actor: ActorType::of::<A>(),
        };
        let verdict = self.mailbox.push_arrived(&mut messages, &arrival);
        delivery.refuse_unaccepted(messages.len());
        verdict
    }
}

impl Delivery<'_> {
    /// Tells broadcasts from other messages. The source of a broadcast is always the local node, which passes it to the
    /// group's local members even if another node has sent it.
    #[inline]
    fn origin(&self, bytes: usize) -> Origin {
        if self.source.from.is_own() {
            Origin::Broadcast { bytes }
        } else {
            Origin::Remote { bytes }
        }
    }

    /// Decodes the messages, and returns the number of bytes that count against the mailbox's limit.
    fn decode(&mut self, actor: &ActorType, keep: Decode<'_>) -> usize {
        decoding::decode_from(self.source, || {
            // The `RemoteCall` is counted too, so that even a call without arguments accounts for the memory of its answer.
            let mut bytes = if self.back.is_some() { size_of::<RemoteCall>() } else { 0 };
            for cast in self.casts {
                match decode(actor, *cast, self.back.take(), keep) {
                    Ok(()) => bytes += cast.payload.len(),
                    Err(error) => (self.on_refused)(error),
                }
            }
            bytes
        })
    }

    #[inline]
    fn refuse_unaccepted(&mut self, count: usize) {
        for _ in 0..count {
            (self.on_refused)(CallError::NoProc);
        }
    }
}

impl dyn ActorRecord {
    /// Decodes and enqueues casts, in order. Casts that cannot be decoded are counted and dropped.
    ///
    /// If `to` is `None`, the sender cannot be paused, so casts that overflow the mailbox are counted and dropped too.
    pub(crate) fn take_casts(
        &self,
        source: Source<'_>,
        to: Option<ReceiverKey>,
        casts: &[EncodedMessage<'_>],
    ) -> Verdict {
        let paused = if self.drops_messages() { None } else { to };
        let on_refused = &mut |error| self.note_refused(source, &error);
        if paused.is_some() {
            return self.accept(&mut Delivery { source, casts, back: None, paused, on_refused });
        }

        for casts in casts.chunks(1) {
            self.accept(&mut Delivery { source, casts, back: None, paused, on_refused });
        }
        Verdict::Go
    }

    /// Decodes and enqueues a call. Errors are sent to the caller.
    pub(crate) fn take_call(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        call: EncodedMessage<'_>,
        back: &Arc<RemoteCall>,
    ) -> Verdict {
        match self.take_one(source, to, call, Some(RemoteReply { call: Arc::clone(back) })) {
            Ok(verdict) => {
                back.enqueued();
                verdict
            }
            Err(error) => {
                back.refuse(error);
                Verdict::Go
            }
        }
    }

    /// Decodes and enqueues a cast whose sender wants it back if the mailbox is closed. Returns `None` in that case.
    pub(crate) fn take_returnable(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: EncodedMessage<'_>,
    ) -> Option<Verdict> {
        let error = match self.take_one(source, to, cast, None) {
            Ok(verdict) => return Some(verdict),
            Err(CallError::NoProc) => return None,
            Err(error) => error,
        };

        if let CallError::BadMessage(why) = &error
            && let Some(handoff) = self.core().handoff()
        {
            source.node.counters().note_refused();
            let reason = DeadLetterReason::BadMessage(why.clone());
            source.node.report_dead_letter(handoff.recipient(), "", &reason);
        } else {
            self.note_refused(source, &error);
        }
        Some(Verdict::Go)
    }

    #[inline]
    fn take_one(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: EncodedMessage<'_>,
        back: Option<RemoteReply>,
    ) -> Result<Verdict, CallError> {
        let paused = if self.drops_messages() { None } else { Some(to) };
        let mut refusal = None;
        let on_refused = &mut |error| refusal = Some(error);
        let verdict =
            self.accept(&mut Delivery { source, casts: &[cast], back, paused, on_refused });

        match refusal {
            Some(error) => Err(error),
            None => Ok(verdict),
        }
    }

    /// Whether the overflow policy drops messages. Under any other policy, a full mailbox still accepts messages from other
    /// nodes, and tells their senders to pause.
    fn drops_messages(&self) -> bool {
        matches!(self.actor_type().overflow, Overflow::DropOldest | Overflow::DropNewest)
    }

    #[cold]
    fn note_refused(&self, source: Source<'_>, error: &CallError) {
        source.node.counters().note_refused();
        let peer = &source.from.instance().node;
        // A full mailbox has reported the loss itself.
        if *error == CallError::NoProc {
            self.report_loss(Loss::Exiting, 1, &format_args!("sent by {peer}"));
        } else if *error != CallError::Overloaded {
            self.report_loss(Loss::BadMessage, 1, &format_args!("sent by {peer}: {error}"));
        }

        let pid = self.core().pid();
        tracing::debug!(target: LOG_TARGET, node = %source.node.name(), %pid, %error, "dropped a cast from another node");
    }
}

/// Decodes a cast without putting it into a mailbox. The cast was returned by a peer, or comes from a backlog of messages.
pub(crate) fn decode_cast(
    actor: &ActorType,
    node: &Node,
    from: &Arc<Peer>,
    cast: EncodedMessage<'_>,
) -> Result<Box<dyn AnyMessage>, CallError> {
    let mut message = None;
    let keep: Decode<'_> = &mut |method, payload, _| {
        message = Some((actor.decode)(method, payload)?);
        Ok(())
    };
    decoding::decode_from(Source { node, from }, || decode(actor, cast, None, keep))?;
    message.ok_or(CallError::NoProc)
}

#[inline]
fn decode(
    actor: &ActorType,
    cast: EncodedMessage<'_>,
    back: Option<RemoteReply>,
    keep: Decode<'_>,
) -> Result<(), CallError> {
    let Some(Found { among, first, resolved }) = actor.resolve(cast) else {
        return Err(CallError::BadMessage(format!("{} {NO_SUCH_METHOD}", (actor.name)())));
    };

    let Resolved { mut index, encoding, arguments } = resolved;
    // Each method has two decoders: one for its declared encoding, and one that reads the arguments by position. An actor or
    // interface lists all its declared decoders first, and then the positional decoders.
    index += first * DECODERS_PER_METHOD;
    if encoding == Encoding::Positional {
        index += (among.methods)().len();
    }
    if encoding != Encoding::Declared
        && let Some(back) = &back
    {
        back.call.set_encoding(encoding);
    }
    decoding::decode_value(|| keep(index, arguments, ReplyTo(back)))
        .map_err(|error| CallError::BadMessage(format!("cannot decode the arguments: {error}")))
}
