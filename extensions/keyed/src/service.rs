//! The service that each node runs for keyed actors: it drives [`proto`](crate::proto), and passes its events on.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_registry::Key;
use starlings_registry::internal::keyed::log_dropped;
use starlings_registry::internal::keyed::names::RELAY_REQUESTS_SINCE;
use starlings_replication::{Driver, Effects, Service};
use starlings_runtime::internal::hosting::{Locator, NodeForHosting, ShardsPort};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Phase, Problem, Recipient};
use starlings_runtime::{AnyPid, ChildSpec, Escaped, Node, NodeId, NodeInstance, Reply};

use crate::host::Leave;
use crate::locator::KeyLocator;
use crate::proto::resident::Label;
use crate::proto::{Event, Mismatch, Shape, State};
use crate::routes::{Owner, Routes};

/// The local name of the service's server, the same on all nodes.
pub(crate) const SERVICE_NAME: &str = "starlings.keyed";

pub(crate) type Keying = Arc<Driver<State, Kinds>>;

/// The routes of the kinds that have shards, candidates or handles.
#[derive(Debug, Default)]
pub(crate) struct Kinds(Mutex<OrdMap<Key, Arc<Routes>>>);

impl Kinds {
    pub(crate) fn routes(&self, kind: &Key) -> Arc<Routes> {
        let mut all = self.0.lock();
        if let Some(routes) = all.get(kind) {
            return Arc::clone(routes);
        }
        all.retain(|_, routes| Arc::strong_count(routes) > 1 || !routes.is_empty());
        Arc::clone(all.entry(kind.clone()).or_default())
    }
}

impl Effects<State> for Kinds {
    fn on_event(&self, node: &Node, _: &mut State, event: Event) {
        match event {
            Event::Shaped(kind, shape) => {
                if let Some(Err(why)) = &shape {
                    starlings_runtime::report_error!(node, Problem::error("KeyedMismatch", kind.as_str(), why),
                        "two nodes declare the same keyed actor type differently: use the same actor and `shards` on all nodes; the node that declared it later will stop hosting it, and its actors are unreachable for a few seconds until then",
                        node = %node.name(), kind = %Escaped(&kind), %why);
                }
                self.routes(&kind).set_shape(shape);
            }
            Event::Routed(kind, shard, route) => self.routes(&kind).set_route(shard, route),
            Event::Host(host, order) => _ = node.notify(&host, order),
            Event::Dropped(name, count, why) => log_dropped(node, &name, count, why),
            Event::DeadLetters { kind, backlog, reason } => {
                for chunk in backlog {
                    let name = Label::read(&chunk.key).map_or(&*chunk.key, |label| label.id);
                    let to = Recipient { kind: Some(&kind), name };
                    node.drop_backlog(to, &chunk.encoded, &reason);
                }
            }
        }
    }

    fn on_question(
        &self,
        service: &Keying,
        from: &NodeInstance,
        question: &[u8],
        reply: Reply<Bytes>,
    ) {
        crate::control::on_question(service, &from.node, question, reply);
    }
}

pub(crate) fn of(node: &Node) -> Keying {
    let make = || {
        let state = State::new(node.bind(&AnyPid::unbound(node.instance().clone(), 0)))
            .started_at(node.platform().wall_clock());
        Driver::new(node, SERVICE_NAME.to_owned(), RELAY_REQUESTS_SINCE, state, Kinds::default())
    };
    Arc::clone(&*node.extension::<Keying>(make))
}

/// Adds the reports `keyed` and `starlings.key` and a step of the drain to a node, and returns the child spec of the service's server.
#[must_use]
pub fn install(node: &Node) -> ChildSpec {
    node.set_shards(&NodeShards);
    crate::report::add(node);
    crate::key_report::add(node);
    node.on_phase(Phase::Move, "keyed", |node| Box::pin(hand_over_shards(node)));
    child()
}

/// The server of the service, to stand under the node's own supervisor.
#[must_use]
pub(crate) fn child() -> ChildSpec {
    starlings_replication::child("keyed", |node| of(node) as Arc<dyn Service>)
}

/// Makes a draining node take no more shards, and waits until it has none that another node would take.
async fn hand_over_shards(node: Node) {
    let service = of(&node);
    service.apply(|state, now, outbox| {
        let hosts = state.own_hosts().map(|(kind, host)| (kind.clone(), host.clone()));
        for (kind, host) in hosts.collect::<Vec<_>>() {
            state.retire(now, &kind, outbox);
            node.notify(&host, Leave);
        }
    });
    let is_moving = |state: &State| {
        state.own_hosts().any(|(kind, _)| state.is_leaving(kind) && state.has_takers(kind))
    };
    node.state_waiters().until(|| !service.read(is_moving)).await;
}

/// The hosts of a keyed actor type on a node and on the connected ones.
pub(crate) fn hosts(node: &Node, kind: &str) -> Vec<AnyPid> {
    Key::new(kind).map(|kind| of(node).read(|state| state.hosts(&kind))).unwrap_or_default()
}

/// How the connected nodes declare a kind, if any does.
pub(crate) fn shape(node: &Node, kind: &str) -> Option<Result<Shape, Mismatch>> {
    of(node).effects().routes(&Key::new(kind).ok()?).shape()
}

/// The node that has the shard of a key, unless that shard is free or moving.
pub(crate) fn node_of_key(node: &Node, kind: &str, key: &str) -> Option<NodeId> {
    let routes = of(node).effects().routes(&Key::new(kind).ok()?);
    let Ok(Owner::Open(shard)) = routes.owner("", key) else { return None };
    Some(shard.host.node().clone())
}

#[derive(Debug)]
struct NodeShards;

impl ShardsPort for NodeShards {
    fn locator(&self, node: &Node, kind: &str, actor: &'static str) -> Arc<dyn Locator> {
        Arc::new(KeyLocator::new(node, kind, actor))
    }

    fn hosts(&self, node: &Node, kind: &str) -> Vec<AnyPid> {
        hosts(node, kind)
    }

    fn node_of_key(&self, node: &Node, kind: &str, key: &str) -> Option<NodeId> {
        node_of_key(node, kind, key)
    }

    fn set_excluded(&self, node: &Node, kind: &str, is_excluded: bool) {
        if let Ok(kind) = Key::new(kind) {
            of(node)
                .apply(|state, now, outbox| state.set_excluded(now, &kind, is_excluded, outbox));
        }
    }

    fn count_values(&self, node: &Node) -> usize {
        of(node).read(|state| state.names().count_values())
    }

    fn drop_backlogs(&self, node: &Node) {
        of(node).apply(State::drop_backlogs);
    }

    fn is_handing_on(&self, node: &Node) -> bool {
        of(node).read(State::is_handing_on)
    }
}
