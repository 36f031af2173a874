//! Tracks the addresses (places) that strategies have found, and decides which nodes to connect to.
//!
//! Each address is probed for the name of its node. The number of concurrent probes is limited, and an address that
//! does not answer is retried with backoff. A node that shut down gracefully is not dialled for a while, because
//! strategies may still find it until it has exited. No node is ever disconnected.
//!
//! An address is probed even if its strategy named the node, since the name may be wrong or the node absent. A followed
//! node is dialled for minutes, whatever the strategy reports next, and only the probe reveals which node is really
//! there.
//!
//! An address at which this node's name answers is not probed again, unless the answer comes from a later process with that
//! name. An address that is listed under this node's name may be stale, so no other node there is followed.

use core::net::{IpAddr, SocketAddr};
use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::RetryPolicy;

/// Most addresses that are probed concurrently.
const PROBES_MAX: usize = 16;

/// Most addresses that one strategy may report. Further ones are ignored.
pub(crate) const PLACES_MAX: usize = 4096;

/// Shortest delay between two polls.
const AGAIN_MIN: Duration = Duration::from_millis(10);

/// How long a node is not dialled after it has shut down gracefully.
const LEFT_WAIT: Duration = Duration::from_secs(30);

/// How long the start waits for the first probe of an address that is listed under this node's name. That is enough for a
/// process that runs there, and short beside the timeout of a dial, because a stale address may never answer.
const OWN_NAME_WAIT: Duration = Duration::from_millis(500);

/// An address at which a discovery strategy expects a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiscoveredNode {
    /// The address to dial.
    pub address: String,
    /// The node's name, if the strategy knows it.
    pub node: Option<NodeId>,
}

impl DiscoveredNode {
    /// Creates one from an IP address and a port, without a node name.
    #[must_use]
    pub fn at(ip: IpAddr, port: u16) -> Self {
        Self { address: SocketAddr::new(ip, port).to_string(), node: None }
    }
}

/// An input of the state machine.
#[derive(Debug, Clone)]
pub(crate) enum Input {
    /// A poll of a strategy succeeded.
    Found {
        /// The index of the strategy.
        strategy: usize,
        /// All addresses that the strategy knows.
        places: Vec<DiscoveredNode>,
        /// The reason, if some of the reported addresses were rejected.
        refused: Option<String>,
        /// The delay until the next poll.
        again_after: Duration,
    },
    /// A poll of a strategy failed. Its previous results are kept.
    Failed {
        /// The index of the strategy.
        strategy: usize,
        /// The error, for the operator.
        why: String,
    },
    /// A probe finished, with or without an answer.
    Answered {
        /// The address that was probed.
        address: String,
        /// The name in the answer. It is unauthenticated until a session is established.
        node: Option<NodeId>,
    },
    /// A later process with this node's name has answered a probe.
    LaterDuplicate {
        /// The address that was probed.
        address: String,
    },
    /// There is a session with a node.
    Up(NodeId),
    /// The session with a node has closed.
    Down {
        /// The peer of the session.
        node: NodeId,
        /// Whether the node shut down gracefully.
        is_in_order: bool,
    },
    /// Time has passed.
    Elapsed,
}

/// An action for the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    /// Poll the strategy with this index.
    Look(usize),
    /// Ask which node is at an address.
    Ask(String),
    /// Connect with a node, and again whenever the session is lost.
    Follow(NodeId, String),
}

/// The state of one strategy.
#[derive(Debug, Clone, Default)]
pub(crate) struct Source {
    /// The places of its last answer.
    pub places: OrdSet<DiscoveredNode>,
    /// Why the last poll failed, or why part of its result was ignored.
    pub error: Option<String>,
    /// When the next poll is due, or `None` while a poll is in progress.
    pub next: Option<Duration>,
    failures: u32,
    has_polled: bool,
}

