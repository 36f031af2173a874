//! The receiving side of a session with another node.
//!
//! The transport opens a session through [`Ingress`], and then delivers the peer's envelopes to the resulting [`SessionIngress`].
//! An envelope is a header and a payload. `on_header` dispatches on the header: casts and calls go to an actor's mailbox, replies
//! go to the waiting caller, and the other kinds go to the modules that implement them.

mod opening;
mod session_events;
mod signals;
mod spawns;

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;

use crate::actor::cell::AnyCell;
use crate::call::Failed;
use crate::call::reply::RemoteCall;
use crate::codec::envelope::Envelope;
use crate::codec::{self, Check, MethodKey, MethodRef};
use crate::error::CallError;
use crate::function::error::RunError;
use crate::function::registered;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::admission;
use crate::remote::answer::WakeBatch;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::Source;
use crate::remote::delivery::EncodedMessage;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};
use crate::routing::returns::ReturnAddress;
use crate::supervisor::report_drained;
pub use opening::Ingress;

/// The error for an envelope or a greeting that cannot be decoded. The session that it arrived on must be closed with
/// [`DownReason::ProtocolError`](crate::DownReason::ProtocolError). Nothing else is affected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProtocolViolation(pub String);

/// The receiving side of one session.
#[derive(Debug)]
pub struct SessionIngress {
    node: Node,
    peer: Arc<Peer>,
    /// Whether the peer is a hidden node, such as a shell.
    hidden: bool,
    /// Cleared by the first call of `down`.
    is_open: Mutex<bool>,
}

impl SessionIngress {
    /// Dispatches an envelope of any kind.
    ///
    /// `check` is the sender's fingerprint of a method's types, which detects incompatible builds. `wakes` collects the callers
    /// whose replies have arrived, so that they are woken together. In a header, `to` and `from` identify actors on their
    /// nodes, and `call` pairs a request with its reply.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of envelope")]
    pub(super) fn on_header(
        &self,
        header: Header,
        check: Check<'_>,
        payload: &[u8],
        wakes: &mut WakeBatch<'_>,
    ) -> Result<(), ProtocolViolation> {
        // A node that does not trust its peers restricts what they may send. `admit` answers the requests that it refuses.
        if !admission::admit(self.source(), &header) {
            return Ok(());
        }

        match header {
            // Messages for actors.
            Header::Cast { to, method } => {
                let cast = [EncodedMessage { key: self.method(method)?, check, payload }];
                self.on_casts(ReceiverKey::of_actor(to), self.node.cell(to).as_ref(), &cast);
            }
            Header::CastNamed { to, method } => {
                let cast = [EncodedMessage { key: self.method(method)?, check, payload }];
                self.on_casts(ReceiverKey::of_name(&to), self.named(&to).as_ref(), &cast);
            }
            Header::Call { to, method, call, deadline_ms } => {
                let body = EncodedMessage { key: self.method(method)?, check, payload };
                self.on_call(to, body, call, deadline_ms);
            }
            Header::RoutedCast { to, method, back } => {
                let cast = EncodedMessage { key: self.method(method)?, check, payload };
                self.on_routed_cast(to, cast, back);
            }
            // The peer could not deliver a `RoutedCast` of this node, and has sent it back.
            Header::Returned { back, method } => {
                self.peer.on_returned(&self.node, back, method, payload);
            }

            // Replies, and calls in progress.
            Header::Reply { call } => wakes.add(self.on_answer(call, Ok(payload))),
            Header::ReplyError { call, error } => {
                wakes.add(self.on_answer(call, Err(error.into())));
            }
            Header::HandlerError { call, error } => {
                wakes.add(self.on_answer(call, Err(Failed::by_handler(error))));
            }
            Header::Cancel { call } => self.on_cancel(call),
            Header::Pull { stream, call } => self.on_pull(stream, call),

            // Flow control.
            Header::Pause { key } => self.on_pause(ReceiverKey(key))?,
            Header::Resume { key } => self.peer.pauses.resume(ReceiverKey(key)),
            // The peer asks for an empty reply, which arrives after all casts that this node has sent back so far.
            Header::Flush { call } => self.peer.acknowledge(call),

            // Remote spawns.
            Header::Spawn(request) => self.on_spawn(*request, None, check, payload),
            Header::SpawnChild(request, shutdown) => {
                self.on_spawn(*request, Some(shutdown), check, payload);
            }
            Header::Spawned { call, serial } => self.on_spawned(call, serial, wakes),
            Header::SpawnFailed { call, error } => {
                wakes.add(self.on_spawn_outcome(call, Err(error)));
            }

            // Supervision across nodes.
            Header::AwaitStart { call, to } => self.peer.on_await_start(&self.node, to, call),
            Header::AwaitExit { call, to } => self.node.on_await_exit(&self.peer, to, call),
            // The peer asks for a reply once the work that its earlier casts have caused is done.
            Header::AwaitCasts { call, time_left } => {
                self.peer.on_await_casts(&self.node, call, time_left);
            }
            Header::AwaitChildren { call, from, is_stopping } => {
                self.node.on_await_children(&self.peer, from, is_stopping, call);
            }
            // The actor `to` is being drained, and must stop waiting for its children.
            Header::SkipChildren { to } => self.node.skip_children(to),
            Header::IsGroupSupervised { call, group } => {
                self.peer.on_is_group_supervised(&self.node, &group, call);
            }
            Header::ChildRemoved { name } => self.node.on_singleton_removed(&name),
            Header::ChildName { name, change } => self.peer.on_child_name(&self.node, name, change),
            Header::ParentExited { call, from, reason } => self.on_parent_exit(from, reason, call),
            Header::Drained { from, to } => self.on_drained(from, to),

            // Name lookups and remote functions.
            Header::WhereIs { call, name } => self.on_where_is(call, &name),
            Header::Run(request) => registered::on_run(self.source(), request, check, payload),
            Header::RunFailed { call, error } => self.on_run_failed(call, error),

            // The peer's shutdown has three announcements. First, it has begun to drain or to stop its actors.
            Header::Leaving => self.node.on_leaving(&self.peer),
            // The peer is shutting down. It sends this again when its program's actors have stopped.
            Header::Stopping { has_actors } => self.node.on_stopping(&self.peer, has_actors),
            // The peer is about to close the session, and asks for a reply once no `RoutedCast` is in flight to it.
            Header::Farewell { call } => self.peer.on_farewell(&self.node, call),

            // Signals between actors.
            Header::Link { .. }
            | Header::Unlink { .. }
            | Header::UnlinkAck { .. }
            | Header::Exit { .. }
            | Header::Stop { .. }
            | Header::Drain { .. }
            | Header::Kill { .. }
            | Header::Monitor { .. }
            | Header::Demonitor { .. }
            | Header::Down { .. } => self.on_signal(header),

            // These four are prefixes of another header. They never get here, because `remote/batch.rs` removes or rejects them.
            Header::Traced(_)
            | Header::TracedWide(_)
            | Header::TracedFlagged { .. }
            | Header::Followed { .. } => {}
            // This prefix is removed together with the fingerprint that follows it. If it is still here, the envelope is malformed.
            Header::Checked => return Err(missing_fingerprint()),
        }
        Ok(())
    }

