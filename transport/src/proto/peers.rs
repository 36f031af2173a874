//! Decides which dial or session is the current one for each peer. Each node has one such state machine.
//!
//! ```text
//!              Connect / claim of the control lane
//!     (none) ──────────────────────────────────────▶ attempt ──▶ all lanes joined ─┐
//!        ▲                                              │ failed, expired,         │
//!        │◀─────────────────────────────────────────────┘ abandoned for another   │
//!        │   Ended                                                                 ▼
//!        └──────────────────────────────────────────────────────────────────── live: Up
//! ```
//!
//! A peer has at most one live session and one attempt. An attempt becomes live only once there is no live session. A
//! live session is removed only by [`Input::Ended`], which the driver sends after it has reported the session down.
//! Invariant: for each peer, up and down reports alternate. A session is reported down before the next one is reported
//! up, even if they belong to different incarnations.
//!
//! When two nodes dial each other at once, one of the dials has to win. A dial competes only after the other end has
//! challenged it. Of two competing dials, the dial of the node with the greater name wins: that node refuses the other
//! dial, and the lesser node abandons its own. A dial that has not been challenged yet yields to an authenticated
//! incoming dial. So a node that cannot reach its peer does not prevent the peer from dialling it.
//! Source: the Erlang distribution handshake (`ok_simultaneous`, `nok`).

use std::cmp::Ordering;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{DownReason, Incarnation, NodeId, NodeInstance};

use super::book::ADDRESSES_MAX;
use super::handshake::Claim;
use crate::wire::{CONTROL_LANE, Refusal};

mod attempt;
mod events;
#[cfg(test)]
mod tests;

use attempt::{Attempt, Stage};
pub(crate) use events::{Input, Output, SessionKey, Side};

/// The sessions of one node.
#[derive(Debug)]
pub(crate) struct State {
    me: NodeId,
    /// How long an accepted dial may take until all its lanes have joined.
    join_timeout: Duration,
    /// No entry is empty. Incoming dials add entries only up to [`PEERS_MAX`].
    peers: OrdMap<NodeId, Peer>,
    /// The id of the last session with each node that currently has none.
    ended: OrdMap<NodeId, u64>,
    is_stopping: bool,
}

/// The maximum number of peers; further incoming peers are refused. Without a limit, a node that knows the cookie could
/// connect under any number of names. The limit equals the size of the address book.
pub(crate) const PEERS_MAX: usize = ADDRESSES_MAX;

/// The maximum number of nodes whose last session is remembered. If an entry is forgotten, this node may have to wait
/// for that peer's silent period before the peer admits it again.
pub(crate) const ENDED_MAX: usize = 4096;

#[derive(Debug, Default)]
struct Peer {
    live: Option<Live>,
    attempt: Option<Attempt>,
}

#[derive(Debug)]
struct Live {
    key: SessionKey,
    incarnation: Incarnation,
    is_closing: bool,
}

impl State {
    /// A node without sessions. An accepted dial that has not joined all lanes after
    /// `join_timeout` is abandoned.
    #[must_use]
    pub(crate) fn new(me: NodeId, join_timeout: Duration) -> Self {
        let peers = OrdMap::new();
        let ended = OrdMap::new();
        Self { me, join_timeout, peers, ended, is_stopping: false }
    }

