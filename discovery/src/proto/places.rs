//! The places that strategies have found: who is there, and whom to connect with.
//!
//! Each place is asked which node it is, with a bound on how many are asked at once, and more and more
//! seldom while nobody answers. A node that has left in order is let alone for a while: it may still be found for as
//! long as it takes to end. Nobody is ever disconnected.
//!
//! A place is asked also if its strategy has named the node. That name may be wrong, or its node not there; a node that
//! is followed is dialled for minutes, whatever the strategy says next, and only the answer tells who is there instead.

use core::net::{IpAddr, SocketAddr};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_runtime::NodeId;

/// Places that are asked at once. Count.
const ASKED_MAX: usize = 16;

/// Places that a strategy may find. Count. Further ones do not count.
pub const PLACES_MAX: usize = 4096;

/// How long after a failure a strategy, or a place, is asked again; doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_secs(1);

/// Shortest time between two looks.
const AGAIN_MIN: Duration = Duration::from_millis(10);

/// Longest time between two tries.
const RETRY_MAX: Duration = Duration::from_secs(30);

/// How long a node is let alone that has left in order.
const LEFT_WAIT: Duration = Duration::from_secs(30);

/// An address at which a discovery strategy expects a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The address to dial.
    pub address: String,
    /// The node's name, if the strategy knows it.
    pub node: Option<NodeId>,
}

impl Place {
    /// Creates a place from an IP address and a port, without a node name.
    #[must_use]
    pub fn at(ip: IpAddr, port: u16) -> Self {
        Self { address: SocketAddr::new(ip, port).to_string(), node: None }
    }
}

/// What happens.
#[derive(Debug, Clone)]
pub enum Input {
    /// A strategy has an answer, and wants to be asked again after a while.
    Found {
        /// The index of the strategy.
        strategy: usize,
        /// All places that it knows.
        places: Vec<Place>,
        /// Why some that it named are no places.
        refused: Option<String>,
        /// The time until its next look.
        again_after: Duration,
    },
    /// A strategy could not find out. What it knew stays.
    Failed {
        /// The index of the strategy.
        strategy: usize,
        /// The error of the look, for the operator.
        why: String,
    },
    /// The node at a place has said its name, or nobody has.
    Answered {
        /// The address that was asked.
        address: String,
        /// The name that came back, which only a session proves.
        node: Option<NodeId>,
    },
    /// There is a session with a node.
    Up(NodeId),
    /// There is none any more.
    Down {
        /// The peer of the session.
        node: NodeId,
        /// Whether it has left.
        is_in_order: bool,
    },
    /// Time has passed.
    Elapsed,
}

/// What is to be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Ask a strategy.
    Look(usize),
    /// Ask which node is at an address.
    Ask(String),
    /// Connect with a node, and again whenever the session is lost.
    Follow(NodeId, String),
}

/// What is known of a strategy.
#[derive(Debug, Clone, Default)]
pub struct Source {
    /// The places of its last answer.
    pub places: BTreeSet<Place>,
    /// Why the last look failed, or what of the answer does not count.
    pub error: Option<String>,
    /// When it looks again; `None` while it looks.
    pub next: Option<Duration>,
    failures: u32,
    has_looked: bool,
}

/// What is known of an address.
#[derive(Debug, Clone, Default)]
struct Spot {
    /// The node that was there last.
    node: Option<NodeId>,
    is_asked: bool,
    /// Whether it was tried once.
    is_tried: bool,
    failures: u32,
    next: Duration,
}

/// The places of all strategies.
#[derive(Debug)]
pub struct State {
    me: NodeId,
    sources: Vec<Source>,
    spots: BTreeMap<String, Spot>,
    up: BTreeSet<NodeId>,
    /// Until when nodes that have left are let alone.
    left: BTreeMap<NodeId, Duration>,
}

/// The time until the next try.
fn pause(failures: u32) -> Duration {
    RETRY_MAX.min(RETRY_MIN * 2_u32.saturating_pow(failures.min(16).saturating_sub(1)))
}

impl State {
    /// Nothing is found yet.
    #[must_use]
    pub fn new(me: NodeId, strategies: usize) -> Self {
        let source = Source { next: Some(Duration::ZERO), ..Source::default() };
        let (spots, up, left) = Default::default();
        Self { me, sources: vec![source; strategies], spots, up, left }
    }

    /// What each strategy knows.
    #[must_use]
    pub fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// The node that was at an address last.
    #[must_use]
    pub fn node_at(&self, address: &str) -> Option<&NodeId> {
        self.spots.get(address)?.node.as_ref()
    }

