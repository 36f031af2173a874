//! The machine of the topics service: which nodes get an event, and when subscribers must be told of a gap.
//!
//! Each subscribed topic is one fact. Events travel on a [`Link`] for each peer.
//!
//! Invariant: after [`State::stop_waiting`] for a topic, each event of a peer either arrives, or is covered by a gap
//! that is reported before the peer's next event.

use std::time::Duration;

use starlings_replication::Holding;
use starlings_replication::internal::proto::batch::Message;
use starlings_replication::internal::proto::facts::{Facts, TooManyFacts};
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::{AnyPid, NodeId, NodeInstance};

use super::backlog::Source;
use super::known::KnownNodes;
use super::link::{Link, Relation};
use super::name::Name;
use super::queue::Losses;
use super::wire::{ACK, Ack, Encoded, Epochs, ITEMS, Item, Items};

/// What the machine reports to its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    Received {
        topic: Name,
        event: Encoded,
    },
    /// A peer has dropped events for this node.
    Dropped {
        topic: Name,
        count: u64,
    },
    /// Events of any topic may be missing, because a session or a count was lost.
    Lost(NodeId),
    /// A peer may have published events before its link to this node existed.
    JoinedLate(NodeId),
    /// A peer has acknowledged a subscription only after `ready` had returned.
    AcknowledgedLate {
        topic: Name,
        peer: NodeId,
    },
}

type Outbox = Vec<Output<Event>>;

#[derive(Debug)]
pub(crate) struct State {
    facts: Facts<Name, ()>,
    /// For each subscribed topic, the position of its fact in this node's feed.
    positions: OrdMap<Name, u64>,
    peers: OrdMap<NodeInstance, Peer>,
    known: KnownNodes,
    last_epoch: u64,
    has_published: bool,
    is_leaving: bool,
}

#[derive(Debug)]
struct Peer {
    home: AnyPid,
    link: Link,
    /// Whether the peer has said that it publishes nothing more.
    has_closed: bool,
    /// The subscriptions that are ready although the peer has not acknowledged them, by position. The peer's events for
    /// them are discarded until then, so that none overtakes the gap.
    late: OrdMap<u64, Name>,
}

impl State {
    pub(crate) fn new(me: AnyPid) -> Self {
        let (positions, peers, known) = Default::default();
        let facts = Facts::new(me);
        Self {
            facts,
            positions,
            peers,
            known,
            last_epoch: 0,
            has_published: false,
            is_leaving: false,
        }
    }

    /// Asks all nodes for the events of a topic, unless this node already does. Returns the position for
    /// [`State::is_known`].
    pub(crate) fn subscribe(&mut self, topic: &Name) -> Result<u64, TooManyFacts> {
        self.facts.put(topic.clone(), Some(()))?;
        Ok(*self.positions.entry(topic.clone()).or_insert_with(|| self.facts.own().position()))
    }

    pub(crate) fn unsubscribe(&mut self, topic: &Name) {
        if let Some(position) = self.positions.remove(topic) {
            self.peers.values_mut().for_each(|peer| drop(peer.late.remove(&position)));
        }
        // A removal is never refused.
        let _ = self.facts.put(topic.clone(), None);
    }

    /// Whether all peers know this node's subscriptions up to a position.
    pub(crate) fn is_known(&self, position: u64) -> bool {
        let later = self.facts.own().position() - position;
        self.peers.values().all(|peer| peer.link.is_open())
            && self.facts.own().lacking().all(|(_, lacking)| lacking <= later)
    }

    /// Makes a subscription ready. Each peer that has not acknowledged it causes a gap when it does.
    pub(crate) fn stop_waiting(&mut self, topic: &Name) {
        let Some(&position) = self.positions.get(topic).filter(|it| !self.is_known(**it)) else {
            return;
        };
        for (instance, peer) in &mut self.peers {
            if acknowledged(&self.facts, instance) < position {
                peer.late.insert(position, topic.clone());
            }
        }
    }

    /// Reports a gap for a failed session or an unclosed link. One failure usually ends both, and is reported once.
    pub(crate) fn note_lost(&mut self, peer: &NodeInstance, outbox: &mut Outbox) {
        if self.known.forget(peer) && !self.is_leaving {
            outbox.push(Output::Event(Event::Lost(peer.node.clone())));
        }
    }

    /// Reports a gap for a new session or link, unless the node's earlier events are accounted for.
    pub(crate) fn note_connected(&mut self, peer: &NodeInstance, outbox: &mut Outbox) {
        if !self.known.connect(peer) {
            outbox.push(Output::Event(Event::JoinedLate(peer.node.clone())));
        }
    }

