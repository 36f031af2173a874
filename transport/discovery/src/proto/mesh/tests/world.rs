//! Simulates nodes that connect, lose their sessions, disconnect and crash, and the messages between them. As in a real
//! node, the transport's address book decides which nodes are dialled, and at which address.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use starlings_runtime::internal::services::RetryPolicy;
use starlings_runtime::{DownReason, NodeInstance};
use starlings_transport::internal::discovery::Book;

use super::instance;
use crate::proto::mesh::wire::Message;
use crate::proto::mesh::{Input, Output, State};

/// An event that one node receives from another. Events arrive in order.
#[derive(Debug)]
enum Item {
    Up(NodeInstance),
    Message(NodeInstance, Message),
    Down(NodeInstance),
}

/// One end of a session: its number, and the node at the other end.
type End = (u64, NodeInstance);

pub(super) struct World {
    pub(super) random: StdRng,
    pub(super) nodes: Vec<Member>,
    /// Whether messages between nodes and dials are lost now and then.
    pub(super) is_lossy: bool,
    now: Duration,
    sessions: u64,
    /// The first node's end of its session with the second node. The other end may not have noticed yet that the session
    /// is over.
    ends: BTreeMap<(usize, usize), End>,
    ways: BTreeMap<(usize, usize), VecDeque<Item>>,
    /// The first node keeps the second one connected.
    keeps: BTreeSet<(usize, usize)>,
    /// The pairs that the program has disconnected and not reconnected. The flag says whether both nodes are still the
    /// same incarnations.
    parted: BTreeMap<(usize, usize), bool>,
}

pub(super) struct Member {
    instance: NodeInstance,
    pub(super) reach: Reach,
    /// Whether each incarnation has a different address.
    pub(super) moves: bool,
    address: Option<String>,
    /// The node's side of a partition. Nodes on different sides cannot reach each other.
    side: bool,
    state: State,
    book: Book,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Other nodes can dial it.
    Dialled,
    /// No other node can dial it, and it sends no address.
    Silent,
    /// No other node can dial it, but it sends an address that works only from its own host.
    Mistaken,
}

impl Member {
    fn new(instance: NodeInstance, reach: Reach, moves: bool) -> Self {
        let name = instance.node.name();
        // The address that the node announces.
        let address = match reach {
            Reach::Dialled if moves => Some(format!("{name}:{}", instance.incarnation.0)),
            Reach::Dialled => Some(format!("{name}:0")),
            Reach::Silent => None,
            Reach::Mistaken => Some("127.0.0.1:1".to_owned()),
        };
        let state = State::new(instance.node.clone(), address.clone());
        Self { instance, reach, moves, address, side: false, state, book: Book::default() }
    }
}

pub(super) fn pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}

