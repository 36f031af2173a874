//! How the peers of one node learn of each other, so that connected nodes become a full mesh, and stay one.
//!
//! ```text
//!   a, met by p and q             x, new
//!        ◀──────── session ────────▶
//!        ◀───── Meet(where x is) ───          each says where it can be dialled, if anywhere
//!        ────── Know(p, q) ────────▶  dials p and q
//!        ────── Listed ────────────▶  is ready once it has tried p and q
//! ```
//!
//! When a node has met two peers, it sends the later one the address of the earlier one. If only the later one can be
//! dialled, it tells the earlier one instead. A joining node therefore learns all addresses in one message, usually no
//! other node gets a message, and each pair needs one dial.
//!
//! That rule makes the mesh form quickly. A second rule makes it complete: each node periodically asks one of its
//! peers, round-robin, for everything that the peer knows. This repairs lost messages, and if one end of a pair cannot
//! dial the other, the other end tries too.
//!
//! A node [follows](Output::Follow) its peers and the nodes that it has heard of: it dials them until it reaches them,
//! and again when their session is lost. It follows a peer from the start of the session, which may be lost before the
//! peer has sent anything. A peer that sends nothing for [`MEET_MAX`] is assumed not to take part in a mesh, and is
//! unfollowed.
//!
//! Invariant: once no more messages are lost, two nodes that are connected to a third become connected, unless neither
//! can dial the other, or their last session was closed manually.
//!
//! This module does not recognize nodes that want to stay out of the mesh. Hidden nodes never reach it.
//!
//! Source: the meshing of visible nodes by Erlang's `global`, in which every node tells every other; and the
//! anti-entropy of "Epidemic algorithms for replicated database maintenance" (Demers et al., 1987).

use core::net::{IpAddr, SocketAddr};
use std::ops::Bound;
use std::time::Duration;

use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::RetryPolicy;
use starlings_runtime::{NodeId, NodeInstance};

#[cfg(test)]
mod tests;
pub(crate) mod wire;

use wire::{Known, Message};

/// Most nodes in one [`Message::Know`]. A sender splits longer lists, and a receiver ignores the excess. With the
/// longest names and addresses, a message takes 130 KB.
pub(crate) const KNOWN_MAX: usize = 256;

/// Longest address that is accepted from another node, in bytes. Gossip has the same limit.
pub(crate) const ADDRESS_BYTES_MAX: usize = 255;

/// How long a peer has to send its address before it is assumed not to take part in a mesh. This is longer than the
/// usual silent period, after which a hung peer loses its session. An address that arrives later is still accepted.
pub(crate) const MEET_MAX: Duration = Duration::from_secs(60);

/// Most distinct hosts that are reported as [`Output::SeenAt`]. This is more than a machine has interfaces.
const SEEN_MAX: usize = 16;

/// An input of the state machine.
#[derive(Debug, Clone)]
pub(crate) enum Input {
    /// A session with a visible node is up, or was up already when the events were first read.
    Up(NodeInstance),
    /// That session is down.
    Down(NodeInstance),
    /// A peer has started or stopped a mesh server that ends its lists with [`Message::Listed`].
    Lists { peer: NodeInstance, is_running: bool },
    /// A node sent a message.
    Received { from: NodeInstance, message: Message },
    /// The remote end of the session with a peer is at this host.
    Sees { peer: NodeInstance, host: IpAddr },
    /// The session with a peer has moved to a detour, so the host at which that peer saw this node may be outdated.
    Detoured(NodeInstance),
    /// The deadline has passed.
    Elapsed,
}

/// What the driver has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    /// Send a message to another node. If it is lost, that node asks for it again.
    Send { to: NodeInstance, message: Message },
    /// Stay connected with this node, at this address or at one that is known already.
    Follow { node: NodeId, address: Option<String> },
    /// Do not stay connected with this node, unless the program wants that.
    Unfollow(NodeId),
    /// A peer sees this node at this address, so this node announces it as its own.
    SeenAt(SocketAddr),
}

/// The peers of one node, with the addresses that they have sent.
#[derive(Debug)]
pub(crate) struct State {
    me: NodeId,
    /// The address at which others can dial this node, if there is one.
    address: Option<String>,
    /// The listening port, if this node listens on all interfaces and advertises no address. Each peer then reports the
    /// host at which it sees this node.
    any_port: Option<u16>,
    /// The reported hosts that have already been output.
    seen_at: OrdSet<IpAddr>,
    /// Visible peers with a session that is up. Bounded by the nodes that know the cookie.
    peers: OrdMap<NodeId, Peer>,
    /// The peer that was last asked for everything that it knows.
    asked: NodeId,
    ask_at: Duration,
    /// The time between two anti-entropy requests. Each costs about 40 bytes per node of the cluster, in each direction.
    ask_pause: Duration,
}

#[derive(Debug)]
struct Peer {
    instance: NodeInstance,
    met: Met,
    /// The host at which the peer sees this node.
    sees_at: Option<IpAddr>,
    /// The address of this node that was last sent to the peer.
    told: Option<String>,
    list: List,
}

