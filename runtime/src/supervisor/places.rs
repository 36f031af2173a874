//! The driver of `proto::places`, which all supervisors of a node share.
//!
//! A node has it only once it has a limit, or has heard of a limit or an evacuation. Until then, placements ignore room.
//!
//! Outputs are performed outside of the lock, because sending a notice can end a session, and a woken child can give back its
//! offer. One thread at a time performs them, which keeps the notices in order.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::reports::{Report, Reports};
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::node::room::HeldPlace;
use crate::ordered::OrdMap;
use crate::proto::places::{
    Addressed, Claimant, Offers, OffersInput, PlaceNotice, Queue, QueueInput, QueueOutput, Ticket,
};
use crate::proto::supervision::ChildKey;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::Header;
use crate::spawn::Options;

/// This node's own places, and its children that wait for a place on any node.
pub(crate) struct Places {
    /// Leads to the node, without keeping it alive.
    own_peer: Arc<Peer>,
    clock_origin: Instant,
    /// Whether the sessions with the nodes that children wait for are kept open.
    holds_sessions: AtomicBool,
    state: Mutex<Shared>,
}

#[derive(Default)]
struct Shared {
    offers: OrdMap<&'static str, Offers>,
    queues: OrdMap<Arc<str>, Queue<Waker>>,
    /// How often the nodes or their evacuations have changed.
    changes: u64,
    /// When the waiting children look for a node again, because one that they have avoided may have recovered.
    next_look: Option<Instant>,
    outputs: VecDeque<Output>,
    is_performing: bool,
    is_timer_set: bool,
}

/// Names a waiting child.
#[derive(Debug)]
pub(super) struct Waker {
    pub(super) reports: Reports,
    pub(super) key: ChildKey,
}

struct Output {
    type_name: Arc<str>,
    action: QueueOutput<Waker>,
}

/// What a child waits for.
#[derive(Debug)]
pub(super) struct Wish {
    pub(super) hosts: Vec<NodeId>,
    /// The value of [`Places::changes`] before the hosts were listed.
    pub(super) changes: u64,
}

/// Keeps a child in the queue until this is dropped.
#[derive(Debug)]
pub(super) struct Queued {
    places: Arc<Places>,
    type_name: Arc<str>,
    ticket: Ticket,
}

/// A place that a node keeps for a child. If this is dropped unused, the next child gets it.
#[derive(Debug)]
pub(super) struct Offer {
    places: Arc<Places>,
    type_name: Arc<str>,
    /// `None` once the offer is used.
    host: Option<NodeId>,
}

/// One of this node's places, which is freed when this is dropped.
struct Taken {
    places: Arc<Places>,
    type_name: &'static str,
}

impl Places {
    pub(super) fn of(node: &Node) -> Arc<Self> {
        node.extension(|| {
            let limits = node.types().limits.iter();
            let offers = limits.map(|(name, limit)| (*name, Offers::new(*limit))).collect();
            Self {
                own_peer: Arc::clone(node.own_peer()),
                clock_origin: Instant::now(),
                holds_sessions: AtomicBool::new(false),
                state: Mutex::new(Shared { offers, ..Shared::default() }),
            }
        })
    }

    /// Returns `None` if this node knows of no limit and no evacuation.
    pub(crate) fn find(node: &Node) -> Option<Arc<Self>> {
        if node.types().limits.is_empty() { node.find_extension() } else { Some(Self::of(node)) }
    }

    pub(super) fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    /// Makes the waiting children look for a node again at this time, or earlier. Those that must wait on then ask again.
    pub(super) fn look_again_by(self: &Arc<Self>, time: Instant) {
        let mut state = self.state.lock();
        if state.next_look.is_some_and(|planned| planned <= time) {
            return;
        }
        state.next_look = Some(time);
        drop(state);

        let Some(node) = self.own_peer.owner() else { return };
        let places = Arc::clone(self);
        node.run(async move {
            sleep_until(time).await;
            let is_due = places.state.lock().next_look.take_if(|next| *next == time).is_some();
            if is_due {
                places.on_nodes_changed(&|_| true);
            }
        });
    }

