//! Polls the discovery strategies, and connects to the nodes that they find.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{
    Backoff, ChildSpec, Cx, DownReason, NodeEvent, NodeId, TaskDone, TaskRef, Timeout, actor, spec,
};
use starlings_transport::internal::builder::{Responder, Transport};
use tokio::net::lookup_host;
use tokio::time::Instant;

use crate::interfaces::is_local;
use crate::ipv6::Ipv4Listener;
use crate::proto::places::{DiscoveredNode, Input, Output, State};
use crate::strategy::{DiscoveryError, DiscoveryStrategy, LocalNode};

/// Timeout of one poll of a strategy.
pub(crate) const LOOK_MAX: Duration = Duration::from_secs(10);

/// The discovery of one node.
#[derive(Debug)]
pub struct Discovery {
    transport: Arc<Transport>,
    here: LocalNode,
    strategies: Vec<Arc<dyn DiscoveryStrategy>>,
    /// Each strategy as it is written in a configuration.
    urls: Vec<String>,
    /// The delays before a node is dialled again.
    backoff: Backoff,
    start: Instant,
    state: Mutex<State>,
    /// Mirrors `state`, but is updated only after the transport has been told about the nodes that were found.
    is_settled: AtomicBool,
}

/// The latest results of a discovery strategy, and when it polls next.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StrategyStatus {
    /// The strategy as it is written in a configuration.
    pub strategy: String,
    /// The addresses that the strategy has found, each with the node at that address if it is known.
    pub places: Vec<(String, Option<NodeId>)>,
    /// The error of the last poll, if it failed.
    pub error: Option<String>,
    /// When the strategy polls next, or `None` while a poll is in progress.
    pub next: Option<Duration>,
}

impl Discovery {
    /// Creates the discovery state. No strategy is polled until the actor of [`Discovery::child`] runs.
    #[must_use]
    pub fn new(
        here: LocalNode,
        transport: Arc<Transport>,
        strategies: Vec<Arc<dyn DiscoveryStrategy>>,
        backoff: Backoff,
    ) -> Arc<Self> {
        let state = State::new(here.node.node.clone(), strategies.len());
        let urls = strategies.iter().map(|strategy| strategy.url()).collect();
        Arc::new(Self {
            transport,
            here,
            strategies,
            urls,
            backoff,
            start: Instant::now(),
            is_settled: AtomicBool::new(state.is_settled()),
            state: Mutex::new(state),
        })
    }

    /// Returns the child spec of the polling actor, for the supervisor of the node's own services.
    #[must_use]
    pub fn child(self: &Arc<Self>) -> ChildSpec {
        spec::<Finder>(Arc::clone(self)).id("discovery")
    }

    /// Whether every strategy has been polled, and every address that was found has been tried.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.is_settled.load(Ordering::Acquire)
    }

    /// Returns an address at which a process answers that has this node's name, and started later.
    #[must_use]
    pub fn later_duplicate(&self) -> Option<String> {
        self.state.lock().later_duplicate().map(str::to_owned)
    }

    /// Returns the status of each strategy.
    #[must_use]
    pub fn report(&self) -> Vec<StrategyStatus> {
        let (state, now) = (self.state.lock(), self.start.elapsed());
        let all = self.urls.iter().zip(state.sources());
        let report = all.map(|(url, source)| {
            let describe = |found: &DiscoveredNode| {
                let node = found.node.as_ref().or_else(|| state.node_at(&found.address));
                (found.address.clone(), node.cloned())
            };
            StrategyStatus {
                strategy: url.clone(),
                places: source.places.iter().map(describe).collect(),
                error: source.error.clone(),
                next: source.next.map(|next| next.saturating_sub(now)),
            }
        });
        report.collect()
    }
}

/// Timer message: the state machine's deadline has passed.
#[derive(Debug)]
struct Elapsed;

/// The outcome of a successful poll.
#[derive(Debug)]
struct Polled {
    nodes: Vec<DiscoveredNode>,
    /// The reason, if some of the reported addresses were rejected.
    refused: Option<String>,
    /// The delay until the next poll.
    again_after: Duration,
}

type PollResult = Result<Polled, DiscoveryError>;

