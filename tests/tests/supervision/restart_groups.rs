//! The shutdown of a singleton whose siblings restart with it, and so run only on its node.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::SupervisorSpec;
use starlings_fixtures::world::{cluster, mesh};
use starlings_fixtures::{on_all, simulate};
use starlings_registry::internal::builder::candidates;
use tokio::time::sleep;

struct Ledger(u32);

#[actor(name = "restart_groups.ledger")]
impl Ledger {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    fn add(&mut self, amount: u32) -> u32 {
        self.0 += amount;
        self.0
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        cx.hand_on(&self.0).unwrap();
    }
}

type Log = Arc<Mutex<Vec<String>>>;

/// Holds the pid of the ledger, and adds 100 to it when it stops.
struct Batcher {
    ledger: Pid<Ledger>,
    log: Log,
}

#[actor]
impl Batcher {
    async fn init(log: Log, cx: &mut Cx<Self>) -> Result<Self> {
        let ledger = cx.node().names().get::<Ledger>("ledger").pid().await?;
        log.lock().unwrap().push(format!("starts on {}", cx.node().name()));
        Ok(Self { ledger, log })
    }

    async fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        sleep(Duration::from_millis(500)).await;
        let outcome = if self.ledger.add(100).await.is_ok() { "flushes" } else { "fails" };
        self.log.lock().unwrap().push(format!("{outcome} on {}", cx.node().name()));
    }
}

/// Shuts the ledger's node down, while the node of the standby keeps calling it.
fn shut_down_under_calls(strategy: fn() -> SupervisorSpec) {
    simulate(async move |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        let [a, b] = &nodes;
        let log = Log::default();
        for node in &nodes {
            let ledger = spec::<Ledger>(()).cluster_name("ledger");
            strategy().child(ledger).child(spec::<Batcher>(log.clone())).start(node).await.unwrap();
        }
        on_all(&nodes, |node| candidates(node, "ledger").len() == 2).await;

        let ledger = b.names().get::<Ledger>("ledger");
        let calls = async {
            for _ in 0..50 {
                ledger.add(1).await.unwrap();
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::join!(a.shutdown(), calls);

        assert_eq!(ledger.add(0).await.unwrap(), 150);
        on_all(&nodes[1..], |_| log.lock().unwrap().len() == 3).await;
        let (a, b) = (a.name(), b.name());
        let expected =
            [format!("starts on {a}"), format!("flushes on {a}"), format!("starts on {b}")];
        assert_eq!(*log.lock().unwrap(), expected);
    });
}

// promise: supervisor.order
#[test]
fn a_singleton_stops_after_its_later_siblings_under_rest_for_one() {
    shut_down_under_calls(Supervisor::rest_for_one);
}

// promise: supervisor.order
#[test]
fn a_singleton_stops_after_its_later_siblings_under_one_for_all() {
    shut_down_under_calls(Supervisor::one_for_all);
}

/// Adds 100 to the ledger when it stops, from any node.
struct Clerk;

#[actor(name = "restart_groups.clerk")]
impl Clerk {
    fn init() -> Self {
        Self
    }

    async fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        cx.node().names().get::<Ledger>("ledger").add(100).await.unwrap();
    }
}

#[test]
fn a_singleton_answers_a_sibling_that_stops_on_another_node() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder.spawnable::<Clerk>()).await;
        let [a, b] = &nodes;
        for node in &nodes {
            let clerk = spec_on::<Clerk>(Placement::FirstOf(vec![b.name().clone()]), ());
            let ledger = spec::<Ledger>(()).cluster_name("ledger");
            Supervisor::rest_for_one().child(ledger).child(clerk).start(node).await.unwrap();
        }
        on_all(&nodes, |node| candidates(node, "ledger").len() == 2).await;

        a.shutdown().await;
        assert_eq!(b.names().get::<Ledger>("ledger").add(0).await.unwrap(), 100);
    });
}
