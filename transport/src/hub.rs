//! What all sessions, dials and handshakes of a node share.
//!
//! The pure [`peers::State`] decides. The board holds what the decisions are about, under one lock:
//! connections that wait until their session is complete, live sessions, running dials, and the callers that
//! wait for them. The runtime is never called under that lock.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::{BoxFuture, ConnectError, DownReason, NodeId, NodeInstance};
use tokio::sync::{Notify, Semaphore, oneshot, watch};

mod board;
mod book;
mod counting;
mod dials;
mod namesakes;
mod settings;

use board::{Board, Effects, Live, Parked};
pub(crate) use dials::{Asked, For, Outcome, Step};
pub(crate) use settings::Settings;

use crate::clock::Clock;
use crate::pipe::{Connection, PipeListener};
use crate::proto::book::Book;
use crate::proto::handshake::{Agreement, Claim};
use crate::proto::peers::{self, Input, Output, SessionKey};
use crate::proto::session;
use crate::receiver::Receiver;
use crate::refusals::Refusals;
use crate::session::{Delivery, Session, drive_session};
use crate::traffic;
use crate::wire::{CONTROL_LANE, LANES_MAX, Refusal};

/// The shared part of a transport.
pub(crate) struct Hub<R: Receiver> {
    pub(crate) settings: Settings,
    pub(crate) clock: Clock,
    receiver: R,
    board: Mutex<Board>,
    stopping: watch::Sender<bool>,
    /// Notified when a session has ended.
    pub(crate) ended: Notify,
    /// Notified when the program wants to stay connected with a node.
    pub(crate) wanted: Notify,
    turns: Semaphore,
    /// Diallers that were not let in.
    pub(crate) refusals: Refusals,
    /// Whether the log says already that another process has this node's name.
    has_namesake: AtomicBool,
}

/// Nodes of the mesh that are dialled at once. Count. Each takes a handshake for each of its lanes; a node
/// that joins a large cluster would begin hundreds of them.
pub(crate) const TURNS: usize = 16;

impl<R: Receiver> Hub<R> {
    pub(crate) fn new(
        settings: Settings,
        receiver: R,
        listener: Option<Arc<dyn PipeListener>>,
    ) -> Arc<Self> {
        let me = settings.party.me.node.clone();
        let join_timeout = settings.connect_timeout;
        let refusals = listener.as_ref().map(|listener| listener.refusals()).unwrap_or_default();
        Arc::new(Self {
            clock: settings.threads.clock(),
            receiver,
            board: Mutex::new(Board {
                peers: peers::State::new(me, join_timeout),
                parked: BTreeMap::new(),
                live: BTreeMap::new(),
                tries: BTreeMap::new(),
                dials: BTreeMap::new(),
                waiters: BTreeMap::new(),
                book: Book::default(),
                listener,
                ended: Default::default(),
            }),
            stopping: watch::Sender::new(false),
            ended: Notify::new(),
            wanted: Notify::new(),
            turns: Semaphore::new(TURNS),
            refusals,
            has_namesake: AtomicBool::new(false),
            settings,
        })
    }

    pub(crate) fn receiver(&self) -> &R {
        &self.receiver
    }

    /// The runtime's greeting for a lane whose version is chosen. Only the control lane has one.
    pub(crate) fn greeting(&self, lane: u8, version: Option<u16>) -> Vec<u8> {
        let version = version.filter(|_| lane == CONTROL_LANE);
        version.map(|version| self.receiver.greeting(version)).unwrap_or_default()
    }

    pub(crate) fn listener(&self) -> Option<Arc<dyn PipeListener>> {
        self.board.lock().listener.clone()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.board.lock().peers.is_idle()
    }

    /// The number of lanes that wait until their session is complete.
    #[cfg(test)]
    pub(crate) fn lanes_parked(&self) -> usize {
        self.board.lock().parked.values().map(|parked| parked.lanes.len()).sum()
    }

    /// Whether the hub holds no session, no dial, no waiting caller and no address.
    #[cfg(test)]
    pub(crate) fn holds_nothing(&self) -> bool {
        let board = self.board.lock();
        board.peers.is_idle()
            && board.parked.is_empty()
            && board.live.is_empty()
            && board.tries.is_empty()
            && board.dials.is_empty()
            && board.waiters.is_empty()
            && board.book.is_empty()
    }