    /// Whether each strategy has looked, and each place was tried.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.sources.iter().all(|source| source.has_looked)
            && self
                .spots
                .values()
                .all(|spot| spot.is_tried || !(spot.is_asked || self.is_open(spot)))
    }

    /// Handles what happens.
    pub fn handle(&mut self, now: Duration, input: Input, outbox: &mut Vec<Output>) {
        match input {
            Input::Found { strategy, places, refused, again_after } => {
                self.on_found(now, strategy, places, refused, again_after);
            }
            Input::Failed { strategy, why } => {
                if let Some(source) = self.sources.get_mut(strategy) {
                    source.failures += 1;
                    source.next = Some(now + pause(source.failures));
                    (source.error, source.has_looked) = (Some(why), true);
                }
            }
            Input::Answered { address, node } => self.on_answer(now, &address, node, outbox),
            Input::Up(node) => {
                self.left.remove(&node);
                self.up.insert(node);
            }
            Input::Down { node, is_in_order } => self.on_down(now, node, is_in_order),
            Input::Elapsed => {}
        }
        self.go_on(now, outbox);
    }

    /// When [`Input::Elapsed`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        let has_room = self.asked() < ASKED_MAX;
        let spots = self.spots.values().filter(|spot| has_room && self.is_open(spot));
        let sources = self.sources.iter().filter_map(|source| source.next);
        sources.chain(spots.map(|spot| spot.next)).min()
    }

    fn asked(&self) -> usize {
        self.spots.values().filter(|spot| spot.is_asked).count()
    }

    /// Whether it is worth asking who is there.
    fn is_open(&self, spot: &Spot) -> bool {
        let is_here = |node: &NodeId| *node == self.me || self.up.contains(node);
        !spot.is_asked && !spot.node.as_ref().is_some_and(is_here)
    }

    fn on_found(
        &mut self,
        now: Duration,
        strategy: usize,
        mut places: Vec<Place>,
        refused: Option<String>,
        again_after: Duration,
    ) {
        let Some(source) = self.sources.get_mut(strategy) else { return };
        let found = places.len();
        places.truncate(PLACES_MAX);
        let why = || {
            format!(
                "the strategy found {found} addresses, but only the first {PLACES_MAX} are used"
            )
        };
        source.error = refused.or_else(|| (found > PLACES_MAX).then(why));
        (source.failures, source.has_looked) = (0, true);
        source.next = Some(now + again_after.max(AGAIN_MIN));
        source.places = places.into_iter().collect();
        let known: BTreeMap<_, _> = self.sources.iter().flat_map(|source| &source.places).fold(
            BTreeMap::new(),
            |mut known: BTreeMap<&String, Option<&NodeId>>, place| {
                let node = known.entry(&place.address).or_default();
                *node = node.or(place.node.as_ref());
                known
            },
        );
        self.spots.retain(|address, spot| spot.is_asked || known.contains_key(address));
        for (address, node) in known {
            let spot = || Spot { node: node.cloned(), next: now, ..Spot::default() };
            self.spots.entry(address.clone()).or_insert_with(spot);
        }
    }

    fn on_answer(
        &mut self,
        now: Duration,
        address: &str,
        node: Option<NodeId>,
        outbox: &mut Vec<Output>,
    ) {
        let Some(spot) = self.spots.get_mut(address) else { return };
        (spot.is_asked, spot.is_tried) = (false, true);
        let Some(node) = node else {
            spot.failures += 1;
            spot.next = now + pause(spot.failures);
            return;
        };
        spot.node = Some(node.clone());
        let is_left = self.left.get(&node).is_some_and(|until| now < *until);
        spot.failures = 0;
        spot.next = now + RETRY_MAX;
        if node != self.me && !is_left && !self.up.contains(&node) {
            outbox.push(Output::Follow(node, address.to_owned()));
        }
    }

    fn on_down(&mut self, now: Duration, node: NodeId, is_in_order: bool) {
        self.up.remove(&node);
        let wait = if is_in_order { LEFT_WAIT } else { RETRY_MIN };
        for spot in self.spots.values_mut().filter(|spot| spot.node.as_ref() == Some(&node)) {
            // Another node may be there next.
            (spot.node, spot.failures, spot.next) = (None, 0, now + wait);
        }
        self.left.retain(|_, until| now < *until);
        if is_in_order {
            self.left.insert(node, now + LEFT_WAIT);
        }
    }

    /// Asks the strategies and places that are due.
    fn go_on(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        for (strategy, source) in self.sources.iter_mut().enumerate() {
            if source.next.is_some_and(|next| next <= now) {
                source.next = None;
                outbox.push(Output::Look(strategy));
            }
        }
        let room = ASKED_MAX.saturating_sub(self.asked());
        let due = self.spots.iter().filter(|(_, spot)| spot.next <= now && self.is_open(spot));
        let due: Vec<_> = due.map(|(address, _)| address.clone()).take(room).collect();
        for address in due {
            if let Some(spot) = self.spots.get_mut(&address) {
                spot.is_asked = true;
                outbox.push(Output::Ask(address));
            }
        }
    }
}

#[cfg(test)]
mod tests;
