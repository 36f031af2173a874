//! Cluster-wide feature flags, built on the replication kit as `docs/contributing/adding-a-service.md` describes.
//!
//! Each node publishes the latest setting that it knows of each flag, so a flag outlives the node that set it.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::memory::{cluster, start};
use starlings_fixtures::{connect, on_all};
use starlings_replication::internal::proto::facts::Facts;
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_replication::{Driver, Effects, Holding, Reports};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{NodeInstance, StartChildError};

/// How many times a flag was set, and whether it is on. The greater setting wins. This is a wire type, and must not
/// change.
type Setting = (u64, bool);

#[derive(Debug)]
struct State(Facts<String, Setting>);

impl State {
    fn setting(&self, flag: &str) -> Setting {
        self.0.own().get(&flag.to_owned()).copied().unwrap_or_default()
    }
}

impl Machine for State {
    type Event = ();

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Vec<Output<()>>) {
        for changed in self.0.changes(now, &input, outbox) {
            let later = changed.value.filter(|setting| *setting > self.setting(&changed.key));
            if later.is_some() && self.0.put(changed.key, later).is_err() {
                tracing::warn!("a flag of another node has no room");
            }
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.0.deadline()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.0.lacks(peer)
    }

    fn needs(&self, peer: &NodeInstance) -> bool {
        self.0.needs(peer)
    }

    fn has_left(&self) -> bool {
        self.0.holding().behind.is_empty()
    }

    fn holding(&self) -> Holding {
        self.0.holding()
    }
}

#[derive(Debug)]
struct NoEffects;

impl Effects<State> for NoEffects {
    const ON_SERVICE_THREAD: bool = true;

    fn on_event(&self, _: &Node, _: &mut State, (): ()) {}
}

/// One node's view of the flags.
#[derive(Debug, Clone)]
pub(crate) struct Flags(Arc<Driver<State, NoEffects>>);

impl Flags {
    pub(crate) fn of(node: &Node) -> Self {
        Self::clone(&node.extension(|| {
            let state = State(Facts::new(starlings_replication::home(node)));
            Self(Driver::new(node, "shop.flags".to_owned(), 1, state, NoEffects))
        }))
    }

    pub(crate) async fn start(node: &Node) -> Result<Self, StartChildError> {
        Reports::of(node).add("flags", &["flag", "is_on"], async |node, mut rows| {
            Self::of(&node).0.read(|state| {
                for (flag, (_, is_on)) in state.0.own().range(..) {
                    rows.push([flag.as_str().into(), (*is_on).into()]);
                }
            });
            rows
        });
        starlings_replication::start(node, Driver::child("flags", |node| Self::of(node).0)).await?;
        // Otherwise a flag that is set right away could lose to another node's earlier setting.
        Self::of(node).0.met().await;
        Ok(Self::of(node))
    }

    pub(crate) fn set(&self, flag: &str, is_on: bool) -> Result<(), Box<dyn Error>> {
        Ok(self.0.command(|state, _, _| {
            let (count, _) = state.setting(flag);
            state.0.put(flag.to_owned(), Some((count.saturating_add(1), is_on))).map(drop)
        })??)
    }

    pub(crate) fn is_on(&self, flag: &str) -> bool {
        self.0.read(|state| state.setting(flag).1)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flag_reaches_all_nodes_and_outlives_its_server_and_its_node() {
    let network = MemoryNetwork::default();
    let nodes = cluster(&network, ["a", "b", "c"]).await;
    for node in &nodes {
        Flags::start(node).await.unwrap();
    }
    let [a, b, c] = &nodes;
    Flags::of(a).set("new checkout", true).unwrap();
    on_all(&nodes, |node| Flags::of(node).is_on("new checkout")).await;

    b.kill(&b.whereis("shop.flags").unwrap());
    Flags::of(c).set("new checkout", false).unwrap();
    on_all(&nodes, |node| !Flags::of(node).is_on("new checkout")).await;

    let flags = Flags::of(a);
    flags.set("last word", true).unwrap();
    a.shutdown().await;
    assert!(flags.set("too late", true).is_err());
    let d = start(&network, "d").await;
    connect(&d, b).await;
    assert!(Flags::start(&d).await.unwrap().is_on("last word"));
    let report = b.report(d.name(), "flags").await.unwrap();
    assert_eq!(report.rows[0], ["last word".into(), true.into()]);
}