fn index_of(node: &NodeInstance) -> usize {
    node.node.name().trim_start_matches('n').parse().unwrap()
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            nodes: Vec::new(),
            is_lossy: true,
            now: Duration::ZERO,
            sessions: 0,
            ends: BTreeMap::new(),
            ways: BTreeMap::new(),
            keeps: BTreeSet::new(),
            parted: BTreeMap::new(),
        };
        for index in 0..world.random.random_range(2..=8) {
            let reach = match world.random.random_range(0..6) {
                // At least one node that the others can connect to.
                _ if index == 0 => Reach::Dialled,
                0 => Reach::Silent,
                1 => Reach::Mistaken,
                _ => Reach::Dialled,
            };
            let moves = world.random.random();
            world.nodes.push(Member::new(instance(index, 1), reach, moves));
        }
        world
    }

    pub(super) fn any(&mut self) -> usize {
        self.random.random_range(0..self.nodes.len())
    }

    /// Whether one of the two can dial the other.
    pub(super) fn can_meet(&self, a: usize, b: usize) -> bool {
        let can = |at: usize| self.nodes[at].reach == Reach::Dialled;
        a != b && self.nodes[a].side == self.nodes[b].side && (can(a) || can(b))
    }

    /// Connects two nodes as the program would, from whichever side can dial.
    pub(super) fn connect(&mut self, a: usize, b: usize) {
        if self.can_meet(a, b) {
            // The dialler knows the address of the other node from then on.
            let is_dialled = self.nodes[b].reach == Reach::Dialled;
            let (from, to) = if is_dialled { (a, b) } else { (b, a) };
            let node = self.nodes[to].instance.node.clone();
            let address = &self.nodes[to].address;
            let address = address.clone().unwrap();
            self.nodes[from].book.give(&node, address);
            self.meet(a, b);
        }
    }

    /// Establishes a session, if there is none.
    fn meet(&mut self, a: usize, b: usize) {
        if self.is_whole(a, b) {
            return;
        }
        self.end(a, b, &DownReason::Closed, false);
        self.end(b, a, &DownReason::Closed, false);
        self.sessions += 1;
        self.parted.remove(&pair(a, b));
        for (at, peer) in [(a, b), (b, a)] {
            let other = self.nodes[peer].instance.clone();
            self.ends.insert((at, peer), (self.sessions, other.clone()));
            self.nodes[at].book.on_up(&other.node);
            self.ways.entry((peer, at)).or_default().push_back(Item::Up(other));
        }
    }

    fn is_whole(&self, a: usize, b: usize) -> bool {
        let numbers = [(a, b), (b, a)].map(|end| self.ends.get(&end).map(|(number, _)| *number));
        numbers[0].is_some() && numbers[0] == numbers[1]
    }

    /// Pairs that are connected.
    pub(super) fn connected(&self) -> BTreeSet<(usize, usize)> {
        let pairs = self.ends.keys().filter(|(a, b)| a < b && self.is_whole(*a, *b));
        pairs.copied().collect()
    }

    /// Lets a node notice that a session has closed. Some of the messages in flight are lost.
    fn end(&mut self, at: usize, peer: usize, reason: &DownReason, is_by_hand: bool) {
        if let Some((_, other)) = self.ends.remove(&(at, peer)) {
            let way = self.ways.entry((peer, at)).or_default();
            let is_message = |item: &Item| matches!(item, Item::Message(..));
            let lost = way.iter().rev().take_while(|item| is_message(item)).count();
            way.truncate(way.len() - self.random.random_range(0..=lost));
            self.nodes[at].book.on_down(&other.node, reason, is_by_hand);
            way.push_back(Item::Down(other));
        }
    }

    /// Breaks a session through a network failure. The other side finds out later.
    pub(super) fn cut(&mut self, a: usize, b: usize) {
        self.end(a, b, &DownReason::Closed, false);
    }

    /// Disconnects two nodes as the program would.
    pub(super) fn part(&mut self, a: usize, b: usize) {
        // Otherwise the other end would not learn the reason.
        if self.is_whole(a, b) && self.nodes[a].side == self.nodes[b].side {
            let peer = self.nodes[b].instance.node.clone();
            self.nodes[a].book.part(&peer);
            self.end(a, b, &DownReason::Disconnected, true);
            self.end(b, a, &DownReason::Closed, true);
            self.parted.insert(pair(a, b), true);
        }
    }

    /// Restarts a node as its next incarnation. Unless the node shuts down gracefully, the others notice only later.
    pub(super) fn restart(&mut self, index: usize, is_in_order: bool) {
        for peer in 0..self.nodes.len() {
            if is_in_order {
                self.end(peer, index, &DownReason::Shutdown, false);
            }
            self.ends.remove(&(index, peer));
            if let Some(are_the_same) = self.parted.get_mut(&pair(index, peer)) {
                *are_the_same = false;
            }
        }
        self.ways.retain(|(_, to), _| *to != index);
        self.keeps.retain(|(at, _)| *at != index);
        let Member { instance, reach, moves, side, .. } = &self.nodes[index];
        let next = super::instance(index, instance.incarnation.0 + 1);
        self.nodes[index] = Member { side: *side, ..Member::new(next, *reach, *moves) };
    }

    /// Puts each node on one of two sides.
    pub(super) fn split(&mut self) {
        for node in &mut self.nodes {
            node.side = self.random.random();
        }
    }

    pub(super) fn heal(&mut self) {
        for node in &mut self.nodes {
            node.side = false;
        }
    }

    /// Crashes the server of a node, which loses the messages in its mailbox. Its successor takes over the state.
    pub(super) fn kill_server(&mut self, index: usize) {
        for (_, way) in self.ways.iter_mut().filter(|((_, to), _)| *to == index) {
            // Events enter the mailbox as soon as they happen, whereas messages may still be in flight.
            let events = way.iter().rposition(|item| matches!(item, Item::Up(_) | Item::Down(_)));
            let least = events.map_or(0, |last| last + 1);
            way.drain(..self.random.random_range(least..=way.len()));
        }
        let ends = self.ends.iter().filter(|((at, _), _)| *at == index);
        let up: Vec<_> = ends.map(|(_, (_, peer))| peer.clone()).collect();
        let peers: Vec<_> = self.nodes[index].state.peers().cloned().collect();
        for peer in peers.into_iter().filter(|peer| !up.contains(peer)) {
            self.handle(index, Input::Down(peer));
        }
        for peer in up {
            self.handle(index, Input::Up(peer));
        }
    }

    fn handle(&mut self, at: usize, input: Input) {
        let mut outbox = Vec::new();
        self.nodes[at].state.handle(self.now, input, &mut outbox);
        for output in outbox {
            let from = self.nodes[at].instance.clone();
            match output {
                Output::Send { to, message } => self.send(at, &to, Item::Message(from, message)),
                Output::Follow { node, address } => {
                    if self.nodes[at].book.follow(&node, address) {
                        let node = NodeInstance { node, ..from };
                        self.keeps.insert((at, index_of(&node)));
                    }
                }
                Output::Unfollow(node) => self.nodes[at].book.unfollow(&node),
                Output::SeenAt(_) => {}
            }
        }
    }

    fn send(&mut self, at: usize, to: &NodeInstance, item: Item) {
        let to = index_of(to);
        let is_lost = self.is_lossy && self.random.random_ratio(1, 4);
        if self.is_whole(at, to) && self.nodes[at].side == self.nodes[to].side && !is_lost {
            self.ways.entry((at, to)).or_default().push_back(item);
        }
    }

    /// One random event.
    pub(super) fn step(&mut self) {
        match self.random.random_range(0..8) {
            0 => {
                let at = self.any();
                self.now += Duration::from_millis(self.random.random_range(0..500));
                self.handle(at, Input::Elapsed);
            }
            1 => self.notice(),
            2..=3 => {
                let at = self.any();
                self.dial(at);
            }
            _ => drop(self.deliver()),
        }
    }

    /// Delivers the next message from one random node to another. Returns `false` if there is none.
    fn deliver(&mut self) -> bool {
        let ways = self.ways.iter().filter(|(_, way)| !way.is_empty());
        let ways: Vec<_> = ways.map(|(way, _)| *way).collect();
        if ways.is_empty() {
            return false;
        }
        let way = ways[self.random.random_range(0..ways.len())];
        let item = self.ways.get_mut(&way).and_then(VecDeque::pop_front).unwrap();
        let input = match item {
            Item::Up(peer) => Input::Up(peer),
            Item::Message(from, message) => Input::Received { from, message },
            Item::Down(peer) => Input::Down(peer),
        };
        self.handle(way.1, input);
        true
    }

    /// Nodes that have heard nothing for the silent period notice that a session is over.
    fn notice(&mut self) {
        let ends: Vec<_> = self.ends.keys().copied().collect();
        for (at, peer) in ends {
            if !self.is_whole(at, peer) || self.nodes[at].side != self.nodes[peer].side {
                self.end(at, peer, &DownReason::HeartbeatTimeout, false);
            }
        }
    }

    /// Lets a node dial the nodes that it wants to keep connected, but has no session with.
    fn dial(&mut self, at: usize) {
        for peer in 0..self.nodes.len() {
            let node = self.nodes[peer].instance.node.clone();
            let is_kept = self.keeps.contains(&(at, peer));
            if is_kept && self.nodes[at].book.next_keep(&node).is_none() {
                self.keeps.remove(&(at, peer));
                continue;
            }
            let addresses = self.nodes[at].book.addresses(&node);
            let is_lost = self.is_lossy && self.random.random_ratio(1, 3);
            let is_there = self.nodes[peer].reach == Reach::Dialled
                && self.nodes[peer].address.as_ref().is_some_and(|there| addresses.contains(there))
                && self.nodes[at].side == self.nodes[peer].side;
            if is_kept && !self.ends.contains_key(&(at, peer)) && is_there && !is_lost {
                self.meet(at, peer);
            }
        }
    }

    /// Stops losing messages, and lets enough time pass for each node to ask every other node.
    pub(super) fn settle(&mut self) {
        self.is_lossy = false;
        for _ in 0..2 * self.nodes.len() {
            self.now += RetryPolicy::ANTI_ENTROPY.max;
            self.notice();
            for at in 0..self.nodes.len() {
                self.dial(at);
                self.handle(at, Input::Elapsed);
            }
            while self.deliver() {}
        }
        self.is_lossy = true;
    }

    /// Checks that two nodes that are both connected to a third are connected to each other if they can be, and that nodes
    /// that the program disconnected stay disconnected. Returns the number of such disconnected pairs.
    pub(super) fn check(&self, seed: u64) -> usize {
        let connected = self.connected();
        for (pair, are_the_same) in &self.parted {
            assert!(
                !are_the_same || !connected.contains(pair),
                "seed {seed}: {pair:?} were reconnected"
            );
        }
        let nodes = 0..self.nodes.len();
        for (a, b) in nodes.clone().flat_map(|b| (0..b).map(move |a| (a, b))) {
            let are = |a, b| connected.contains(&pair(a, b));
            let may = self.can_meet(a, b) && !self.parted.contains_key(&(a, b));
            let third = nodes.clone().find(|third| are(a, *third) && are(b, *third));
            assert!(are(a, b) || !may || third.is_none(), "seed {seed}: {a}, {b}, {third:?}");
        }
        self.parted.len()
    }
}