    /// Delivers consecutive casts to one receiver. `cell` is `None` if that actor does not exist.
    pub(super) fn on_casts(
        &self,
        to: ReceiverKey,
        cell: Option<&Arc<dyn AnyCell>>,
        casts: &[EncodedMessage<'_>],
    ) {
        let Some(cell) = cell else { return self.report_casts_without_actor(to, casts) };

        // The mailbox's verdict says whether the peer may continue to send, or must pause.
        let verdict = cell.deliver_casts(self.source(), to, casts);
        self.peer.on_verdict(&self.node, &**cell, verdict);
    }

    fn report_casts_without_actor(&self, to: ReceiverKey, casts: &[EncodedMessage<'_>]) {
        for same_method in casts.chunk_by(|one, next| one.key == next.key) {
            if let Some(EncodedMessage { key, .. }) = same_method.first() {
                self.peer.report_casts_without_actor(&self.node, *key, same_method.len() as u64);
            }
        }
        tracing::trace!(node = %self.node.name(), to = to.0, "casts from another node: no such actor");
    }

    /// Delivers a call, and applies backpressure to the peer if needed. Refuses the call if the actor is gone or takes no calls.
    #[inline]
    pub(super) fn on_call(
        &self,
        to: u64,
        body: EncodedMessage<'_>,
        call: CallRef,
        deadline_ms: u32,
    ) {
        let cell = match self.node.cell(to) {
            Some(cell) if self.node.accepts_calls(&cell) => cell,
            Some(_) | None => return self.node.refuse_call(&self.peer, to, call),
        };

        let time_left = Duration::from_millis(deadline_ms.into());
        let reply_to = RemoteCall::new(Arc::clone(&self.peer), call, Arc::clone(&cell), time_left);
        let verdict = cell.deliver_call(self.source(), ReceiverKey::of_actor(to), body, reply_to);
        self.peer.on_verdict(&self.node, &*cell, verdict);
    }

    /// Delivers a cast that was sent through a `Ref`, or returns it to its sender if the actor cannot take it.
    fn on_routed_cast(&self, to: u64, cast: EncodedMessage<'_>, back: ReturnAddress) {
        // Remember that peers send such casts here, so that this node's shutdown sends `Farewell` and waits for those in flight.
        self.node.note_routed_actor();
        if let Some(cell) = self.node.cell(to)
            && let Some(verdict) =
                cell.deliver_returnable(self.source(), ReceiverKey::of_actor(to), cast)
        {
            self.peer.on_verdict(&self.node, &*cell, verdict);
        } else {
            self.peer.return_cast(&self.node, back, cast);
        }
    }

    /// Hands an answer to its caller. Returns the caller's waker if it is still to be woken.
    #[inline]
    pub(super) fn on_answer(&self, call: CallRef, answer: Result<&[u8], Failed>) -> Option<Waker> {
        let Some(slot) = self.peer.take_slot(call) else {
            // The caller has given up. The late reply may have opened a stream, which must not wait for a reader.
            if answer.is_ok() {
                self.peer.cancel(LaneKey::of_sender(), call);
            }
            return None;
        };

        // The slot stands for the waiting caller. Unlike `fill`, `fail` also tells it whether the handler has caused the error.
        match answer {
            Ok(reply) => slot.fill(self.source(), Ok(reply)),
            Err(failed) => slot.fail(self.source(), failed),
        }
    }

    /// Records that the caller has given up, and closes the streamed reply of its call, if any.
    fn on_cancel(&self, call: CallRef) {
        self.peer.cancels.insert(call);
        self.peer.sources.close(call);
    }

    /// Handles a reader's request for more items of a streamed reply.
    fn on_pull(&self, stream: CallRef, call: CallRef) {
        // If the stream is unknown, it was lost with an earlier session. The error goes to the reader on the peer, so it names
        // this node as the one to which the connection was lost.
        self.peer.on_pull(stream, call, || CallError::NoConnection(self.node.name().clone()));
    }

    /// Pauses this node's senders to a remote actor whose mailbox is full.
    fn on_pause(&self, key: ReceiverKey) -> Result<(), ProtocolViolation> {
        if !self.peer.pauses.pause(key) {
            let why = "the peer applied backpressure for too many receivers at once";
            return Err(ProtocolViolation(why.to_owned()));
        }
        Ok(())
    }

    fn on_parent_exit(&self, serial: u64, reason: ExitReason, call: CallRef) {
        self.node.on_parent_exited(&self.remote_pid(serial), &reason.bounded(), call);
    }

    /// Tells a local supervisor not to restart its remote child, which is being drained.
    fn on_drained(&self, child: u64, parent: u64) {
        report_drained(&self.node.own_pid(parent), self.remote_pid(child));
    }

    /// Replies with the local actor that has this name, if any.
    fn on_where_is(&self, call: CallRef, name: &str) {
        let found = self.node.whereis(name).map(|pid| pid.serial());
        let mut payload = |out: &mut Envelope| codec::append(&found, out.end());
        let header = Header::Reply { call };
        let _ = self.peer.answer(LaneKey::of_sender(), &header, &mut payload);
    }

    fn on_run_failed(&self, call: CallRef, error: RunError) {
        if let Some(slot) = self.peer.take_slot(call) {
            slot.run_failed(self.source(), error);
        }
    }

    /// Resolves a header's reference to a method into that method's key.
    #[inline]
    pub(super) fn method(&self, method: MethodRef) -> Result<MethodKey, ProtocolViolation> {
        let key = self.node.types().method(method);
        key.ok_or_else(|| ProtocolViolation(format!("{method:?} is not a method on this node")))
    }

    pub(super) fn node(&self) -> &Node {
        &self.node
    }

    /// The context in which payloads from this peer are decoded.
    pub(super) fn source(&self) -> Source<'_> {
        Source { node: &self.node, from: &self.peer }
    }

    /// The pid of the other node's actor with this serial.
    fn remote_pid(&self, serial: u64) -> AnyPid {
        AnyPid::new(Arc::clone(&self.peer), serial)
    }

    /// The local actor with this name.
    fn named(&self, name: &str) -> Option<Arc<dyn AnyCell>> {
        self.node.cell(self.node.whereis(name)?.serial())
    }
}

fn missing_fingerprint() -> ProtocolViolation {
    let why = "received a message whose header announces a schema fingerprint that is missing";
    ProtocolViolation(why.to_owned())
}
