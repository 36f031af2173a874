//! Returned casts and flushes between two nodes.
//!
//! ```text
//!   sender's node                          actor's node
//!   RoutedCast, on the sender's lane ───▶  the mailbox is closed
//!                                    ◀───  Returned, on the lane for returns
//!   Flush, on every lane             ───▶
//!                                    ◀───  Reply, on the lane for returns
//! ```
//!
//! Once all lanes have answered a flush, every cast that was sent before it has been accepted or returned. All routers of
//! a node share the flushes of a peer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RecursiveRwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::codec::MethodId;
use crate::drain::following::WorkToken;
use crate::error::CastError;
use crate::node::Node;
use crate::node::progress::Phase;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::LaneKey;
use crate::remote::delivery::EncodedMessage;
use crate::remote::peer::{Peer, PutPayload};
use crate::remote::route::copied;
use crate::remote::send_options::SendOptions;
use crate::remote::wire::{CallRef, Header};
use crate::scheduling::running::current_actor;

/// A reading of a router's `WaitClock`, in milliseconds. It is sent in headers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Stamp(pub(crate) u64);

/// Where a cast goes if the actor's mailbox is closed. It is sent in headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReturnAddress {
    pub(crate) router: u64,
    /// The sender's [`LaneKey`], on which the router sends the cast again. The router of a process group keeps no order,
    /// and puts the serial of the member here.
    pub(crate) lane: u64,
    pub(crate) accepted_at: Stamp,
}

/// The state of the flushes of one peer. Flushes are numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct Flushes {
    begun: AtomicU64,
    completed: AtomicU64,
    /// The flush that covers the latest cast.
    needed: AtomicU64,
    /// Whether this node's shutdown has stopped waiting for the peer.
    is_given_up: AtomicBool,
    /// The number of local actors that have exited, and have yet to signal that to the peer.
    exits: AtomicU64,
    one_at_a_time: tokio::sync::Mutex<()>,
    /// Senders hold this lock while they send.
    accepts: RecursiveRwLock<Accepts>,
}

/// Which casts a peer accepts from routers. Its shutdown goes through these stages in order.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Accepts {
    #[default]
    All,
    /// The peer has sent `HoldCasts`. Only its services, and the work for which its shutdown waits, still get casts.
    AwaitedWork,
    /// The peer has sent `Farewell`, and is about to close the session.
    Nothing,
}

/// Identifies the flush that will confirm a cast.
#[derive(Debug, Clone)]
pub(crate) struct Receipt {
    pub(crate) peer: Arc<Peer>,
    flush: u64,
}

impl Receipt {
    /// Covers all casts that were sent to the peer so far.
    pub(crate) fn for_all(peer: Arc<Peer>) -> Self {
        Self { flush: peer.flushes.needed.load(Ordering::SeqCst), peer }
    }

    /// Covers everything that is in the peer's lanes, including requests.
    pub(super) fn for_next_flush(peer: Arc<Peer>) -> Self {
        Self { flush: peer.flushes.begun.load(Ordering::SeqCst) + 1, peer }
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.peer.flushes.completed.load(Ordering::SeqCst) >= self.flush
    }

    /// Answers a request of the peer once this receipt is confirmed.
    fn acknowledge_when_confirmed(self, node: &Node, call: CallRef) {
        if self.is_confirmed() {
            return self.peer.acknowledge(call);
        }

        let own = node.clone();
        node.run(async move {
            self.confirm(&own).await;
            self.peer.acknowledge(call);
        });
    }

    /// Waits until the cast has been accepted or returned, or its session is lost.
    pub(crate) async fn confirm(&self, node: &Node) {
        let peer = &self.peer;
        let flushes = &self.peer.flushes;
        if self.is_confirmed() {
            return;
        }
        let _flushing = flushes.one_at_a_time.lock().await;
        if self.is_confirmed() {
            return;
        }
        let number = flushes.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let header = |call| Header::Flush { call };
        if peer.session().is_none() {
            // The casts may be waiting for a session, whose lanes are not known yet.
            let _ = peer.ask(node, LaneKey::RETURNS, header).await;
        }
        let lanes = peer.keys_of_casts();
        let answers: Vec<_> = lanes.into_iter().map(|lane| peer.ask(node, lane, header)).collect();
        for answer in answers {
            let _ = answer.await;
        }
        flushes.completed.fetch_max(number, Ordering::SeqCst);
    }
}