    pub(super) fn is_awaited(&self, type_name: &str, host: &NodeId) -> bool {
        self.state.lock().queues.get(type_name).is_some_and(|queue| queue.waits_for(host))
    }

    /// Takes one of this node's places for a spawn.
    pub(super) fn take(
        self: &Arc<Self>,
        type_name: &'static str,
        options: &Options,
    ) -> Option<HeldPlace> {
        let claimant = match &options.parent {
            Some(parent) if options.has_supervisor_on_any_node() => {
                Claimant::Supervisor(parent.node())
            }
            Some(_) | None => Claimant::PlainSpawn,
        };

        let is_granted = self.apply(|state, now| {
            let mut outbox = Vec::new();
            let offers = state.offers.get_mut(type_name);
            let is_granted =
                offers.is_some_and(|offers| offers.try_take(now, claimant, &mut outbox));
            state.send(type_name, outbox);
            is_granted
        });
        if !is_granted {
            return None;
        }
        Some(HeldPlace::new(Taken { places: Arc::clone(self), type_name }))
    }

    /// Puts a child in the queue. It is woken at once if the nodes have changed since its wish was made.
    pub(super) fn enter(
        self: &Arc<Self>,
        type_name: &str,
        ticket: Ticket,
        wish: Wish,
        waker: Waker,
    ) -> Queued {
        self.hold_sessions();
        let type_name: Arc<str> = type_name.into();
        self.apply(|state, _| {
            if state.changes == wish.changes {
                state.queues.entry(Arc::clone(&type_name)).or_default();
                state.tell_queue(
                    &type_name,
                    QueueInput::Entered { ticket, hosts: wish.hosts, waker },
                );
            } else {
                let action = QueueOutput::Wake { waker, offered_by: None };
                state.outputs.push_back(Output { type_name: Arc::clone(&type_name), action });
            }
        });
        Queued { places: Arc::clone(self), type_name, ticket }
    }

    pub(crate) fn on_notice(self: &Arc<Self>, type_name: &str, from: NodeId, notice: PlaceNotice) {
        self.apply(|state, now| match notice {
            PlaceNotice::Wanted => state.tell_offers(now, type_name, OffersInput::Wanted(from)),
            PlaceNotice::Unwanted => state.tell_offers(now, type_name, OffersInput::Unwanted(from)),
            PlaceNotice::Declined => state.tell_offers(now, type_name, OffersInput::Declined(from)),
            PlaceNotice::Offered => state.tell_queue(type_name, QueueInput::Offered(from)),
            PlaceNotice::Expired => state.tell_queue(type_name, QueueInput::Expired(from)),
        });
    }

    /// Forgets what a peer has wanted and was offered, because its session has ended.
    pub(super) fn on_lost(self: &Arc<Self>, peer: &NodeId) {
        self.apply(|state, now| {
            for type_name in Vec::from_iter(state.offers.keys().copied()) {
                state.tell_offers(now, type_name, OffersInput::Lost(peer.clone()));
            }
        });
    }

    /// Makes the waiting children of the affected types look for a node again.
    pub(super) fn on_nodes_changed(self: &Arc<Self>, is_affected: &dyn Fn(&str) -> bool) {
        self.apply(|state, _| {
            state.changes += 1;
            for type_name in Vec::from_iter(state.queues.keys().cloned()) {
                if is_affected(&type_name) {
                    state.tell_queue(&type_name, QueueInput::Changed);
                }
            }
        });
    }

    fn hold_sessions(self: &Arc<Self>) {
        if self.holds_sessions.swap(true, Ordering::Relaxed) {
            return;
        }

        let Some(node) = self.own_peer.owner() else { return };
        let places = Arc::downgrade(self);
        node.hold_while(move |peer: &NodeInstance| {
            let Some(places) = Weak::upgrade(&places) else { return false };
            places.state.lock().queues.values().any(|queue| queue.waits_for(&peer.node))
        });
    }