/// Drives the state machine. Its tasks stop with it, and a restarted instance begins with a fresh state.
#[derive(Debug)]
struct Finder {
    discovery: Arc<Discovery>,
    polls: OrdMap<TaskRef, usize>,
    probes: OrdMap<TaskRef, String>,
    /// The addresses that had been found when gossip was last given seeds.
    #[cfg(feature = "gossip")]
    joined: OrdSet<String>,
    timeout: Option<Timeout>,
    has_warned_of_ipv6: bool,
}

#[actor(built_in = true, crate = starlings_runtime, spawnable = false)]
impl Finder {
    fn init(discovery: Arc<Discovery>, cx: &mut Cx<Self>) -> Self {
        let state = State::new(cx.node().name().clone(), discovery.strategies.len());
        *discovery.state.lock() = state;
        let mut finder = Self {
            discovery,
            polls: OrdMap::new(),
            probes: OrdMap::new(),
            #[cfg(feature = "gossip")]
            joined: OrdSet::new(),
            timeout: None,
            has_warned_of_ipv6: false,
        };
        cx.monitor_nodes();
        finder.handle(Input::Elapsed, cx);
        finder
    }

    #[info]
    fn looked(&mut self, done: TaskDone<PollResult>, cx: &mut Cx<Self>) {
        let Some(strategy) = self.polls.remove(&done.task) else { return };
        let input = match done.result {
            Ok(Ok(Polled { nodes, refused, again_after })) => {
                Input::Found { strategy, places: nodes, refused, again_after }
            }
            Ok(Err(error)) => Input::Failed { strategy, why: error.0 },
            Err(reason) => Input::Failed { strategy, why: reason.to_string() },
        };
        if let Input::Failed { why, .. } | Input::Found { refused: Some(why), .. } = &input {
            let is_new_error = {
                let state = self.discovery.state.lock();
                state.sources().get(strategy).is_some_and(|it| it.error.as_ref() != Some(why))
            };
            if is_new_error {
                let strategy = self.discovery.urls.get(strategy);
                tracing::warn!(node = %cx.node().name(), strategy, why,
                    "a discovery strategy failed and will be retried; existing sessions are not affected");
            }
        }
        self.handle(input, cx);
        #[cfg(feature = "gossip")]
        if self.discovery.transport.has_gossip() {
            self.join();
        }
    }

    #[info]
    fn answered(&mut self, done: TaskDone<Result<Responder, String>>, cx: &mut Cx<Self>) {
        let Some(address) = self.probes.remove(&done.task) else { return };
        let input = match done.result.map_err(|reason| reason.to_string()).flatten() {
            Ok(Responder::ThisNode) => {
                Input::Answered { address, node: Some(cx.node().name().clone()) }
            }
            Ok(Responder::LaterDuplicate) => Input::LaterDuplicate { address },
            Ok(Responder::Other(node)) => Input::Answered { address, node: Some(node) },
            Err(why) => {
                tracing::debug!(node = %cx.node().name(), address, why, "no node answered at a discovered address");
                self.warn_of_ipv6(&address);
                Input::Answered { address, node: None }
            }
        };
        self.handle(input, cx);
    }

    #[info]
    fn node_event(&mut self, event: NodeEvent, cx: &mut Cx<Self>) {
        let input = match event {
            NodeEvent::Up { peer, .. } => Input::Up(peer.node),
            NodeEvent::Down { peer, reason, .. } => {
                Input::Down { node: peer.node, is_in_order: reason == DownReason::Shutdown }
            }
        };
        self.handle(input, cx);
    }

    #[info]
    fn elapsed(&mut self, _elapsed: Elapsed, cx: &mut Cx<Self>) {
        self.handle(Input::Elapsed, cx);
    }
}

impl Finder {
    fn handle(&mut self, input: Input, cx: &mut Cx<Self>) {
        let discovery = Arc::clone(&self.discovery);
        let now = discovery.start.elapsed();
        let mut outbox = Vec::new();
        let deadline = {
            let mut state = discovery.state.lock();
            state.handle(now, input, &mut outbox);
            state.deadline()
        };
        for output in outbox {
            match output {
                Output::Look(strategy) => self.poll(strategy, cx),
                Output::Ask(address) => self.probe(address, cx),
                // With gossip, nodes connect on first use.
                Output::Follow(..) if discovery.transport.has_gossip() => {}
                Output::Follow(node, address) => {
                    tracing::info!(node = %cx.node().name(), peer = %node, address, "discovery found a node");
                    discovery.transport.follow(node, Some(address), discovery.backoff);
                }
            }
        }
        discovery.is_settled.store(discovery.state.lock().is_settled(), Ordering::Release);
        cx.node().state_waiters().wake();
        self.timeout = deadline.map(|deadline| cx.timeout(deadline.saturating_sub(now), Elapsed));
    }

