//! Messages from other nodes: decoded, and put into the actor's mailbox.

use std::sync::Arc;

use crate::actor::{Actor, Method, Wire};
use crate::error::CallError;
use crate::life::cell::ActorCell;
use crate::message::mailbox::{Arrival, Item, Overflow, Verdict};
use crate::message::queue::Queue;
use crate::message::reply::{CallBack, RemoteReply, ReplyTo};
use crate::node::Node;
use crate::pid::AnyPid;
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
    /// Empty if the sender has compared it with this node's greeting.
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
            casts.iter().for_each(|cast| self.take_here(source, *cast));
            return Verdict::Go;
        }
        let (mut messages, mut bytes) = (Vec::with_capacity(casts.len()), 0);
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
            (0..closed.len()).for_each(|_| self.note_refused(source, &CallError::NoProc));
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
        back: &Arc<CallBack>,
    ) -> Verdict {
        // Counted for a call without arguments too, since its answer needs memory.
        let bytes = call.payload.len() + size_of::<CallBack>();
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
                self.note_refused(source, &error);
                if let (CallError::BadMessage(why), Some(handoff)) = (error, self.core().handoff())
                {
                    handoff.report_dead_letter(source.node, "", &DeadLetterReason::BadMessage(why));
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

    /// Decodes and enqueues a cast. A cast that does not decode, or that meets a full mailbox, is counted and
    /// dropped.
    pub(super) fn take_here(&self, source: Source<'_>, cast: Cast<'_>) {
        let take = |message| self.push_sized(message, cast.payload.len());
        let outcome = decoding::decode_from(source, || Ok(decode::<A, _>(cast, None, take)??));
        if let Err(error) = outcome {
            self.note_refused(source, &error);
        }
    }

    fn note_refused(&self, source: Source<'_>, error: &CallError) {
        note_refused(source, self.core().pid(), error);
    }
}

/// Decodes a cast that did not arrive for a mailbox: one that was returned, or inherited.
pub(crate) fn decode_cast<A: Actor>(
    node: &Node,
    from: &Arc<Peer>,
    cast: Cast<'_>,
) -> Result<A::Message, CallError> {
    decoding::decode_from(Source { node, from }, || decode::<A, _>(cast, None, |message| message))
}

/// Decodes a message, and passes it on from where it lies: each further move of it costs measurable time.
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
fn note_refused(source: Source<'_>, pid: &AnyPid, error: &CallError) {
    source.node.counters().note_refused();
    tracing::debug!(node = %source.node.name(), %pid, %error, "dropped a cast from another node");
}

fn methods<A: Actor>() -> &'static [Method] {
    A::wire().map_or(&[], |wire| (wire.methods)())
}

/// Whether the overflow policy drops messages. With any other policy a full mailbox takes messages from other
/// nodes, and their senders are paused.
fn drops<A: Actor>() -> bool {
    matches!(A::OVERFLOW, Overflow::DropOldest | Overflow::DropNewest)
}
