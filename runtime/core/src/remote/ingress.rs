//! The receiving side of the transport interface: sessions and envelopes from other nodes.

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
use crate::error::{CallError, SpawnError};
use crate::function::error::RunError;
use crate::function::registered;
use crate::identity::NodeInstance;
use crate::links::signal::Signal;
use crate::node::Node;
use crate::node::shutdown::phases::Phase;
use crate::node::types::PeerSchemas;
use crate::pid::AnyPid;
use crate::proto::supervision::Shutdown;
use crate::reason::{DownReason, ExitReason};
use crate::remote::admission::admit;
use crate::remote::answer::WakeBatch;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::{LaneKey, Outlet, SessionInfo};
use crate::remote::decoding::Source;
use crate::remote::delivery::Cast;
use crate::remote::limits::is_too_many_bonds;
use crate::remote::peer::{Peer, Session};
use crate::remote::wire::{CallRef, Header, SpawnRequest};
use crate::routing::returns::ReturnAddress;
use crate::spawn::Options;
use crate::spawn::encoded::start_encoded;
use crate::spawn::names::SpawnNames;
use crate::spawn::outcome::{Answer, RemoteSpawner, SpawnReply};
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

    /// Like [`Ingress::greeting`], for a peer that is known to read checks, which is any peer that speaks version 8 of
    /// the session protocol. If both nodes send this greeting, they compare all fields of their messages.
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
        let open = Mutex::new(true);
        Ok(SessionIngress { node: self.node.clone(), peer, hidden: info.hidden, open })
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
    open: Mutex<bool>,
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
        if std::mem::take(&mut *self.open.lock()) {
            self.node.session_down(&self.peer, self.hidden, reason);
        }
    }

    pub(super) fn on_casts(
        &self,
        to: ReceiverKey,
        cell: Option<&Arc<dyn AnyCell>>,
        casts: &[Cast<'_>],
    ) {
        match cell {
            Some(cell) => {
                let verdict = cell.deliver_casts(self.source(), to, casts);
                self.peer.on_verdict(&self.node, &**cell, verdict);
            }
            None => {
                for same in casts.chunk_by(|one, next| one.key == next.key) {
                    if let Some(Cast { key, .. }) = same.first() {
                        self.peer.report_casts_without_actor(&self.node, *key, same.len() as u64);
                    }
                }
                let node = self.node.name();
                let to = to.0;
                tracing::trace!(%node, to, "casts from another node: no such actor");
            }
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of envelope")]
    pub(super) fn on_header(
        &self,
        header: Header,
        check: Check<'_>,
        tail: &[u8],
        wakes: &mut WakeBatch<'_>,
    ) -> Result<(), ProtocolViolation> {
        if self.node.only_callee().get().is_some_and(|it| !admit(self.source(), it, &header)) {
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
                let cast = Cast { key: self.method(method)?, check, payload: tail };
                self.on_call(to, cast, call, deadline_ms);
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

    fn on_drained(&self, child: u64, parent: u64) {
        report_drained(&self.node.own_pid(parent), AnyPid::new(Arc::clone(&self.peer), child));
    }

    fn on_cancel(&self, call: CallRef) {
        self.peer.cancels.insert(call);
        self.peer.sources.close(call);
    }

    fn on_pull(&self, stream: CallRef, call: CallRef) {
        self.peer.on_pull(stream, call, || CallError::NoConnection(self.node.name().clone()));
    }

    fn on_pause(&self, key: ReceiverKey) -> Result<(), ProtocolViolation> {
        let why = "the peer applied backpressure for too many receivers at once";
        self.peer.pauses.pause(key).then_some(()).ok_or_else(|| ProtocolViolation(why.to_owned()))
    }

    fn on_parent_exit(&self, serial: u64, reason: ExitReason, call: CallRef) {
        let parent = AnyPid::new(Arc::clone(&self.peer), serial);
        self.node.on_parent_exited(&parent, &reason.bounded(), call);
    }

    #[inline]
    pub(super) fn on_call(&self, to: u64, cast: Cast<'_>, call: CallRef, deadline_ms: u32) {
        let Some(cell) = self.node.cell(to).filter(|cell| self.node.accepts_calls(cell)) else {
            return self.node.refuse_call(&self.peer, to, call);
        };
        let time_left = Duration::from_millis(deadline_ms.into());
        let back = RemoteCall::new(Arc::clone(&self.peer), call, Arc::clone(&cell), time_left);
        let verdict = cell.deliver_call(self.source(), ReceiverKey::of_actor(to), cast, back);
        self.peer.on_verdict(&self.node, &*cell, verdict);
    }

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

    #[inline]
    pub(super) fn method(&self, method: MethodRef) -> Result<MethodKey, ProtocolViolation> {
        let key = self.node.types().method(method);
        key.ok_or_else(|| ProtocolViolation(format!("{method:?} is not a method on this node")))
    }

    /// Logs a signal from a hidden node. Such a node is usually an operator's shell, whose actions should leave a trace.
    fn log_operator(&self, signal: &str, to: u64) {
        if self.hidden {
            let peer = &self.peer.instance().node;
            let pid = self.node.own_pid(to);
            tracing::info!(node = %self.node.name(), %peer, %signal, %pid, "a hidden node has sent a signal to an actor");
        }
    }

    fn note_exit_signal(&self, from: u64, to: u64, reason: &ExitReason, is_linked: bool) {
        if is_linked {
            self.ended(from, reason);
        } else {
            self.log_operator("exit", to);
        }
    }

    fn on_signal(&self, header: Header) {
        let remote = |serial| AnyPid::new(Arc::clone(&self.peer), serial);
        let (to, signal) = match header {
            Header::Link { from, to } => (to, Signal::Link { from: remote(from) }),
            Header::Unlink { from, to, unlink } => {
                (to, Signal::Unlink { from: remote(from), unlink })
            }
            Header::UnlinkAck { from, to, unlink } => {
                (to, Signal::UnlinkAck { from: remote(from), unlink })
            }
            Header::Exit { from, to, reason, linked } => {
                self.note_exit_signal(from, to, &reason, linked);
                (to, Signal::Exit { from: remote(from), reason: reason.bounded(), linked })
            }
            Header::Stop { to, reason } => {
                self.log_operator("stop", to);
                (to, Signal::Stop { reason: reason.bounded() })
            }
            Header::Drain { to, reason } => (to, Signal::Drain { reason: reason.bounded() }),
            Header::Kill { to } => {
                self.log_operator("kill", to);
                (to, Signal::Kill)
            }
            Header::Monitor { watcher, monitor, to } => {
                (to, Signal::Monitor { watcher: remote(watcher), monitor })
            }
            Header::Demonitor { watcher, monitor, to } => {
                (to, Signal::Demonitor { watcher: remote(watcher), monitor })
            }
            Header::Down { watcher, monitor, from, reason } => {
                self.ended(from, &reason);
                (watcher, Signal::Down { monitor, target: remote(from), reason: reason.bounded() })
            }
            Header::Cast { .. }
            | Header::CastNamed { .. }
            | Header::Call { .. }
            | Header::Reply { .. }
            | Header::ReplyError { .. }
            | Header::Spawn(_)
            | Header::SpawnChild(..)
            | Header::ParentExited { .. }
            | Header::AwaitExit { .. }
            | Header::AwaitStart { .. }
            | Header::AwaitChildren { .. }
            | Header::SkipChildren { .. }
            | Header::ChildRemoved { .. }
            | Header::ChildName { .. }
            | Header::IsGroupSupervised { .. }
            | Header::Spawned { .. }
            | Header::SpawnFailed { .. }
            | Header::WhereIs { .. }
            | Header::Run(_)
            | Header::RunFailed { .. }
            | Header::Pause { .. }
            | Header::Resume { .. }
            | Header::Drained { .. }
            | Header::Leaving
            | Header::Checked
            | Header::RoutedCast { .. }
            | Header::Returned { .. }
            | Header::Flush { .. }
            | Header::Farewell { .. }
            | Header::Stopping { .. }
            | Header::Cancel { .. }
            | Header::Pull { .. }
            | Header::HandlerError { .. }
            | Header::Traced(_)
            | Header::TracedFlagged { .. }
            | Header::TracedWide(_) => return,
        };
        self.node.signal(&self.node.own_pid(to), signal);
    }

    /// Tells the followers that the other node has reported the exit of one of its actors.
    fn ended(&self, serial: u64, reason: &ExitReason) {
        if is_too_many_bonds(reason) {
            return;
        }
        let pid = AnyPid::new(Arc::clone(&self.peer), serial);
        self.node.notify_followers(|follower| follower.on_end(&pid));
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

    /// Returns the spawner's waker if it is still to be woken.
    fn on_spawned(&self, call: CallRef, outcome: Result<u64, SpawnError>) -> Option<Waker> {
        if let Some(slot) = self.peer.take_slot(call) {
            return slot.spawned(self.source(), outcome);
        }
        if let Ok(serial) = outcome {
            // The requester gave up and does not know the child, so the child is killed.
            self.node.signal(&AnyPid::new(Arc::clone(&self.peer), serial), Signal::Kill);
        }
        None
    }

    fn on_spawn(
        &self,
        request: SpawnRequest,
        shutdown: Option<Shutdown>,
        check: Check<'_>,
        args: &[u8],
    ) {
        let parent = request.parent.map(|serial| AnyPid::new(Arc::clone(&self.peer), serial));
        let options = Options {
            parent,
            link: request.link,
            shutdown,
            monitor: request.monitor,
            names: SpawnNames::decode((request.name, request.group)),
            timeout: Duration::from_millis(request.timeout_ms.into()),
            ..Options::default()
        };
        let peer = &self.peer.instance().node;
        let asker = Arc::clone(&self.peer);
        let session = self.node.hold(peer);
        let permit = self.peer.permit();
        let has_room = permit.is_some();
        let permit = permit.unwrap_or_default();
        let asker = RemoteSpawner { peer: asker, call: request.call, _session: session, permit };
        let answer = Answer::Remote(Box::new(asker));
        let spawn_reply = SpawnReply { options: options.into(), answer };
        // Any peer may learn that a type does not exist, even one that may not spawn.
        if self.node.types().has(&request.type_name)
            && !self.node.allows_spawn(peer, &request.type_name)
        {
            return spawn_reply.fail(SpawnError::NotAllowed(self.node.name().clone()));
        }
        // A supervisor places its child on another node instead.
        if self.node.is_past_requests(Phase::Refuse)
            || (shutdown.is_some() && self.node.is_leaving())
        {
            return spawn_reply.fail(SpawnError::ShuttingDown);
        }
        if !has_room {
            self.peer.note_over_limit(&self.node, "actors");
            return spawn_reply.fail(SpawnError::Overloaded);
        }
        let args = Cast { key: request.args, check, payload: args };
        start_encoded(self.source(), &request.type_name, args, spawn_reply);
    }

    fn on_where_is(&self, call: CallRef, name: &str) {
        let found = self.node.whereis(name).map(|pid| pid.serial());
        let mut payload = |out: &mut Envelope| codec::append(&found, out.end());
        let header = Header::Reply { call };
        let _ = self.peer.answer(LaneKey::of_sender(), &header, &mut payload);
    }

    fn named(&self, name: &str) -> Option<Arc<dyn AnyCell>> {
        self.node.cell(self.node.whereis(name)?.serial())
    }
}

fn missing_fingerprint() -> ProtocolViolation {
    let why = "received a message whose header announces a schema fingerprint that is missing";
    ProtocolViolation(why.to_owned())
}