/// Whether a peer has sent the list of its own peers.
#[derive(Debug, PartialEq, Eq)]
enum List {
    /// The peer runs no mesh server, or one of a release that does not mark the end of its list.
    NotExpected,
    Expected,
    Received,
}

#[derive(Debug)]
enum Met {
    /// The peer has sent no address yet. Holds the time at which the session came up.
    NotYet(Duration),
    At(Option<String>),
    /// The peer does not take part in a mesh.
    Never,
}

impl State {
    pub(crate) fn new(me: NodeId, address: Option<String>) -> Self {
        // Each node starts with the peer that follows its own name, so that they do not all ask the same peer.
        let peers = OrdMap::new();
        let asked = me.clone();
        let (any_port, seen_at) = Default::default();
        let ask_at = Duration::MAX;
        let ask_pause = RetryPolicy::ANTI_ENTROPY.first;
        Self { me, address, any_port, seen_at, peers, asked, ask_at, ask_pause }
    }

    /// Sets the port of a node that listens on all interfaces.
    pub(crate) fn at_any(mut self, port: Option<u16>) -> Self {
        self.any_port = port;
        self
    }

    /// The peers that this node considers connected.
    #[cfg(any(test, starlings_fuzz))]
    pub(crate) fn peers(&self) -> impl Iterator<Item = &NodeInstance> {
        self.peers.values().map(|peer| &peer.instance)
    }

    /// Whether a peer has yet to send the list of its own peers.
    pub(crate) fn awaits_list_of(&self, peer: &NodeInstance) -> bool {
        let known = self.peers.get(&peer.node);
        known.is_some_and(|known| known.instance == *peer && known.list == List::Expected)
    }

