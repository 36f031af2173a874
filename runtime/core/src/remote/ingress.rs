//! The receiving side of the transport interface: sessions and envelopes from other nodes.
//!
//! A method's *key* identifies it on the wire. Its *check* is a second fingerprint, over all fields of its arguments and reply,
//! which detects builds whose types differ. A `Cast` is any encoded method with its arguments, so it is also the body of a call.

mod signals;
mod spawns;

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;

use crate::actor::cell::AnyCell;
use crate::call::Failed;
use crate::call::reply::RemoteCall;
use crate::codec::envelope::Envelope;
use crate::codec::{self, Check, MethodKey, MethodRef};
use crate::diagnostics::problems::Problem;
use crate::error::CallError;
use crate::function::error::RunError;
use crate::function::registered;
use crate::identity::NodeInstance;
use crate::node::Node;
use crate::node::types::PeerSchemas;
use crate::pid::AnyPid;
use crate::reason::{DownReason, ExitReason};
use crate::remote::admission::admit;
use crate::remote::answer::WakeBatch;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::{LaneKey, Outlet, SessionInfo};
use crate::remote::decoding::Source;
use crate::remote::delivery::Cast;
use crate::remote::peer::{Peer, Session};
use crate::remote::wire::{CallRef, Header};
use crate::routing::returns::ReturnAddress;
use crate::supervisor::report_drained;

/// The runtime's side of the port to other nodes. A transport hands it sessions and envelopes.
#[derive(Debug, Clone)]
pub struct Ingress {
    node: Node,
}

/// The error for an envelope or a greeting that cannot be decoded. The session that it arrived on must be closed with
/// [`DownReason::ProtocolError`]. Nothing else is affected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProtocolViolation(pub String);

impl Ingress {
    pub(crate) fn new(node: Node) -> Self {
        Self { node }
    }

    /// The name and incarnation of this node.
    #[must_use]
    pub fn local(&self) -> &NodeInstance {
        self.node.instance()
    }

    /// Returns this node's platform, bound to the current tokio runtime.
    #[doc(hidden)]
    #[must_use]
    pub fn platform(&self) -> crate::service::Platform {
        self.node.platform().here()
    }

    /// The tasks that wait for a condition on this node's state.
    #[doc(hidden)]
    #[must_use]
    pub fn state_waiters(&self) -> &crate::service::Waiters {
        self.node.state_waiters()
    }

    /// See `Node::report_problem`.
    #[doc(hidden)]
    pub fn report_problem(&self, problem: Problem<'_>) {
        self.node.report_problem(problem);
    }

    /// Returns the opaque bytes that the transport sends to the other side when a session opens. Every build can read
    /// them.
    #[must_use]
    pub fn greeting(&self) -> Vec<u8> {
        self.encoded(&self.node.types().schemas())
    }

    /// Like [`Ingress::greeting`], but adds each method's *check*, a fingerprint of all fields of its types. The peer must
    /// speak version 8 of the session protocol. If both nodes send this greeting, they compare all fields of their messages.
    #[must_use]
    pub fn greeting_with_checks(&self) -> Vec<u8> {
        let types = self.node.types();
        self.encoded(&(types.schemas(), types.checks()))
    }

    fn encoded(&self, greeting: &impl Serialize) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Err(error) = codec::append(greeting, &mut bytes) {
            crate::report_error!(self.node, Problem::error("GreetingNotEncoded", "handshake", &error),
                "cannot encode the list of actor types for the handshake", node = %self.node.name(), %error);
        }
        bytes
    }

    /// Reports a new session. Subscribers have seen `NodeUp` when this returns; only then may envelopes be
    /// delivered. The previous session with the same node must have been taken down.
    ///
    /// # Errors
    /// Fails if the greeting cannot be decoded, or is that of a release that is too old to share a cluster with this one.
    /// No session exists then, and no subscriber has seen `NodeUp`.
    pub fn session_up(
        &self,
        info: SessionInfo,
        outlet: Arc<dyn Outlet>,
    ) -> Result<SessionIngress, ProtocolViolation> {
        let schemas = PeerSchemas::decode(&info.greeting)
            .map_err(|error| ProtocolViolation(format!("bad greeting: {error}")))?;
        if !schemas.is_supported {
            return Err(self.refuse_old_release(&info.peer));
        }

        let peer = self.node.peer(&info.peer);
        let session = Session::new(outlet, schemas);
        self.node.session_up(&peer, info.hidden, session);
        Ok(SessionIngress {
            node: self.node.clone(),
            peer,
            hidden: info.hidden,
            is_open: Mutex::new(true),
        })
    }

    /// Reports the problem. The transport logs the returned error, and passes it to the callers of `connect`.
    fn refuse_old_release(&self, peer: &NodeInstance) -> ProtocolViolation {
        let why = format!(
            "{} runs Starlings 0.1.3 or earlier, which is too old for this node: upgrade every node to 0.1.4 before \
             you start a later release",
            peer.node
        );
        let problem = Problem::error("PeerTooOld", peer.node.as_str(), &why);
        self.report_problem(problem.described("a node was refused because its release is too old"));
        ProtocolViolation(why)
    }
}