    /// Remembers that a session has ended cleanly, so that the return of the same incarnation is no gap.
    pub(crate) fn note_departed(&mut self, peer: &NodeInstance) {
        self.known.depart(peer);
    }

    /// Queues an event for the peers that may want it. Returns the events of any topic that full queues have dropped.
    pub(crate) fn publish(&mut self, source: &Source, event: &Encoded) -> Losses {
        self.has_published = true;
        let (topic, mut losses) = (&source.topic, Losses::new());
        for (instance, peer) in &mut self.peers {
            // Until a peer's subscriptions have arrived, it gets the events of all topics.
            let is_wanted = !peer.link.is_open()
                || self.facts.lacks(instance)
                || self.facts.keys_of(instance, topic..=topic).next().is_some();
            if is_wanted {
                peer.link.queue.offer(source, event, &mut losses);
            }
        }
        losses
    }

    /// The number of other nodes that are known to subscribe to each topic.
    pub(crate) fn remote_subscriptions(&self) -> OrdMap<Name, usize> {
        let mut counts = OrdMap::new();
        for topic in self.peers.keys().flat_map(|peer| self.facts.keys_of(peer, ..)) {
            *counts.entry(topic.clone()).or_default() += 1;
        }
        counts
    }

    fn on_up(&mut self, now: Duration, home: AnyPid, outbox: &mut Outbox) {
        let same_name = self.peers.keys().find(|peer| peer.node == *home.node()).cloned();
        if let Some(earlier) = same_name {
            if earlier > *home.instance() {
                return;
            }
            self.discard_replaced(now, &earlier, outbox);
        }
        self.note_connected(home.instance(), outbox);
        self.last_epoch += 1;
        self.add_peer(home, self.last_epoch);
    }

    fn add_peer(&mut self, home: AnyPid, epoch: u64) {
        let mut link = Link::new(home.instance().clone(), epoch, self.has_published);
        if self.is_leaving {
            link.queue.close();
        }
        let peer = Peer { home, link, has_closed: false, late: OrdMap::new() };
        self.peers.insert(peer.home.instance().clone(), peer);
    }

    fn on_down(&mut self, now: Duration, instance: &NodeInstance, outbox: &mut Outbox) {
        if self.discard(now, instance, outbox) {
            self.note_lost(instance, outbox);
        }
    }

    /// Discards a link whose successor follows at once.
    fn discard_replaced(&mut self, now: Duration, instance: &NodeInstance, outbox: &mut Outbox) {
        if self.discard(now, instance, outbox) && !self.is_leaving {
            outbox.push(Output::Event(Event::Lost(instance.node.clone())));
        }
    }

    /// Discards the link with a peer. Returns whether events of the peer may be missing.
    fn discard(&mut self, now: Duration, instance: &NodeInstance, outbox: &mut Outbox) -> bool {
        self.facts.changes(now, &Input::Down(instance), outbox);
        self.peers.remove(instance).is_some_and(|peer| !peer.has_closed || !peer.late.is_empty())
    }

    /// Reports a gap for each late subscription that a peer has acknowledged.
    fn report_late(&mut self, from: &NodeInstance, outbox: &mut Outbox) {
        let Some(peer) = self.peers.get_mut(from).filter(|it| !it.late.is_empty()) else { return };
        let still_late = peer.late.split_off(&(acknowledged(&self.facts, from) + 1));
        for topic in std::mem::replace(&mut peer.late, still_late).into_values() {
            outbox.push(Output::Event(Event::AcknowledgedLate { topic, peer: from.node.clone() }));
        }
    }

    /// Returns the peer if a message belongs to its current link.
    fn current(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        epochs: Epochs,
        outbox: &mut Outbox,
    ) -> Option<&mut Peer> {
        let peer = self.peers.get_mut(from)?;
        if peer.link.relate(epochs) == Relation::Newer {
            // This end keeps its epoch. Otherwise each end would replace its link in answer to the other, for ever.
            let (home, epoch) = (peer.home.clone(), peer.link.epoch());
            self.discard_replaced(now, from, outbox);
            self.add_peer(home, epoch);
        }
        let peer = self.peers.get_mut(from)?;
        (peer.link.relate(epochs) == Relation::Current).then_some(peer)
    }