/// The probing state of one address.
#[derive(Debug, Clone, Default)]
struct Target {
    /// The node that was last seen at the address.
    node: Option<NodeId>,
    /// Who gave the latest answer, if that had this node's name.
    name_holder: Option<NameHolder>,
    /// Whether a strategy lists the address under this node's name.
    is_listed_as_own: bool,
    is_probing: bool,
    /// Whether at least one probe has finished, or has been awaited for long enough.
    is_tried: bool,
    /// When the address counts as tried even without an answer.
    counts_as_tried_at: Option<Duration>,
    failures: u32,
    next: Duration,
}

/// A process that has this node's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NameHolder {
    /// This process, or one that it does not wait for.
    ThisNode,
    Later,
}

/// The places of all strategies.
#[derive(Debug)]
pub(crate) struct State {
    me: NodeId,
    sources: Vec<Source>,
    targets: OrdMap<String, Target>,
    up: OrdSet<NodeId>,
    /// Nodes that shut down gracefully, with the time until which they are not dialled.
    left: OrdMap<NodeId, Duration>,
}

/// Returns the backoff delay after this many failures.
fn backoff(failures: u32) -> Duration {
    RetryPolicy::BACKGROUND.pause(failures.saturating_sub(1))
}

impl State {
    /// Creates a state in which nothing has been found yet.
    #[must_use]
    pub(crate) fn new(me: NodeId, strategies: usize) -> Self {
        let source = Source { next: Some(Duration::ZERO), ..Source::default() };
        let (targets, up, left) = Default::default();
        Self { me, sources: vec![source; strategies], targets, up, left }
    }

    /// Returns the state of each strategy.
    #[must_use]
    pub(crate) fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// Returns the node that was last seen at an address.
    #[must_use]
    pub(crate) fn node_at(&self, address: &str) -> Option<&NodeId> {
        self.targets.get(address)?.node.as_ref()
    }

    /// Returns an address at which a later process with this node's name has answered the latest probe.
    #[must_use]
    pub(crate) fn later_duplicate(&self) -> Option<&str> {
        let mut targets = self.targets.iter();
        let (address, _) = targets.find(|(_, it)| it.name_holder == Some(NameHolder::Later))?;
        Some(address)
    }

    /// Whether every strategy has been polled, and every address has been tried.
    #[must_use]
    pub(crate) fn is_settled(&self) -> bool {
        self.sources.iter().all(|source| source.has_polled)
            && self
                .targets
                .values()
                .all(|target| target.is_tried || !(target.is_probing || self.needs_probe(target)))
    }

    /// Handles one input.
    pub(crate) fn handle(&mut self, now: Duration, input: Input, outbox: &mut Vec<Output>) {
        match input {
            Input::Found { strategy, places, refused, again_after } => {
                self.on_found(now, strategy, places, refused, again_after);
            }
            Input::Failed { strategy, why } => {
                if let Some(source) = self.sources.get_mut(strategy) {
                    source.failures += 1;
                    source.next = Some(now + backoff(source.failures));
                    source.error = Some(why);
                    source.has_polled = true;
                }
            }
            Input::Answered { address, node } => self.on_answer(now, &address, node, outbox),
            Input::LaterDuplicate { address } => self.on_duplicate(now, &address),
            Input::Up(node) => {
                self.left.remove(&node);
                self.up.insert(node);
            }
            Input::Down { node, is_in_order } => self.on_down(now, node, is_in_order),
            Input::Elapsed => {}
        }
        for target in self.targets.values_mut() {
            if target.counts_as_tried_at.is_some_and(|at| at <= now || target.is_tried) {
                target.counts_as_tried_at = None;
                target.is_tried = true;
            }
        }
        self.start_due(now, outbox);
    }