/// The receiving side of one session.
#[derive(Debug)]
pub struct SessionIngress {
    node: Node,
    peer: Arc<Peer>,
    hidden: bool,
    is_open: Mutex<bool>,
}

impl SessionIngress {
    /// Whether this node needs the session, or has used it since the last call of this method: see [`Node::hold`]. Call
    /// it after the outlet has stopped accepting envelopes, and before the two sides agree to close the session with
    /// [`DownReason::Idle`].
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.peer.is_needed(&self.node)
    }

    /// Reports that the outlet accepts envelopes again, after it refused some with
    /// [`OutletError::Idle`](crate::OutletError::Idle). The buffered envelopes have been sent when this returns.
    pub fn resumed(&self) {
        self.peer.resumed();
    }

    /// Sends the requests that wait for a lane, which has room again after [`OutletError::Busy`](crate::OutletError::Busy).
    #[doc(hidden)]
    pub fn fill(&self, lane: u8) {
        self.peer.change_route(|route| route.fill(lane));

        // A shutdown waits for the queue to shrink.
        if self.node.is_leaving() {
            self.node.state_waiters().wake();
        }
    }

    /// Reports that the session has closed. Call it after the last `deliver`. Everything that depended on the session
    /// fails, and subscribers see `NodeDown`. Only the first call has an effect.
    pub fn down(&self, reason: DownReason) {
        let was_open = std::mem::take(&mut *self.is_open.lock());
        if was_open {
            self.node.session_down(&self.peer, self.hidden, reason);
        }
    }

    /// Delivers consecutive casts to one receiver. `cell` is `None` if that actor does not exist.
    pub(super) fn on_casts(
        &self,
        to: ReceiverKey,
        cell: Option<&Arc<dyn AnyCell>>,
        casts: &[Cast<'_>],
    ) {
        let Some(cell) = cell else { return self.report_casts_without_actor(to, casts) };

        let verdict = cell.deliver_casts(self.source(), to, casts);
        self.peer.on_verdict(&self.node, &**cell, verdict);
    }

    fn report_casts_without_actor(&self, to: ReceiverKey, casts: &[Cast<'_>]) {
        for same_method in casts.chunk_by(|one, next| one.key == next.key) {
            if let Some(Cast { key, .. }) = same_method.first() {
                self.peer.report_casts_without_actor(&self.node, *key, same_method.len() as u64);
            }
        }
        tracing::trace!(node = %self.node.name(), to = to.0, "casts from another node: no such actor");
    }

    /// Returns `false` if this node admits only calls to one actor, and has refused the envelope.
    fn admit(&self, header: &Header) -> bool {
        match self.node.only_callee().get() {
            Some(callee) => admit(self.source(), callee, header),
            None => true,
        }
    }

    /// Dispatches an envelope of any kind. `tail` holds the bytes after its header.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of envelope")]
    pub(super) fn on_header(
        &self,
        header: Header,
        check: Check<'_>,
        tail: &[u8],
        wakes: &mut WakeBatch<'_>,
    ) -> Result<(), ProtocolViolation> {
        if !self.admit(&header) {
            return Ok(());
        }

        match header {
            Header::Cast { to, method } => {
                let cast = [Cast { key: self.method(method)?, check, payload: tail }];
                self.on_casts(ReceiverKey::of_actor(to), self.node.cell(to).as_ref(), &cast);
            }
            Header::CastNamed { to, method } => {
                let cast = [Cast { key: self.method(method)?, check, payload: tail }];
                self.on_casts(ReceiverKey::of_name(&to), self.named(&to).as_ref(), &cast);
            }
            Header::Call { to, method, call, deadline_ms } => {
                let body = Cast { key: self.method(method)?, check, payload: tail };
                self.on_call(to, body, call, deadline_ms);
            }
            Header::RoutedCast { to, method, back } => {
                let cast = Cast { key: self.method(method)?, check, payload: tail };
                self.on_routed_cast(to, cast, back);
            }
            Header::Returned { back, method } => {
                self.peer.on_returned(&self.node, back, method, tail);
            }
            Header::Flush { call } => self.peer.acknowledge(call),
            Header::AwaitStart { call, to } => self.peer.on_await_start(&self.node, to, call),
            Header::AwaitChildren { call, from, is_stopping } => {
                self.node.on_await_children(&self.peer, from, is_stopping, call);
            }
            Header::SkipChildren { to } => self.node.skip_children(to),
            Header::IsGroupSupervised { call, group } => {
                self.peer.on_is_group_supervised(&self.node, &group, call);
            }
            Header::ChildRemoved { name } => self.node.on_singleton_removed(&name),
            Header::ChildName { name, change } => self.peer.on_child_name(&self.node, name, change),
            Header::Farewell { call } => self.peer.on_farewell(&self.node, call),

            Header::Pause { key } => self.on_pause(ReceiverKey(key))?,
            Header::Resume { key } => self.peer.pauses.resume(ReceiverKey(key)),

            Header::Reply { call } => wakes.add(self.answer(call, Ok(tail))),
            Header::ReplyError { call, error } => wakes.add(self.answer(call, Err(error.into()))),
            Header::HandlerError { call, error } => {
                wakes.add(self.answer(call, Err(Failed::by_handler(error))));
            }
            Header::Cancel { call } => self.on_cancel(call),
            Header::Pull { stream, call } => self.on_pull(stream, call),

            Header::Spawn(request) => self.on_spawn(*request, None, check, tail),
            Header::SpawnChild(request, time) => self.on_spawn(*request, Some(time), check, tail),
            Header::ParentExited { call, from, reason } => self.on_parent_exit(from, reason, call),
            Header::AwaitExit { call, to } => self.node.on_await_exit(&self.peer, to, call),
            Header::Spawned { call, serial } => match self.on_spawned(call, Ok(serial)) {
                // An actor may have been woken for this answer, so stop batching wake-ups.
                None => wakes.stop_batching(),
                spawner => wakes.add(spawner),
            },
            Header::SpawnFailed { call, error } => wakes.add(self.on_spawned(call, Err(error))),

            Header::WhereIs { call, name } => self.on_where_is(call, &name),
            Header::Run(request) => registered::on_run(self.source(), request, check, tail),
            Header::RunFailed { call, error } => self.on_run_failed(call, error),
            Header::Stopping { has_actors } => self.node.on_stopping(&self.peer, has_actors),
            Header::Leaving => self.node.on_leaving(&self.peer),
            Header::Drained { from, to } => self.on_drained(from, to),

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

            // `Batch` has already unwrapped these.
            Header::Traced(_) | Header::TracedWide(_) | Header::TracedFlagged { .. } => {}
            Header::Checked => return Err(missing_fingerprint()),
        }
        Ok(())
    }

    /// Tells a local supervisor not to restart its remote child, which is being drained.
    fn on_drained(&self, child: u64, parent: u64) {
        report_drained(&self.node.own_pid(parent), self.remote_pid(child));
    }

    fn on_cancel(&self, call: CallRef) {
        self.peer.cancels.insert(call);
        self.peer.sources.close(call);
    }

    /// Handles a reader's request for more items of a streamed reply.
    fn on_pull(&self, stream: CallRef, call: CallRef) {
        self.peer.on_pull(stream, call, || CallError::NoConnection(self.node.name().clone()));
    }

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

    /// Delivers a call, and applies backpressure to the peer if needed. Refuses the call if the actor is gone or takes no calls.
    #[inline]
    pub(super) fn on_call(&self, to: u64, body: Cast<'_>, call: CallRef, deadline_ms: u32) {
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
    fn on_routed_cast(&self, to: u64, cast: Cast<'_>, back: ReturnAddress) {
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

    /// Resolves a header's reference to a method into that method's key.
    #[inline]
    pub(super) fn method(&self, method: MethodRef) -> Result<MethodKey, ProtocolViolation> {
        let key = self.node.types().method(method);
        key.ok_or_else(|| ProtocolViolation(format!("{method:?} is not a method on this node")))
    }

    /// Hands an answer to its caller. Returns the caller's waker if it is still to be woken.
    #[inline]
    pub(super) fn answer(&self, call: CallRef, answer: Result<&[u8], Failed>) -> Option<Waker> {
        let Some(slot) = self.peer.take_slot(call) else {
            // The caller has given up. The late reply may have opened a stream, which must not wait for a reader.
            if answer.is_ok() {
                self.peer.cancel(LaneKey::of_sender(), call);
            }
            return None;
        };

        match answer {
            Ok(reply) => slot.fill(self.source(), Ok(reply)),
            Err(failed) => slot.fail(self.source(), failed),
        }
    }

    fn on_run_failed(&self, call: CallRef, error: RunError) {
        if let Some(slot) = self.peer.take_slot(call) {
            slot.run_failed(self.source(), error);
        }
    }

    pub(super) fn node(&self) -> &Node {
        &self.node
    }

    pub(super) fn source(&self) -> Source<'_> {
        Source { node: &self.node, from: &self.peer }
    }

    fn on_where_is(&self, call: CallRef, name: &str) {
        let found = self.node.whereis(name).map(|pid| pid.serial());
        let mut payload = |out: &mut Envelope| codec::append(&found, out.end());
        let header = Header::Reply { call };
        let _ = self.peer.answer(LaneKey::of_sender(), &header, &mut payload);
    }

    /// The pid of the other node's actor with this serial.
    fn remote_pid(&self, serial: u64) -> AnyPid {
        AnyPid::new(Arc::clone(&self.peer), serial)
    }

    fn named(&self, name: &str) -> Option<Arc<dyn AnyCell>> {
        self.node.cell(self.node.whereis(name)?.serial())
    }
}

fn missing_fingerprint() -> ProtocolViolation {
    let why = "received a message whose header announces a schema fingerprint that is missing";
    ProtocolViolation(why.to_owned())
}