impl Flushes {
    pub(crate) fn begin_exit(&self) {
        self.exits.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn end_exit(&self) {
        self.exits.fetch_sub(1, Ordering::SeqCst);
    }

    pub(super) fn has_unsent_exits(&self) -> bool {
        self.exits.load(Ordering::SeqCst) > 0
    }

    pub(super) fn give_up(&self) {
        self.is_given_up.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_given_up(&self) -> bool {
        self.is_given_up.load(Ordering::Relaxed)
    }

    /// The session is lost, so no cast that was sent over it will be returned.
    pub(crate) fn on_session_lost(&self) {
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        self.completed.fetch_max(number, Ordering::SeqCst);
    }
}

/// The sender's side.
impl Peer {
    /// Sends a cast that the peer returns if the actor's mailbox is closed.
    pub(crate) fn send_routed(
        self: &Arc<Self>,
        options: SendOptions,
        to: u64,
        method: MethodId,
        back: ReturnAddress,
        payload: PutPayload<'_>,
    ) -> Result<Receipt, CastError> {
        let receiver = ReceiverKey::of_actor(to);
        let accepts = self.flushes.accepts.read();
        let is_accepted = match *accepts {
            Accepts::All => true,
            Accepts::AwaitedWork => !options.is_cast || self.is_waiting_for_sender(),
            Accepts::Nothing => false,
        };
        if !is_accepted {
            return Err(CastError::NoProc);
        }

        let header = |method| Header::RoutedCast { to, method, back };
        self.send_method(options, receiver, method, header, payload)?;
        let flush = self.flushes.begun.load(Ordering::SeqCst) + 1;
        if self.flushes.needed.load(Ordering::SeqCst) < flush {
            self.flushes.needed.fetch_max(flush, Ordering::SeqCst);
        }
        Ok(Receipt { peer: Arc::clone(self), flush })
    }

    /// Whether a shutdown waits for the running code, so that its casts must not be held. Such code handles work that a drain
    /// follows, belongs to one of this peer's supervision trees, or runs on a node that will stop before any successor starts.
    #[cold]
    fn is_waiting_for_sender(&self) -> bool {
        let Some(node) = self.owner() else { return false };
        if node.0.progress.has_reached(Phase::Refuse) || WorkToken::current(self).is_some() {
            return true;
        }

        let Some(sender) = current_actor().and_then(|serial| node.cell(serial)) else {
            return false;
        };
        let root = node.ancestors_of(sender.core()).last().unwrap_or(sender);
        root.core().parent().is_some_and(|parent| parent.instance() == self.instance())
    }

    /// Sends a request without a payload. The result completes when the peer has answered, or cannot answer.
    pub(crate) fn ask(
        self: &Arc<Self>,
        node: &Node,
        lane: LaneKey,
        header: impl FnOnce(CallRef) -> Header,
    ) -> oneshot::Receiver<()> {
        let call = node.next_call();
        let (sender, answer) = oneshot::channel();
        // The receiver completes when the sender is dropped, whatever the answer is.
        self.on_answer_to(call, move |_, _| drop(sender));
        if self.send_in_order(lane, &header(call)).is_err() {
            drop(self.take_slot(call));
        }
        answer
    }

    /// Waits until the peer has received all casts that were sent to it so far, on whichever lane, or its session is lost.
    pub(crate) async fn flush_lanes(self: &Arc<Self>, node: &Node) {
        if self.has_session() {
            Receipt::for_next_flush(Arc::clone(self)).confirm(node).await;
        }
    }

    /// Whether the session has ended, or the peer is about to close it.
    pub(crate) fn is_closed_or_closing(&self) -> bool {
        !self.has_session() || self.has_said_farewell()
    }

    pub(crate) fn has_said_farewell(&self) -> bool {
        *self.flushes.accepts.read() == Accepts::Nothing
    }

    /// Whether the routers keep their casts for the successors of this peer's actors.
    pub(crate) fn are_casts_held(&self) -> bool {
        *self.flushes.accepts.read() != Accepts::All
    }

    /// Called when the peer is about to stop its actors. Holds further casts, and answers once the earlier ones have arrived.
    pub(crate) fn on_hold_casts(self: &Arc<Self>, node: &Node, call: CallRef) {
        let mut accepts = self.flushes.accepts.write();
        if *accepts == Accepts::All {
            *accepts = Accepts::AwaitedWork;
        }
        drop(accepts);

        Receipt::for_all(Arc::clone(self)).acknowledge_when_confirmed(node, call);
    }

    /// Called when the peer is about to close the session. Stops sending casts to the peer, and answers once every cast
    /// and request in flight has arrived.
    pub(crate) fn on_farewell(self: &Arc<Self>, node: &Node, call: CallRef) {
        if std::mem::replace(&mut *self.flushes.accepts.write(), Accepts::Nothing)
            == Accepts::Nothing
        {
            return self.acknowledge(call);
        }

        // The peer's actors have stopped, and these requests would hold up the casts behind them until the session closes.
        self.refuse_waiting_requests();

        let peer = Arc::clone(self);
        let receipt =
            if self.awaited() > 0 { Receipt::for_next_flush(peer) } else { Receipt::for_all(peer) };
        receipt.acknowledge_when_confirmed(node, call);
    }
}

/// The actor's side.
impl Peer {
    pub(crate) fn return_cast(
        self: &Arc<Self>,
        node: &Node,
        back: ReturnAddress,
        cast: EncodedMessage<'_>,
    ) {
        let header = Header::Returned { back, method: cast.key };
        if self.answer(LaneKey::RETURNS, &header, &mut copied(cast.payload)).is_err() {
            self.report_casts_without_actor(node, cast.key, 1);
        }
    }

    /// Answers a flush or a farewell, behind all returned casts.
    pub(crate) fn acknowledge(self: &Arc<Self>, call: CallRef) {
        let _ = self.answer(LaneKey::RETURNS, &Header::Reply { call }, &mut |_| Ok(()));
    }
}