    fn on_items(&mut self, now: Duration, from: &NodeInstance, items: Items, outbox: &mut Outbox) {
        let peer = self.current(now, from, items.epochs, outbox);
        let accepted = peer.map(|peer| peer.link.accept(items)).unwrap_or_default();
        let Some(peer) = self.peers.get_mut(from) else { return };
        peer.link.owe_ack();
        for item in accepted {
            let event = match item {
                Item::Opened { has_published } => {
                    // Facts are exchanged only from here on, so that none from an earlier session can pass as complete.
                    let up = Input::Up { home: peer.home.clone(), version: 1 };
                    self.facts.changes(now, &up, outbox);
                    has_published.then(|| Event::JoinedLate(from.node.clone()))
                }
                Item::Event { topic, event } => {
                    let is_late = !peer.late.is_empty()
                        && self.positions.get(&topic).is_some_and(|it| peer.late.contains_key(it));
                    (!is_late).then_some(Event::Received { topic, event })
                }
                Item::Dropped { topic, count } => Some(Event::Dropped { topic, count }),
                Item::DroppedUncounted => Some(Event::Lost(from.node.clone())),
                Item::Closed => {
                    peer.has_closed = true;
                    None
                }
            };
            outbox.extend(event.map(Output::Event));
        }
    }

    fn on_message(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: Message<'_>,
        outbox: &mut Outbox,
    ) {
        let malformed = || Output::refusal(from, &message, "the message about topics is malformed");
        match message.number {
            ITEMS => match message.read::<Items>() {
                Some((items, _)) => self.on_items(now, from, items, outbox),
                None => outbox.push(malformed()),
            },
            ACK => match message.read::<Ack>() {
                Some((ack, _)) => {
                    if let Some(peer) = self.current(now, from, ack.epochs, outbox) {
                        peer.link.on_ack(now, ack.received);
                    }
                }
                None => outbox.push(malformed()),
            },
            _ => {
                let before = self.facts.home(from).cloned();
                let was_sent_all = self.facts.lacks(from);
                let changes = self.facts.changes(now, &Input::Received { from, message }, outbox);
                let added: OrdSet<_> =
                    changes.iter().filter(|it| it.value.is_some()).map(|it| &it.key).collect();
                if !added.is_empty() {
                    // A new subscriber may be waiting in `ready`.
                    self.facts.acknowledge(now, from);
                    // Events that were queued for an earlier subscription may have a hole behind them. They must arrive
                    // before `ready` returns or a late gap is reported, so the acknowledgement waits for them.
                    if let Some(peer) = self.peers.get_mut(from).filter(|_| !was_sent_all) {
                        peer.link.queue.set_barrier(&added);
                    }
                }
                if let Some(before) = before.filter(|it| it.is_gone()) {
                    // The copy of the peer's subscriptions has started over, and is incomplete as in a new session.
                    self.on_up(now, before.pid(0), outbox);
                }
                self.report_late(from, outbox);
            }
        }
        let is_withheld = self.peers.get(from).is_some_and(|it| it.link.queue.is_before_barrier());
        self.facts.withhold_acknowledgements(from, is_withheld);
    }
}

/// The position up to which a peer has acknowledged this node's subscriptions. It is 0 until their link is open.
fn acknowledged(facts: &Facts<Name, ()>, peer: &NodeInstance) -> u64 {
    let lacking = facts.own().lacking().find(|(reader, _)| *reader == peer);
    lacking.map_or(0, |(_, lacking)| facts.own().position() - lacking)
}

impl Machine for State {
    type Event = Event;

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Outbox) {
        match input {
            Input::Up { home, .. } => self.on_up(now, home, outbox),
            Input::Down(peer) => self.on_down(now, peer, outbox),
            Input::Received { from, message } => self.on_message(now, from, message, outbox),
            Input::Refused(instance) => {
                self.facts.changes(now, &input, outbox);
                if let Some(peer) = self.peers.get_mut(instance) {
                    peer.link.on_refused(now);
                }
            }
            Input::Leaving => {
                self.is_leaving = true;
                self.peers.values_mut().for_each(|peer| peer.link.queue.close());
            }
            Input::Elapsed => {
                for (instance, peer) in &mut self.peers {
                    if let Some(bytes) = peer.link.take_batch(now) {
                        outbox.push(Output::Send { to: vec![instance.clone()], bytes });
                    }
                }
                self.facts.changes(now, &input, outbox);
            }
            Input::Ended(_) => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let links = self.peers.values().filter_map(|peer| peer.link.deadline());
        links.chain(self.facts.deadline()).min()
    }

    fn has_left(&self) -> bool {
        self.peers.values().all(|peer| peer.link.is_drained() || peer.has_closed)
    }

    fn taken(&self) -> u64 {
        self.peers.values().map(|peer| peer.link.queue.acked()).sum()
    }

    fn holding(&self) -> Holding {
        self.facts.holding()
    }

    fn needs(&self, instance: &NodeInstance) -> bool {
        let is_busy = |peer: &Peer| !peer.link.is_open() || !peer.link.is_drained();
        self.facts.needs(instance) || self.peers.get(instance).is_some_and(is_busy)
    }
}

#[cfg(test)]
mod tests;
