//! The data that decisions about peers are about, under the hub's lock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{ConnectError, DownReason, NodeId};
use tokio::sync::{oneshot, watch};

use super::dials::Asked;
use crate::pipe::{Connection, PipeListener};
use crate::proto::book::Book;
use crate::proto::handshake::Agreement;
use crate::proto::peers::{self, Output, SessionKey};
use crate::receiver::Receiver;
use crate::session::{Delivery, Session};
use crate::traffic::Traffic;

pub(super) type Waiter = oneshot::Sender<Result<(), ConnectError>>;

pub(super) struct Board {
    pub(super) peers: peers::State,
    /// Lanes whose session is not complete, or waits for an older one to end.
    pub(super) parked: BTreeMap<(NodeId, SessionKey), Parked>,
    pub(super) live: BTreeMap<NodeId, Live>,
    /// A sender is dropped to abandon its dial.
    pub(super) tries: BTreeMap<(NodeId, SessionKey), oneshot::Sender<()>>,
    /// Nodes with a running dial loop, and the addresses that the loop is asked to try.
    pub(super) dials: BTreeMap<NodeId, watch::Sender<Asked>>,
    /// Callers that wait for a session, each for at most the connect timeout.
    pub(super) waiters: BTreeMap<NodeId, Vec<Waiter>>,
    pub(super) book: Book,
    /// What the sessions that have ended have carried.
    pub(super) ended: [Traffic; 3],
    pub(super) listener: Option<Arc<dyn PipeListener>>,
}

#[derive(Default)]
pub(super) struct Parked {
    pub(super) lanes: BTreeMap<u8, Connection>,
    pub(super) agreement: Option<Agreement>,
}

pub(super) struct Live {
    pub(super) key: SessionKey,
    pub(super) session: Arc<Session>,
    /// The address of the other end.
    pub(super) remote: String,
    pub(super) is_announced: bool,
    pub(super) since: Duration,
}

/// What has to be done after a change of the board, once it is unlocked.
pub(super) struct Effects<R: Receiver> {
    pub(super) closes: Vec<(Arc<Session>, DownReason)>,
    pub(super) starts: Vec<(Arc<Delivery<R>>, Vec<Connection>, Agreement)>,
    /// Only to be dropped: that may call into the pipe of a connection.
    pub(super) dropped: Vec<Parked>,
    pub(super) verdict: Option<Output>,
    /// For the dial in `verdict`.
    pub(super) abandoned: Option<oneshot::Receiver<()>>,
}

impl<R: Receiver> Default for Effects<R> {
    fn default() -> Self {
        Self {
            closes: Vec::new(),
            starts: Vec::new(),
            dropped: Vec::new(),
            verdict: None,
            abandoned: None,
        }
    }
}

impl Board {
    /// Whether this is the current dial loop of the node. It is not if the node was disconnected.
    pub(super) fn is_dialled_by(&self, node: &NodeId, of_loop: &watch::Receiver<Asked>) -> bool {
        let dial = self.dials.get(node);
        dial.is_some_and(|dial| dial.subscribe().same_channel(of_loop))
    }

    /// Sends the outcome to all callers that wait for a session with the node.
    pub(super) fn resolve(&mut self, node: &NodeId, outcome: &Result<(), ConnectError>) {
        for waiter in self.waiters.remove(node).unwrap_or_default() {
            // A caller that no longer waits does not need it.
            let _ = waiter.send(outcome.clone());
        }
    }
}

impl Parked {
    /// All lanes in order, with the agreement of the control lane.
    pub(super) fn complete(self) -> Option<(Agreement, Vec<Connection>)> {
        Some((self.agreement?, self.lanes.into_values().collect()))
    }
}