    /// Warns once if discovery lists this node at an IPv6 address on which it does not listen, and has no IPv4 addresses.
    fn warn_of_ipv6(&mut self, silent_address: &str) {
        let Some(listener) = Ipv4Listener::of(&self.discovery.transport) else { return };
        if self.has_warned_of_ipv6 || !listener.is_own_ipv6(silent_address) {
            return;
        }

        let found = self.found_addresses();
        if let Some(remedy) = listener.remedy(found.iter().map(String::as_str)) {
            self.has_warned_of_ipv6 = true;
            tracing::warn!(node = %self.discovery.here.node.node, address = silent_address, remedy,
                "discovery returns only IPv6 addresses, at which peers cannot reach this node");
        }
    }

    fn found_addresses(&self) -> OrdSet<String> {
        let state = self.discovery.state.lock();
        let nodes = state.sources().iter().flat_map(|source| &source.places);
        nodes.map(|found| found.address.clone()).collect()
    }

    /// Passes newly found addresses to gossip as seeds, since reaching one member is enough to join.
    #[cfg(feature = "gossip")]
    fn join(&mut self) {
        let found = self.found_addresses();
        let transport = &self.discovery.transport;
        // Gossip keeps a limited number of seeds, so a node that has met no member offers all addresses again.
        let is_alone = transport.members().is_empty();
        let new = found.iter().filter(|address| is_alone || !self.joined.contains(*address));
        let new: Vec<_> = new.cloned().collect();
        if !new.is_empty() {
            transport.join(&new);
        }
        self.joined = found;
    }

    fn probe(&mut self, address: String, cx: &mut Cx<Self>) {
        let Discovery { transport, state, .. } = &*self.discovery;
        let is_listed_as_own = state.lock().node_at(&address) == Some(cx.node().name());
        let (transport, target) = (Arc::clone(transport), address.clone());
        let task = cx.task(async move {
            // This node need not trust its own certificate, and that certificate need not cover the address.
            if is_listed_as_own && listens_at(&transport, &target).await {
                return Ok(Responder::ThisNode);
            }
            transport.probe(target).await
        });
        self.probes.insert(task, address);
    }

    fn poll(&mut self, strategy: usize, cx: &mut Cx<Self>) {
        let Some(used) = self.discovery.strategies.get(strategy).cloned() else { return };
        let transport = Arc::clone(&self.discovery.transport);
        let here = self.discovery.here.clone();
        // Strategy code may panic, so all of it runs inside the task.
        let poll = async move {
            let found = tokio::time::timeout(LOOK_MAX, used.look(&here)).await;
            let mut found = found.map_err(|_| {
                DiscoveryError(format!("the discovery strategy did not answer within {LOOK_MAX:?}"))
            })??;
            let mut refused = None;
            found.retain(|DiscoveredNode { address, .. }| {
                let checked = transport.check(address);
                if let Err(why) = &checked {
                    refused = Some(format!("{address:?}: {why}"));
                }
                checked.is_ok()
            });
            PollResult::Ok(Polled { nodes: found, refused, again_after: used.interval() })
        };
        self.polls.insert(cx.task(poll), strategy);
    }
}

/// Whether the node has bound this address, or listens on all addresses of a machine that has it.
async fn listens_at(transport: &Transport, address: &str) -> bool {
    if transport.local_address() == Some(address) {
        return true;
    }

    let Some(all) = transport.address_of_all() else { return false };
    let Ok(Ok(mut found)) = tokio::time::timeout(LOOK_MAX, lookup_host(address)).await else {
        return false;
    };
    found.any(|at| at.port() == all.port() && (all.is_ipv6() || at.is_ipv4()) && is_local(at.ip()))
}