    /// When [`Input::Elapsed`] is due.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.board.lock().peers.deadline()
    }

    /// Resolves once the node shuts down.
    pub(crate) async fn stopped(&self) {
        // The sender lives as long as the hub, so this does not fail.
        let _ = self.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Ends all sessions and dials, in order.
    pub(crate) fn stop(self: &Arc<Self>) {
        self.stopping.send_replace(true);
        let (listener, waiters) = {
            let mut board = self.board.lock();
            (board.listener.take(), std::mem::take(&mut board.waiters))
        };
        drop(listener);
        for waiter in waiters.into_values().flatten() {
            let _ = waiter.send(Err(ConnectError::NoTransport));
        }
        self.handle(Input::Stop);
    }

    /// Ends all sessions without a goodbye, and then all dials.
    pub(crate) fn abort(self: &Arc<Self>) {
        for session in self.live_sessions() {
            session.handle(session::Input::Abandoned);
        }
        self.stop();
    }

    /// The sessions are copied out, so that the caller can use them without the hub's lock.
    fn live_sessions(&self) -> Vec<Arc<Session>> {
        self.board.lock().live.values().map(|live| Arc::clone(&live.session)).collect()
    }

    /// Whether a session with the node is live and not being closed.
    pub(crate) fn is_connected(&self, node: &NodeId) -> bool {
        self.board.lock().peers.is_connected(node)
    }

    /// Whether there is a session with this incarnation of a node: then it was heard within the silent
    /// period.
    pub(crate) fn hears(&self, peer: &NodeInstance) -> bool {
        let board = self.board.lock();
        board.peers.is_connected_with(peer)
    }

    /// Decides whether a proven dialler at `remote` gets its lane.
    pub(crate) fn admit(self: &Arc<Self>, claim: Claim, remote: &str) -> Result<(), Refusal> {
        if !self.allows(&claim.peer.node) {
            return Err(Refusal::NotAllowed);
        }
        let (node, before) = (claim.peer.node.clone(), self.other_life(&claim.peer));
        match self.handle(Input::Claimed(claim)) {
            Some(Output::Admitted) => {
                self.note_later_life(&node, before.as_deref(), remote);
                Ok(())
            }
            Some(Output::Refused(refusal)) => Err(refusal),
            _ => Err(Refusal::UnknownSession),
        }
    }

    /// The handshake of a lane is complete.
    pub(crate) fn join(
        self: &Arc<Self>,
        key: SessionKey,
        lane: u8,
        connection: Connection,
        agreement: Agreement,
    ) {
        let (peer, lanes) = (agreement.peer.clone(), agreement.lanes);
        self.change(|board| {
            let parked = board.parked.entry((peer.node.clone(), key)).or_default();
            parked.lanes.insert(lane, connection);
            if lane == CONTROL_LANE {
                parked.agreement = Some(agreement);
            }
            Input::Joined { peer, key, lane, lanes }
        });
    }

    /// An attempt has ended without a session, or its success is known already.
    pub(crate) fn fail(self: &Arc<Self>, node: &NodeId, key: SessionKey) {
        self.change(|board| {
            board.tries.remove(&(node.clone(), key));
            let node = node.clone();
            Input::Failed { node, key }
        });
    }

    /// The runtime knows of the session.
    pub(crate) fn announce(&self, node: &NodeId, key: SessionKey) {
        let mut board = self.board.lock();
        if let Some(live) = board.live.get_mut(node).filter(|live| live.key == key) {
            live.is_announced = true;
        }
        board.resolve(node, &Ok(()));
    }

    /// The runtime refuses the session.
    pub(crate) fn refuse(&self, node: &NodeId, why: &str) {
        let error = handshake_failed(node, why);
        self.board.lock().resolve(node, &Err(error));
    }

    /// A session is over, and its down is about to be reported. A caller that hears of the down and connects
    /// gets another session.
    pub(crate) fn ending(
        self: &Arc<Self>,
        node: &NodeId,
        key: SessionKey,
        reason: &DownReason,
        is_by_hand: bool,
    ) {
        self.change(|board| {
            board.book.on_down(node, reason, is_by_hand);
            Input::Ending { node: node.clone(), key }
        });
    }

    /// A session is over, and its down was reported.
    pub(crate) fn end(self: &Arc<Self>, node: &NodeId, key: SessionKey) {
        self.change(|board| {
            let live = board.live.remove(node);
            live.iter().for_each(|live| traffic::add(&mut board.ended, live.session.carried()));
            if live.is_some_and(|live| !live.is_announced) {
                let why = "the connection closed before it was fully established: try again, or look for the reason in the other node's log";
                board.resolve(node, &Err(handshake_failed(node, why)));
            }
            let node = node.clone();
            Input::Ended { node, key }
        });
        self.ended.notify_waiters();
    }

    /// Gives an input to the state machine, and performs its outputs. Returns the answer, if the input has
    /// one.
    pub(crate) fn handle(self: &Arc<Self>, input: Input) -> Option<Output> {
        self.change(|_| input).0
    }

    fn change(
        self: &Arc<Self>,
        prepare: impl FnOnce(&mut Board) -> Input,
    ) -> (Option<Output>, Option<oneshot::Receiver<()>>) {
        let mut effects = Effects::default();
        {
            let mut board = self.board.lock();
            let input = prepare(&mut board);
            let mut outbox = Vec::new();
            board.peers.handle(self.clock.now(), input, &mut outbox);
            for output in outbox {
                self.perform(&mut board, output, &mut effects);
            }
        }
        for (session, reason) in effects.closes {
            session.handle(session::Input::Close(reason));
        }
        for (delivery, lanes, agreement) in effects.starts {
            // At once: the peer waits for heartbeats, and the program may block its own threads for a while.
            let session = drive_session(delivery, lanes, agreement);
            let running = self.settings.threads.run_now(session);
            (self.settings.spawner)(
                "session",
                Box::pin(async {
                    let _ = running.await;
                }),
            );
        }
        (effects.verdict, effects.abandoned)
    }

    fn perform(self: &Arc<Self>, board: &mut Board, output: Output, effects: &mut Effects<R>) {
        match output {
            Output::Abandon { node, key } => {
                board.tries.remove(&(node.clone(), key));
                effects.dropped.extend(board.parked.remove(&(node, key)));
            }
            Output::Close { node, key, reason } => {
                if let Some(live) = board.live.get(&node).filter(|live| live.key == key) {
                    effects.closes.push((live.session.clone(), reason));
                }
            }
            Output::Up { peer, key } => self.start(board, peer, key, effects),
            Output::Dial { ref node, key } => {
                let (sender, abandoned) = oneshot::channel();
                board.tries.insert((node.clone(), key), sender);
                effects.abandoned = Some(abandoned);
                effects.verdict = Some(output);
            }
            Output::Busy | Output::Connected | Output::Admitted | Output::Refused(_) => {
                effects.verdict = Some(output);
            }
        }
    }

    fn start(
        self: &Arc<Self>,
        board: &mut Board,
        peer: NodeInstance,
        key: SessionKey,
        effects: &mut Effects<R>,
    ) {
        let at = (peer.node.clone(), key);
        board.tries.remove(&at);
        let parked = board.parked.remove(&at);
        let Some((agreement, lanes)) = parked.and_then(Parked::complete) else {
            debug_assert!(false, "a session is up without its lanes");
            return;
        };
        let lane_count = u8::try_from(lanes.len()).unwrap_or(LANES_MAX);
        let terms = self.settings.terms();
        let session = Session::new(self.clock, (key.side, lane_count), &agreement, terms);
        let remote = lanes.first().map(|lane| lane.remote_address.clone()).unwrap_or_default();
        let live = Live {
            key,
            session: session.clone(),
            remote,
            is_announced: false,
            since: self.clock.now(),
        };
        board.live.insert(peer.node.clone(), live);
        board.book.on_up(&peer.node);
        let delivery =
            Arc::new(Delivery { hub: self.clone(), peer, key, session, receiver: OnceLock::new() });
        effects.starts.push((delivery, lanes, agreement));
    }

    /// Runs a future on the transport's threads, until the spawner drops it.
    pub(crate) fn spawn(&self, what: &'static str, future: BoxFuture<'static, ()>) {
        (self.settings.spawner)(what, self.on_threads(future));
    }

    pub(crate) fn on_threads(&self, future: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let running = self.settings.threads.run(future);
        Box::pin(async move {
            // tokio has reported a task that panicked.
            let _ = running.await;
        })
    }
}

pub(crate) fn handshake_failed(node: &NodeId, why: &str) -> ConnectError {
    ConnectError::HandshakeFailed { node: node.clone(), why: why.to_owned() }
}