    /// When [`Input::Elapsed`] is due.
    #[must_use]
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let has_room = self.probes_in_flight() < PROBES_MAX;
        let targets = self.targets.values().filter(|target| has_room && self.needs_probe(target));
        let sources = self.sources.iter().filter_map(|source| source.next);
        let waits = self.targets.values().filter_map(|target| target.counts_as_tried_at);
        sources.chain(targets.map(|target| target.next)).chain(waits).min()
    }

    fn probes_in_flight(&self) -> usize {
        self.targets.values().filter(|target| target.is_probing).count()
    }

    /// Whether an address has no probe in progress, and belongs to neither this node nor a connected node.
    fn needs_probe(&self, target: &Target) -> bool {
        let is_connected = target.node.as_ref().is_some_and(|node| self.up.contains(node));
        !target.is_probing && !is_connected && target.name_holder != Some(NameHolder::ThisNode)
    }

    fn on_found(
        &mut self,
        now: Duration,
        strategy: usize,
        mut places: Vec<DiscoveredNode>,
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
        source.failures = 0;
        source.has_polled = true;
        source.next = Some(now + again_after.max(AGAIN_MIN));
        source.places = places.into_iter().collect();
        let known: OrdMap<_, _> = self.sources.iter().flat_map(|source| &source.places).fold(
            OrdMap::new(),
            |mut known: OrdMap<&String, Option<&NodeId>>, place| {
                let node = known.entry(&place.address).or_default();
                *node = node.or(place.node.as_ref());
                known
            },
        );
        self.targets.retain(|address, target| target.is_probing || known.contains_key(address));
        for (address, node) in known {
            let is_listed_as_own = node == Some(&self.me);
            let target = self.targets.entry(address.clone()).or_insert_with(|| Target {
                node: node.cloned(),
                counts_as_tried_at: is_listed_as_own.then_some(now + OWN_NAME_WAIT),
                next: now,
                ..Target::default()
            });
            target.is_listed_as_own = is_listed_as_own;
        }
    }

    fn on_answer(
        &mut self,
        now: Duration,
        address: &str,
        node: Option<NodeId>,
        outbox: &mut Vec<Output>,
    ) {
        let Some(target) = self.targets.get_mut(address) else { return };
        target.is_probing = false;
        target.is_tried = true;
        let is_own = node.as_ref() == Some(&self.me);
        target.name_holder = is_own.then_some(NameHolder::ThisNode);
        let Some(node) = node.filter(|_| is_own || !target.is_listed_as_own) else {
            target.failures += 1;
            target.next = now + backoff(target.failures);
            return;
        };
        target.node = Some(node.clone());
        let is_left = self.left.get(&node).is_some_and(|until| now < *until);
        target.failures = 0;
        target.next = now + RetryPolicy::BACKGROUND.max;
        if !is_own && !is_left && !self.up.contains(&node) {
            outbox.push(Output::Follow(node, address.to_owned()));
        }
    }

    /// Probes again without backoff, because this node may be waiting for that process to exit.
    fn on_duplicate(&mut self, now: Duration, address: &str) {
        let Some(target) = self.targets.get_mut(address) else { return };
        target.is_probing = false;
        target.is_tried = true;
        target.node = Some(self.me.clone());
        target.name_holder = Some(NameHolder::Later);
        target.failures = 0;
        target.next = now + RetryPolicy::BACKGROUND.first;
    }

    fn on_down(&mut self, now: Duration, node: NodeId, is_in_order: bool) {
        self.up.remove(&node);
        let wait = if is_in_order { LEFT_WAIT } else { RetryPolicy::BACKGROUND.first };
        for target in self.targets.values_mut().filter(|target| target.node.as_ref() == Some(&node))
        {
            // A different node may take over the address.
            target.node = None;
            target.failures = 0;
            target.next = now + wait;
        }
        self.left.retain(|_, until| now < *until);
        if is_in_order {
            self.left.insert(node, now + LEFT_WAIT);
        }
    }

    /// Starts the polls and probes that are due.
    fn start_due(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        for (strategy, source) in self.sources.iter_mut().enumerate() {
            if source.next.is_some_and(|next| next <= now) {
                source.next = None;
                outbox.push(Output::Look(strategy));
            }
        }
        let room = PROBES_MAX.saturating_sub(self.probes_in_flight());
        let due = self
            .targets
            .iter()
            .filter(|(_, target)| target.next <= now && self.needs_probe(target));
        let due: Vec<_> = due.map(|(address, _)| address.clone()).take(room).collect();
        for address in due {
            if let Some(target) = self.targets.get_mut(&address) {
                target.is_probing = true;
                outbox.push(Output::Ask(address));
            }
        }
    }
}

#[cfg(test)]
mod tests;