    /// When [`Input::Elapsed`] is due.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        (!self.peers.is_empty()).then_some(self.ask_at)
    }

    pub(crate) fn handle(&mut self, now: Duration, input: Input, outbox: &mut Vec<Output>) {
        match input {
            Input::Up(peer) => {
                self.ask_soon(now);
                if !self.is_connected(&peer) {
                    let met = Met::NotYet(now);
                    let (sees_at, told) = Default::default();
                    let entry = Peer {
                        instance: peer.clone(),
                        met,
                        sees_at,
                        told,
                        list: List::NotExpected,
                    };
                    self.peers.insert(peer.node.clone(), entry);
                    outbox.push(Output::Follow { node: peer.node.clone(), address: None });
                    outbox.push(self.meet(peer, false));
                }
            }
            Input::Down(peer) => {
                if self.is_connected(&peer) {
                    self.ask_soon(now);
                    self.peers.remove(&peer.node);
                    self.announce_address(outbox);
                }
            }
            Input::Received { from, .. } if !self.is_connected(&from) => {}
            Input::Received { from, message: Message::Meet { address, is_again } } => {
                let address = address.filter(|address| address.len() <= ADDRESS_BYTES_MAX);
                self.on_met(from, address, is_again, outbox);
            }
            Input::Received { message: Message::Know(known), .. } => {
                let known = known.into_iter().take(KNOWN_MAX);
                let news = known.filter(|known| self.is_worth_dialling(known));
                let follow = |Known { node, address }| Output::Follow {
                    node: node.node,
                    address: Some(address),
                };
                outbox.extend(news.map(follow));
            }
            Input::Received { from, message: Message::Seen(host) } => {
                self.on_seen(&from, host, outbox);
            }
            Input::Received { from, message: Message::Listed } => {
                self.set_list(&from, List::Received);
            }
            Input::Lists { peer, is_running: true } => self.set_list(&peer, List::Expected),
            Input::Lists { peer, is_running: false } => self.set_list(&peer, List::NotExpected),
            Input::Sees { peer, host } => {
                if self.is_connected(&peer) {
                    outbox.push(Output::Send { to: peer, message: Message::Seen(host) });
                }
            }
            Input::Detoured(peer) => {
                if let Some(peer) = self.peers.get_mut(&peer.node) {
                    peer.sees_at = None;
                }
                self.announce_address(outbox);
            }
            Input::Elapsed => self.on_elapsed(now, outbox),
        }
    }

    /// Records the state of a peer's list. A list that was received stays so for the rest of the session.
    fn set_list(&mut self, peer: &NodeInstance, list: List) {
        let known = self.peers.get_mut(&peer.node);
        if let Some(known) =
            known.filter(|known| known.instance == *peer && known.list != List::Received)
        {
            known.list = list;
        }
    }

    /// Records the host at which a peer sees this node. IPv6 link-local addresses are ignored, because they need an
    /// interface name, which differs from host to host.
    fn on_seen(&mut self, from: &NodeInstance, host: IpAddr, outbox: &mut Vec<Output>) {
        let Some(port) = self.any_port else { return };
        if matches!(host, IpAddr::V6(host) if host.is_unicast_link_local()) {
            return;
        }
        if let Some(peer) = self.peers.get_mut(&from.node) {
            peer.sees_at = Some(host);
        }
        if self.seen_at.len() < SEEN_MAX && self.seen_at.insert(host) {
            outbox.push(Output::SeenAt(SocketAddr::new(host, port)));
        }
        self.announce_address(outbox);
    }

    /// Returns the address of this node to send to a peer, which is the address at which that peer sees it. Each
    /// address thus goes only to peers for which it works, and is forgotten with their sessions. A peer on the same
    /// host sees a loopback address, which it must not pass on, so it gets the address that another peer sees.
    fn address_for(&self, peer: &Peer) -> Option<String> {
        let Some(port) = self.any_port else { return self.address.clone() };
        let leads_here = |host: &IpAddr| !host.is_loopback();
        let others = || self.peers.values().filter_map(|peer| peer.sees_at).find(leads_here);
        let host = peer.sees_at.filter(leads_here).or_else(others).or(peer.sees_at)?;
        Some(SocketAddr::new(host, port).to_string())
    }

    /// Sends this node's address to each peer for which it has changed. A stale address is better than none, so an
    /// address is never withdrawn.
    fn announce_address(&mut self, outbox: &mut Vec<Output>) {
        let is_changed = |peer: &&Peer| {
            let address = self.address_for(peer);
            address.is_some() && address != peer.told
        };
        let changed = self.peers.values().filter(is_changed).map(|peer| peer.instance.clone());
        for peer in changed.collect::<Vec<_>>() {
            outbox.push(self.meet(peer, false));
        }
    }

    fn is_connected(&self, peer: &NodeInstance) -> bool {
        self.peers.get(&peer.node).is_some_and(|known| known.instance == *peer)
    }

    /// Whether a node is worth dialling, either now or once the session with its earlier incarnation is lost.
    fn is_worth_dialling(&self, Known { node, address }: &Known) -> bool {
        let peer = self.peers.get(&node.node);
        node.node != self.me
            && address.len() <= ADDRESS_BYTES_MAX
            && peer.is_none_or(|peer| peer.instance.incarnation < node.incarnation)
    }

    fn on_met(
        &mut self,
        from: NodeInstance,
        address: Option<String>,
        is_again: bool,
        outbox: &mut Vec<Output>,
    ) {
        if is_again {
            outbox.push(self.meet(from.clone(), false));
        }
        outbox.push(Output::Follow { node: from.node.clone(), address: address.clone() });
        let mut others = Vec::new();
        let mut not_dialled = Vec::new();
        for peer in self.peers.values().filter(|peer| peer.instance != from) {
            match &peer.met {
                Met::At(Some(address)) => {
                    others.push(Known { node: peer.instance.clone(), address: address.clone() });
                }
                Met::At(None) => not_dialled.push(peer.instance.clone()),
                Met::NotYet(_) | Met::Never => {}
            }
        }
        while !others.is_empty() {
            let rest = others.split_off(others.len().min(KNOWN_MAX));
            outbox.push(know(from.clone(), others));
            others = rest;
        }
        if let Some(address) = &address {
            let entry = Known { node: from.clone(), address: address.clone() };
            outbox.extend(not_dialled.into_iter().map(|to| know(to, vec![entry.clone()])));
        }
        if let Some(peer) = self.peers.get_mut(&from.node) {
            peer.met = Met::At(address);
        }
        outbox.push(Output::Send { to: from, message: Message::Listed });
    }

    /// Asks a peer soon, since messages may have been missed.
    fn ask_soon(&mut self, now: Duration) {
        self.ask_at = self.ask_at.min(now + RetryPolicy::ANTI_ENTROPY.first);
        self.ask_pause = RetryPolicy::ANTI_ENTROPY.first;
    }

    fn on_elapsed(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        self.ask_pause = RetryPolicy::ANTI_ENTROPY.pause_after(self.ask_pause);
        self.ask_at = now + self.ask_pause;
        for (node, peer) in &mut self.peers {
            if matches!(peer.met, Met::NotYet(since) if since + MEET_MAX <= now) {
                peer.met = Met::Never;
                outbox.push(Output::Unfollow(node.clone()));
            }
        }
        let behind = (Bound::Excluded(&self.asked), Bound::Unbounded);
        let next = self.peers.range(behind).next().or_else(|| self.peers.first_key_value());
        if let Some((node, _)) = next {
            self.asked = node.clone();
        }
        // A peer whose list was lost is asked early, because `ready` waits for that list.
        let is_due = |peer: &&Peer| peer.instance.node == self.asked || peer.list == List::Expected;
        let due = self.peers.values().filter(is_due).map(|peer| peer.instance.clone());
        for peer in due.collect::<Vec<_>>() {
            outbox.push(self.meet(peer, true));
        }
    }

    fn meet(&mut self, to: NodeInstance, is_again: bool) -> Output {
        let address = self.peers.get(&to.node).and_then(|peer| self.address_for(peer));
        if let Some(peer) = self.peers.get_mut(&to.node) {
            peer.told.clone_from(&address);
        }
        Output::Send { to, message: Message::Meet { address, is_again } }
    }
}

fn know(to: NodeInstance, known: Vec<Known>) -> Output {
    Output::Send { to, message: Message::Know(known) }
}