    /// Changes the state, and then performs the outputs, unless another call is doing so.
    fn apply<T>(self: &Arc<Self>, change: impl FnOnce(&mut Shared, Duration) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state, self.clock_origin.elapsed());
        if std::mem::replace(&mut state.is_performing, true) {
            return result;
        }

        while let Some(output) = state.outputs.pop_front() {
            drop(state);
            self.perform(output);
            state = self.state.lock();
        }
        state.is_performing = false;

        // A later offer expires later, so a timer that is set is never too late.
        let deadline = state.offers.values().filter_map(Offers::deadline).min();
        if let Some(deadline) = deadline
            && !std::mem::replace(&mut state.is_timer_set, true)
        {
            drop(state);
            self.set_timer(deadline);
        }
        result
    }

    fn perform(self: &Arc<Self>, Output { type_name, action }: Output) {
        match action {
            QueueOutput::Wake { waker, offered_by } => {
                let places = Arc::clone(self);
                let offer = offered_by.map(|host| Offer { places, type_name, host: Some(host) });
                waker.reports.push(Report::Woken(waker.key, offer));
            }
            QueueOutput::Send(Addressed { to, notice }) if to == self.own_peer.instance().node => {
                self.on_notice(&type_name, to, notice);
            }
            QueueOutput::Send(Addressed { to, notice }) => {
                if let Some(peer) = self.own_peer.owner().and_then(|node| node.connected_peer(&to))
                {
                    let type_name = type_name.to_string();
                    peer.send_notice(LaneKey::RETURNS, &Header::Places { type_name, notice });
                }
            }
        }
    }

    fn set_timer(self: &Arc<Self>, deadline: Duration) {
        let Some(node) = self.own_peer.owner() else { return };
        let places = Arc::clone(self);
        node.run(async move {
            sleep_until(places.clock_origin + deadline).await;
            places.apply(|state, now| {
                state.is_timer_set = false;
                for type_name in Vec::from_iter(state.offers.keys().copied()) {
                    state.tell_offers(now, type_name, OffersInput::Elapsed);
                }
            });
        });
    }
}

impl Shared {
    fn tell_offers(&mut self, now: Duration, type_name: &str, input: OffersInput) {
        let Some(offers) = self.offers.get_mut(type_name) else { return };
        let mut outbox = Vec::new();
        offers.handle(now, input, &mut outbox);
        self.send(type_name, outbox);
    }

    fn tell_queue(&mut self, type_name: &str, input: QueueInput<Waker>) {
        let Some(queue) = self.queues.get_mut(type_name) else { return };
        let mut outbox = Vec::new();
        queue.handle(input, &mut outbox);
        self.outputs.extend(
            outbox.into_iter().map(|action| Output { type_name: type_name.into(), action }),
        );
    }

    fn send(&mut self, type_name: &str, notices: Vec<Addressed>) {
        let actions = notices.into_iter().map(QueueOutput::Send);
        self.outputs.extend(actions.map(|action| Output { type_name: type_name.into(), action }));
    }
}

impl Offer {
    pub(super) fn is_from(&self, host: &NodeId) -> bool {
        self.host.as_ref() == Some(host)
    }

    /// Records that a start is about to take the place.
    pub(super) fn accept(mut self) {
        self.host = None;
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        if let Some(host) = self.host.take() {
            self.places.on_notice(&self.type_name, host, PlaceNotice::Offered);
        }
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        // The waker is dropped under the lock. It is not the last owner of the reports, because the supervisor still runs.
        let left = QueueInput::Left(self.ticket);
        self.places.apply(|state, _| state.tell_queue(&self.type_name, left));
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.places.apply(|state, now| state.tell_offers(now, self.type_name, OffersInput::Freed));
    }
}

impl fmt::Debug for Places {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Places")
    }
}