    /// When [`Input::Elapsed`] is due.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let attempts = self.peers.values().filter_map(|peer| peer.attempt.as_ref());
        attempts.filter_map(|attempt| attempt.expires).min()
    }

    /// Whether there is no live session and no attempt.
    #[must_use]
    pub(crate) fn is_idle(&self) -> bool {
        self.peers.is_empty()
    }

    /// Whether a session with the node is live and not being closed.
    #[must_use]
    pub(crate) fn is_connected(&self, node: &NodeId) -> bool {
        let live = self.peers.get(node).and_then(|peer| peer.live.as_ref());
        live.is_some_and(|live| !live.is_closing)
    }

    /// Like [`State::is_connected`], for one incarnation of the node.
    #[must_use]
    pub(crate) fn is_connected_with(&self, peer: &NodeInstance) -> bool {
        let live = self.peers.get(&peer.node).and_then(|peer| peer.live.as_ref());
        live.is_some_and(|live| !live.is_closing && live.incarnation == peer.incarnation)
    }

    /// The id of the last session with the node, if that session has ended or is about to.
    #[must_use]
    pub(crate) fn last_ended(&self, node: &NodeId) -> Option<u64> {
        match self.peers.get(node).and_then(|peer| peer.live.as_ref()) {
            Some(live) => live.is_closing.then_some(live.key.id),
            None => self.ended.get(node).copied(),
        }
    }

    /// Handles an input, and appends what the driver has to do to `outbox`.
    pub(crate) fn handle(&mut self, now: Duration, input: Input, outbox: &mut Vec<Output>) {
        match input {
            Input::Connect { node, id, lanes } => self.on_connect(node, id, lanes, outbox),
            Input::Disconnect(node) => self.on_disconnect(&node, outbox),
            Input::Claimed(claim) => match self.refusal(&claim) {
                Some(refusal) => outbox.push(Output::Refused(refusal)),
                None => self.admit(now, claim, outbox),
            },
            Input::Challenged { node, key } => match self.attempt(&node, key) {
                Some(attempt) if attempt.stage == Stage::Calling => {
                    attempt.stage = Stage::Challenged;
                }
                Some(_) => {}
                // This dial was abandoned in favour of the peer's. If it continued, the peer might abandon its own dial
                // too, and both ends would wait for lanes that nobody dials.
                None => outbox.push(Output::Refused(Refusal::SimultaneousDial)),
            },
            Input::Joined { peer, key, lane, lanes } => {
                self.on_joined(peer, key, lane, lanes, outbox);
            }
            Input::Failed { node, key } => {
                if self.attempt(&node, key).is_some() {
                    self.abandon(&node, outbox);
                }
                self.forget_if_empty(&node);
            }
            Input::Ending { node, key } => {
                let live = self.peers.get_mut(&node).and_then(|peer| peer.live.as_mut());
                if let Some(live) = live.filter(|live| live.key == key) {
                    live.is_closing = true;
                }
            }
            Input::Ended { node, key } => self.on_ended(&node, key, outbox),
            Input::Stop => self.on_stop(outbox),
            Input::Elapsed => self.on_elapsed(now, outbox),
        }
    }

    fn on_connect(&mut self, node: NodeId, id: u64, lanes: u8, outbox: &mut Vec<Output>) {
        if self.is_stopping {
            return outbox.push(Output::Refused(Refusal::ShuttingDown));
        }
        if self.is_connected(&node) {
            return outbox.push(Output::Connected);
        }
        let peer = self.peer(&node);
        if peer.attempt.is_some() {
            return outbox.push(Output::Busy);
        }
        let key = SessionKey { side: Side::Dialled, id };
        peer.attempt = Some(Attempt::new(key, Stage::Calling, lanes, None));
        outbox.push(Output::Dial { node, key });
    }

    fn on_disconnect(&mut self, node: &NodeId, outbox: &mut Vec<Output>) {
        let attempt = self.peers.get(node).and_then(|peer| peer.attempt.as_ref());
        // An incoming attempt is left alone, because the peer would only try again.
        if attempt.is_some_and(|attempt| attempt.key.side == Side::Dialled) {
            self.abandon(node, outbox);
        }
        self.close(node, &DownReason::Disconnected, outbox);
        self.forget_if_empty(node);
    }

    /// Why a lane may not join; `None` if it may.
    fn refusal(&self, claim: &Claim) -> Option<Refusal> {
        if self.is_stopping {
            return Some(Refusal::ShuttingDown);
        }
        let peer = self.peers.get(&claim.peer.node);
        if peer.is_none() && self.peers.len() >= PEERS_MAX {
            return Some(Refusal::Full);
        }
        let attempt = peer.and_then(|peer| peer.attempt.as_ref());
        if claim.lane != CONTROL_LANE {
            let key = key_of(claim);
            let stage = Stage::Agreed(claim.peer.incarnation);
            let joins = attempt.is_some_and(|attempt| {
                attempt.key == key
                    && attempt.stage == stage
                    && claim.lane < attempt.lanes
                    && !attempt.has(claim.lane)
            });
            return (!joins).then_some(Refusal::UnknownSession);
        }
        let live = peer.and_then(|peer| peer.live.as_ref());
        let conflict_with =
            |incarnation: Incarnation| match claim.peer.incarnation.cmp(&incarnation) {
                Ordering::Less => Some(Refusal::OlderIncarnation),
                Ordering::Equal => Some(Refusal::AlreadyConnected),
                Ordering::Greater => None,
            };
        // The peer knows that the session has ended, and this node does not know yet.
        let has_lost = |live: &&Live| {
            live.incarnation == claim.peer.incarnation && claim.lost == Some(live.key.id)
        };
        let live = live.filter(|live| !has_lost(live));
        if let Some(refusal) = live.and_then(|live| conflict_with(live.incarnation)) {
            return Some(refusal);
        }
        match attempt.map(|attempt| (attempt.stage, attempt.key.side)) {
            None | Some((Stage::Calling, _)) => None,
            Some((Stage::Challenged, _)) => {
                (self.me > claim.peer.node).then_some(Refusal::SimultaneousDial)
            }
            Some((Stage::Agreed(incarnation), Side::Dialled)) => conflict_with(incarnation),
            // The peer dials again only after it has given up its earlier dial.
            Some((Stage::Agreed(incarnation), Side::Accepted)) => {
                conflict_with(incarnation).filter(|refusal| *refusal == Refusal::OlderIncarnation)
            }
        }
    }

    fn admit(&mut self, now: Duration, claim: Claim, outbox: &mut Vec<Output>) {
        outbox.push(Output::Admitted);
        if claim.lane != CONTROL_LANE {
            return;
        }
        let expires = now.checked_add(self.join_timeout);
        let key = key_of(&claim);
        let NodeInstance { node, incarnation } = claim.peer;
        let stage = Stage::Agreed(incarnation);
        let attempt = Attempt::new(key, stage, claim.lanes, expires);
        if let Some(before) = self.peer(&node).attempt.replace(attempt) {
            outbox.push(Output::Abandon { node: node.clone(), key: before.key });
        }
        // Any live session belongs to an earlier incarnation, or the peer has already lost it. Otherwise the claim
        // would have been refused.
        self.close_superseded(&NodeInstance { node, incarnation }, outbox);
    }

    fn on_joined(
        &mut self,
        peer: NodeInstance,
        key: SessionKey,
        lane: u8,
        lanes: u8,
        outbox: &mut Vec<Output>,
    ) {
        let entry = self.peer(&peer.node);
        let live = entry.live.as_ref().map(|live| live.incarnation);
        let Some(attempt) = entry.attempt.as_mut().filter(|attempt| attempt.key == key) else {
            let node = peer.node;
            self.forget_if_empty(&node);
            return outbox.push(Output::Abandon { node, key });
        };
        if key.side == Side::Dialled && lane == CONTROL_LANE {
            attempt.stage = Stage::Agreed(peer.incarnation);
            attempt.lanes = lanes;
        }
        let is_known = attempt.stage == Stage::Agreed(peer.incarnation) && lane < attempt.lanes;
        if !is_known || attempt.has(lane) || live.is_some_and(|live| live > peer.incarnation) {
            entry.attempt = None;
            let node = peer.node;
            self.forget_if_empty(&node);
            return outbox.push(Output::Abandon { node, key });
        }
        attempt.joined |= 1 << lane;
        if live.is_some_and(|live| live < peer.incarnation) {
            self.close_superseded(&peer, outbox);
        }
        self.promote(&peer.node, outbox);
    }

    fn on_ended(&mut self, node: &NodeId, key: SessionKey, outbox: &mut Vec<Output>) {
        let peer = self.peer(node);
        if peer.live.take_if(|live| live.key == key).is_some() {
            if self.ended.len() >= ENDED_MAX && !self.ended.contains_key(node) {
                self.ended.pop_first();
            }
            self.ended.insert(node.clone(), key.id);
        }
        self.promote(node, outbox);
        self.forget_if_empty(node);
    }

    fn on_stop(&mut self, outbox: &mut Vec<Output>) {
        self.is_stopping = true;
        let nodes: Vec<_> = self.peers.keys().cloned().collect();
        for node in nodes {
            self.abandon(&node, outbox);
            self.close(&node, &DownReason::Shutdown, outbox);
            self.forget_if_empty(&node);
        }
    }

    fn on_elapsed(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        let is_due = |peer: &Peer| {
            let expires = peer.attempt.as_ref().and_then(|attempt| attempt.expires);
            expires.is_some_and(|expires| expires <= now)
        };
        let due = self.peers.iter().filter(|(_, peer)| is_due(peer));
        let due: Vec<_> = due.map(|(node, _)| node.clone()).collect();
        for node in due {
            self.abandon(&node, outbox);
            self.forget_if_empty(&node);
        }
    }

    /// Makes a complete attempt the live session, if there is no other.
    fn promote(&mut self, node: &NodeId, outbox: &mut Vec<Output>) {
        let peer = self.peer(node);
        let Some(attempt) =
            peer.attempt.take_if(|attempt| peer.live.is_none() && attempt.is_complete())
        else {
            return;
        };
        let Stage::Agreed(incarnation) = attempt.stage else {
            debug_assert!(false, "lanes joined before the control lane");
            return;
        };
        let key = attempt.key;
        peer.live = Some(Live { key, incarnation, is_closing: false });
        let node = node.clone();
        let peer = NodeInstance { node, incarnation };
        outbox.push(Output::Up { peer, key });
    }

    /// Closes the live session with a peer to make room for the next one. An earlier incarnation is told that it was
    /// replaced, because it may still be running.
    fn close_superseded(&mut self, peer: &NodeInstance, outbox: &mut Vec<Output>) {
        let live = self.peer(&peer.node).live.as_ref();
        let is_replaced = live.is_some_and(|live| live.incarnation < peer.incarnation);
        let reason = if is_replaced { DownReason::replaced() } else { DownReason::Closed };
        self.close(&peer.node, &reason, outbox);
    }

    fn close(&mut self, node: &NodeId, reason: &DownReason, outbox: &mut Vec<Output>) {
        let live = self.peers.get_mut(node).and_then(|peer| peer.live.as_mut());
        if let Some(live) = live.filter(|live| !live.is_closing) {
            live.is_closing = true;
            outbox.push(Output::Close {
                node: node.clone(),
                key: live.key,
                reason: reason.clone(),
            });
        }
    }

    fn abandon(&mut self, node: &NodeId, outbox: &mut Vec<Output>) {
        if let Some(attempt) = self.peer(node).attempt.take() {
            outbox.push(Output::Abandon { node: node.clone(), key: attempt.key });
        }
    }

    fn attempt(&mut self, node: &NodeId, key: SessionKey) -> Option<&mut Attempt> {
        let attempt = self.peers.get_mut(node)?.attempt.as_mut();
        attempt.filter(|attempt| attempt.key == key)
    }

    fn peer(&mut self, node: &NodeId) -> &mut Peer {
        self.peers.entry(node.clone()).or_default()
    }

    fn forget_if_empty(&mut self, node: &NodeId) {
        let peer = self.peers.get(node);
        if peer.is_some_and(|peer| peer.live.is_none() && peer.attempt.is_none()) {
            self.peers.remove(node);
        }
    }
}

fn key_of(claim: &Claim) -> SessionKey {
    SessionKey { side: Side::Accepted, id: claim.session }
}
