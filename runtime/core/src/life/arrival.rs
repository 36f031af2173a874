//! Decodes messages from other nodes, and puts them into the actor's mailbox.

use std::sync::Arc;

use crate::actor::{Actor, Method, Wire};
use crate::error::CallError;
use crate::life::cell::{ActorCell, AnyCell};
use crate::message::mailbox::{Arrival, Item, Overflow, Verdict};
use crate::message::queue::Queue;
use crate::message::reply::{RemoteCall, RemoteReply, ReplyTo};
use crate::node::Node;
use crate::node::problems::Loss;
use crate::remote::decoding::{self, Source};
use crate::remote::fingerprint::Checks;
use crate::remote::pause::ReceiverKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{Check, MethodKey};
use crate::routing::dead_letters::DeadLetterReason;

/// An encoded message: its method and its arguments.
#[derive(Clone, Copy)]
pub(crate) struct Cast<'a> {
    pub(crate) key: MethodKey,
    /// The method's schema check. It is empty if the sender has already compared it with this node's greeting.
    pub(crate) check: Check<'a>,
    pub(crate) payload: &'a [u8],
}

impl<A: Actor> ActorCell<A> {
    /// Decodes and enqueues casts, in order. Casts that do not decode are counted and dropped.
    pub(super) fn take_casts(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        casts: &[Cast<'_>],
    ) -> Verdict {
        if drops::<A>() {
            for cast in casts {
                self.take_or_drop(source, *cast);
            }
            return Verdict::Go;
        }
        let mut messages = Vec::with_capacity(casts.len());
        let mut bytes = 0;
        decoding::decode_from(source, || {
            for cast in casts {
                let take = |message| messages.push(Item::new(message, self.trace()));
                match decode::<A, _>(*cast, None, take) {
                    Ok(()) => bytes += cast.payload.len(),
                    Err(error) => self.note_refused(source, &error),
                }
            }
        });
        if messages.is_empty() {
            return Verdict::Go;
        }
        let arrival = Arrival { peer: source.from, key: to, bytes, methods: methods::<A> };
        self.mailbox.push_arrived(messages.into_iter(), &arrival).unwrap_or_else(|closed| {
            for _ in 0..closed.len() {
                self.note_refused(source, &CallError::NoProc);
            }
            drop(Queue::from_iter(closed));
            Verdict::Go
        })
    }

    /// Decodes and enqueues a call. Errors are sent to the caller.
    pub(super) fn take_call(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        call: Cast<'_>,
        back: &Arc<RemoteCall>,
    ) -> Verdict {
        // The `RemoteCall` is counted too, so that even a call without arguments accounts for the memory of its answer.
        let bytes = call.payload.len() + size_of::<RemoteCall>();
        let take = |message| self.push_from(source, to, message, bytes);
        let reply = Some(RemoteReply(Arc::clone(back)));
        match decoding::decode_from(source, || decode::<A, _>(call, reply, take)?) {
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
    pub(super) fn take_returnable(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        cast: Cast<'_>,
    ) -> Option<Verdict> {
        let take = |message| self.push_from(source, to, message, cast.payload.len());
        match decoding::decode_from(source, || decode::<A, _>(cast, None, take)) {
            Ok(Ok(verdict)) => Some(verdict),
            Ok(Err(CallError::NoProc)) => None,
            Ok(Err(error)) | Err(error) => {
                if let (CallError::BadMessage(why), Some(handoff)) = (&error, self.core().handoff())
                {
                    source.node.counters().note_refused();
                    let reason = DeadLetterReason::BadMessage(why.clone());
                    handoff.report_dead_letter(source.node, "", &reason);
                } else {
                    self.note_refused(source, &error);
                }
                Some(Verdict::Go)
            }
        }
    }

    #[inline]
    fn push_from(
        &self,
        source: Source<'_>,
        to: ReceiverKey,
        message: A::Message,
        bytes: usize,
    ) -> Result<Verdict, CallError> {
        if drops::<A>() {
            self.push_sized(message, bytes)?;
            return Ok(Verdict::Go);
        }
        let arrival = Arrival { peer: source.from, key: to, bytes, methods: methods::<A> };
        let message = std::iter::once(Item::new(message, self.trace()));
        self.mailbox.push_arrived(message, &arrival).map_err(|closed| {
            drop(Queue::from_iter(closed));
            CallError::NoProc
        })
    }

    /// Decodes and enqueues a cast. If the cast does not decode or the mailbox is full, the cast is counted and
    /// dropped.
    pub(super) fn take_or_drop(&self, source: Source<'_>, cast: Cast<'_>) {
        let take = |message| self.push_sized(message, cast.payload.len());
        let outcome = decoding::decode_from(source, || Ok(decode::<A, _>(cast, None, take)??));
        if let Err(error) = outcome {
            self.note_refused(source, &error);
        }
    }

    #[cold]
    fn note_refused(&self, source: Source<'_>, error: &CallError) {
        note_refused(source, self, error);
    }
}

/// Decodes a cast that is not addressed to a mailbox, because a peer has returned it or it comes from a backlog.
pub(crate) fn decode_cast<A: Actor>(
    node: &Node,
    from: &Arc<Peer>,
    cast: Cast<'_>,
) -> Result<A::Message, CallError> {
    decoding::decode_from(Source { node, from }, || decode::<A, _>(cast, None, |message| message))
}

/// Decodes a message and passes it to `take` instead of returning it, because each extra move costs measurable time.
#[inline]
fn decode<A: Actor, T>(
    Cast { key, check, payload }: Cast<'_>,
    back: Option<RemoteReply>,
    take: impl FnOnce(A::Message) -> T,
) -> Result<T, CallError> {
    let wire: Wire<A> = A::wire().ok_or(CallError::NoProc)?;
    let method = (wire.methods)().iter().position(|method| method.key == key);
    let agrees = |method: &usize| {
        check.0.is_empty() || check.agrees_with(Checks::method((wire.checks)(), *method))
    };
    let Some(method) = method.filter(agrees) else {
        return Err(CallError::BadMessage(format!(
            "{} has no method with this name and signature on the receiving node",
            wire.name
        )));
    };
    decoding::decode_value(|| Ok(take((wire.decode)(method, payload, ReplyTo(back))?)))
        .map_err(|error| CallError::BadMessage(format!("cannot decode the arguments: {error}")))
}

#[cold]
fn note_refused(source: Source<'_>, cell: &dyn AnyCell, error: &CallError) {
    source.node.counters().note_refused();
    let peer = &source.from.instance().node;
    // A full mailbox has reported the loss itself.
    if *error == CallError::NoProc {
        cell.report_loss(Loss::Exiting, 1, &format_args!("sent by {peer}"));
    } else if *error != CallError::Overloaded {
        cell.report_loss(Loss::BadMessage, 1, &format_args!("sent by {peer}: {error}"));
    }
    let pid = cell.core().pid();
    tracing::debug!(node = %source.node.name(), %pid, %error, "dropped a cast from another node");
}

fn methods<A: Actor>() -> &'static [Method] {
    A::wire().map_or(&[], |wire| (wire.methods)())
}

/// Whether the overflow policy drops messages. Under any other policy, a full mailbox still accepts messages from other
/// nodes, and tells their senders to pause.
fn drops<A: Actor>() -> bool {
    matches!(A::OVERFLOW, Overflow::DropOldest | Overflow::DropNewest)
}
