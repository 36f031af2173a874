//! The properties of sessions, as their users observe them.
//!
//! | property | source |
//! |---|---|
//! | ups and downs of a peer alternate | promise `node.events`; OTP `net_kernel:monitor_nodes` |
//! | nothing is delivered before the up or after the down | the same |
//! | at most once, in order and without gaps for each sender and receiver, at any size or address | promises `message.once`, `message.order` |
//! | nothing from or to another incarnation | promise `node.life` |
//! | a peer's incarnations never decrease | docs/contributing/protocol/session.md |
//! | once faults and sending stop, every accepted envelope is delivered | the same |
//! | on an idle close, every accepted envelope is delivered or carried to the next session | promise `node.idle` |
//! | both ends agree on which nodes a session connects | docs/contributing/protocol/session.md |
//! | only an incarnation that has crashed is found to have died | the same |

use std::collections::{BTreeMap, BTreeSet};

use starlings_runtime::{DownReason, NodeId, NodeInstance};

use super::node::Envelope;
use crate::proto::peers::{SessionKey, Side};

type Who = (NodeInstance, NodeId);

#[derive(Debug, Default)]
pub(crate) struct Oracle {
    live: BTreeMap<Who, (NodeInstance, SessionKey)>,
    last_up: BTreeMap<Who, NodeInstance>,
    /// The number of the last envelope from one incarnation to another, by sender and receiver.
    numbers: BTreeMap<(NodeInstance, NodeInstance, [u64; 2]), u64>,
    /// The next expected sequence number from a sender to a receiver in a session.
    places: BTreeMap<(NodeInstance, SessionKey, [u64; 2]), u64>,
    /// The two ends of each session, the dialer first.
    ends: BTreeMap<u64, [Option<NodeInstance>; 2]>,
    /// The envelopes that one incarnation has accepted for another and that are not delivered yet, by receiver and
    /// number.
    pending: BTreeMap<(NodeInstance, NodeInstance), BTreeSet<(u64, u64)>>,
    crashed: BTreeSet<NodeInstance>,
    pub(crate) delivered: u64,
    pub(crate) deaths: u64,
    pub(crate) ups: u64,
    /// The number of idle closes, and of envelopes that were carried over to the next session.
    pub(crate) idle_ends: u64,
    pub(crate) carried: u64,
}

impl Oracle {
    pub(crate) fn up(
        &mut self,
        me: &NodeInstance,
        peer: &NodeInstance,
        key: SessionKey,
    ) -> Result<(), String> {
        let who = (me.clone(), peer.node.clone());
        if let Some(before) = self.live.insert(who.clone(), (peer.clone(), key)) {
            return Err(format!("{me:?}: up of {peer:?} before the down of {before:?}"));
        }
        if let Some(before) = self.last_up.insert(who, peer.clone())
            && before.incarnation > peer.incarnation
        {
            return Err(format!("{me:?}: up of {peer:?} after that of {before:?}"));
        }
        let (dialler, listener) = match key.side {
            Side::Dialled => (me, peer),
            Side::Accepted => (peer, me),
        };
        let ends = [Some(dialler.clone()), Some(listener.clone())];
        let known = self.ends.entry(key.id).or_insert_with(|| ends.clone());
        if *known != ends {
            return Err(format!("session {} is between {known:?} and {ends:?}", key.id));
        }
        self.ups += 1;
        Ok(())
    }

    pub(crate) fn down(
        &mut self,
        me: &NodeInstance,
        peer: &NodeInstance,
        key: SessionKey,
        reason: &DownReason,
        carried: &BTreeSet<(u64, u64)>,
    ) -> Result<(), String> {
        let who = (me.clone(), peer.node.clone());
        let live = self.live.remove(&who);
        if live != Some((peer.clone(), key)) {
            return Err(format!("{me:?}: down of {peer:?} {key:?}, but {live:?} was up"));
        }
        let ends = (me.clone(), peer.clone());
        let pending = self.pending.remove(&ends).unwrap_or_default();
        if *reason != DownReason::Idle {
            return Ok(());
        }
        if pending != *carried {
            let why = "closed for want of use, and not delivered is";
            return Err(format!("{me:?}: {peer:?} {why} {pending:?}, of which go on {carried:?}"));
        }
        self.idle_ends += 1;
        self.carried += carried.len() as u64;
        self.pending.insert(ends, pending);
        Ok(())
    }

    pub(crate) fn died(&mut self, me: &NodeInstance, peer: &NodeInstance) -> Result<(), String> {
        if !self.crashed.contains(peer) {
            return Err(format!("{me:?}: {peer:?} is said to have died, but it is running"));
        }
        self.deaths += 1;
        Ok(())
    }

    pub(crate) fn accepted(&mut self, envelope: &Envelope) {
        let Envelope { from, to, receiver, number, .. } = envelope;
        let pending = self.pending.entry((from.clone(), to.clone())).or_default();
        pending.insert((*receiver, *number));
    }

    /// Forgets the envelopes for a dead incarnation, which are reported to their senders as failed.
    pub(crate) fn dropped(&mut self, me: &NodeInstance, peer: &NodeInstance) {
        self.pending.remove(&(me.clone(), peer.clone()));
    }

    pub(crate) fn delivered(
        &mut self,
        me: &NodeInstance,
        key: SessionKey,
        envelope: &Envelope,
    ) -> Result<(), String> {
        let Envelope { from, to, sender, receiver, number, place, .. } = envelope;
        let pair = [*sender, *receiver];
        let who = (me.clone(), from.node.clone());
        if self.live.get(&who) != Some(&(from.clone(), key)) {
            return Err(format!("{me:?}: {envelope:?} without a session"));
        }
        if to != me {
            return Err(format!("{me:?}: {envelope:?} is for another incarnation"));
        }
        let next = self.places.entry((me.clone(), key, pair)).or_default();
        if *next != *place {
            return Err(format!("{me:?}: {envelope:?} where {next} was due"));
        }
        *next += 1;
        let last = self.numbers.entry((from.clone(), to.clone(), pair)).or_default();
        if *last >= *number {
            return Err(format!("{me:?}: {envelope:?} after number {last}"));
        }
        *last = *number;
        if let Some(pending) = self.pending.get_mut(&(from.clone(), to.clone())) {
            pending.remove(&(*receiver, *number));
        }
        self.delivered += 1;
        Ok(())
    }

    /// Checks that every accepted envelope has been delivered. Call it at rest.
    pub(crate) fn settled(&self) -> Result<(), String> {
        match self.pending.iter().find(|(_, pending)| !pending.is_empty()) {
            Some(((from, to), pending)) => {
                Err(format!("{from:?}: {pending:?} never came to {to:?}"))
            }
            None => Ok(()),
        }
    }

    /// Forgets the sessions and pending envelopes of a crashed incarnation.
    pub(crate) fn crashed(&mut self, me: &NodeInstance) {
        self.crashed.insert(me.clone());
        self.live.retain(|(of, _), _| of != me);
        self.pending.retain(|(from, _), _| from != me);
    }
}
