//! Actors with a key or a cluster name that a link ends.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{paused, seeds};
use tokio::time::sleep;

use super::Warnings;
use crate::diagnosed::{problem, text};

const LOST: &str = "an actor exited through a link and lost its unsaved state";

pub(super) struct Customer;

#[actor(name = "test.customer")]
impl Customer {
    fn init() -> Self {
        Self
    }

    #[call]
    fn link_to(&self, other: AnyPid, cx: &mut Cx<Self>) {
        cx.link(&other);
    }

    #[call]
    fn leave_state(&self, cx: &mut Cx<Self>) {
        cx.hand_on(&7).unwrap();
    }

    #[call]
    fn order(&self) {}

    #[call]
    fn trap_exits(&self, cx: &mut Cx<Self>) {
        cx.trap_exits(true);
    }

    #[call]
    async fn spawn_helper(&self, cx: &mut Cx<Self>) -> AnyPid {
        cx.node().spawn::<Self>(()).from(cx).linked().await.unwrap().into()
    }

    #[call]
    async fn spawn_singleton_on(&self, peer: NodeId, cx: &mut Cx<Self>) {
        cx.node().on(&peer).spawn::<Self>(()).from(cx).linked().cluster_name("acme").await.unwrap();
    }

    #[cast]
    fn exit_with(&self, kind: String, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::custom(kind, "by the program"));
    }

    #[cast]
    fn rest(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Ledger;

#[actor(name = "test.linked_ledger", durable = Strict)]
impl Ledger {
    fn init() -> Self {
        Self
    }

    #[call]
    fn follow(&self, other: AnyPid, cx: &mut Cx<Self>) {
        cx.link(&other);
    }
}

/// Hosts all customers on this node.
pub(super) async fn host_customers(node: &Node) {
    let customers = Keyed::<Customer>::by(|_| ()).shards(8).into_child("customers");
    Supervisor::one_for_one().child(customers).start(node).await.unwrap();
}

pub(super) async fn customer(node: &Node, key: &str) -> Pid<Customer> {
    node.keyed::<Customer>("customers").get(key).pid().await.unwrap()
}

/// Starts two connected nodes, of which the first lets others spawn customers.
async fn spawning_pair() -> [Node; 2] {
    let network = starlings::pipe::MemoryNetwork::default();
    let a = paused::builder(&network, "a").spawnable::<Customer>().start().await.unwrap();
    let b = paused::start(&network, "b").await;
    b.connect_to("a@h").at("memory:a").await.unwrap();
    [a, b]
}

pub(super) async fn link(from: &Pid<Customer>, to: &Pid<Customer>) {
    from.link_to(to.any().clone()).await.unwrap();
    sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_shutdown_or_loss_of_a_linked_node_is_reported_even_through_a_local_helper() {
    for (is_lost, has_helper) in [(false, false), (false, true), (true, false), (true, true)] {
        let warnings = Warnings::listen();
        let [a, b] = paused::pair().await;
        host_customers(&a).await;
        let acme = customer(&a, "acme").await;
        let worker = b.spawn::<Customer>(()).await.unwrap();
        if has_helper {
            link(&a.pid(&acme.spawn_helper().await.unwrap()), &worker).await;
        } else {
            link(&acme, &worker).await;
        }

        if is_lost {
            assert!(a.disconnect(b.name()));
        } else {
            b.shutdown().await;
        }

        let problem = problem(&a, "StateLostThroughLink", 1).await;
        assert!(text(&problem, "why").starts_with("customers/acme: "), "{problem:?}");
        let line = warnings.only(LOST);
        assert!(line.contains("key=customers/acme") && line.contains("`cx.start_child`"), "{line}");
        assert!(line.contains("peer=b@h"), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_the_program_stops_causes_no_report_while_its_node_runs() {
    let warnings = Warnings::listen();
    let [a, b] = spawning_pair().await;
    for node in [&a, &b] {
        let socket = node.spawn::<Customer>(()).await.unwrap();
        let session = a.spawn::<Customer>(()).cluster_name("session").await.unwrap();
        link(&session, &socket).await;
        socket.spawn_singleton_on(a.name().clone()).await.unwrap();
        let child = a.names().get::<Customer>("acme").pid().await.unwrap();

        let exits = [a.monitor(&session), a.monitor(&child)];
        node.stop(&socket, ExitReason::Shutdown);
        for exit in exits {
            assert_eq!(exit.await.reason, ExitReason::Shutdown);
        }
        sleep(Duration::from_secs(1)).await;
    }

    assert_eq!(warnings.containing("unsaved state"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_named_child_of_an_ordinary_parent_is_reported_once() {
    let warnings = Warnings::listen();
    let [a, b] = spawning_pair().await;
    let worker = b.spawn::<Customer>(()).await.unwrap();
    let parent = a.spawn::<Customer>(()).await.unwrap();
    parent.spawn_singleton_on(a.name().clone()).await.unwrap();
    link(&parent, &worker).await;
    link(&a.pid(&parent.spawn_helper().await.unwrap()), &worker).await;

    let exit = a.monitor(&parent);
    b.shutdown().await;
    exit.await;
    let line = warnings.only(LOST);
    assert!(line.contains("key=acme peer=b@h"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_has_worked_since_its_hand_on_is_reported() {
    let warnings = Warnings::listen();
    let [a, b] = paused::pair().await;
    host_customers(&a).await;
    let acme = customer(&a, "acme").await;
    link(&acme, &b.spawn::<Customer>(()).await.unwrap()).await;
    acme.leave_state().await.unwrap();
    acme.order().await.unwrap();

    b.shutdown().await;
    problem(&a, "StateLostThroughLink", 1).await;
    warnings.only(LOST);
}

#[tokio::test(start_paused = true)]
async fn a_singleton_that_exits_with_its_remote_parent_is_not_reported() {
    for is_lost in [false, true] {
        let warnings = Warnings::listen();
        let [a, b] = spawning_pair().await;
        let parent = b.spawn::<Customer>(()).await.unwrap();
        parent.spawn_singleton_on(a.name().clone()).await.unwrap();
        let exit = a.monitor(&a.names().whereis("acme").unwrap());

        if is_lost {
            assert!(a.disconnect(b.name()));
        } else {
            b.shutdown().await;
        }
        exit.await;
        assert_eq!(warnings.containing("lost its unsaved state"), [""; 0]);
        assert!(a.problems().iter().all(|problem| problem.kind != "StateLostThroughLink"));
    }
}

#[tokio::test(start_paused = true)]
async fn actors_that_lose_no_state_through_their_link_are_not_reported() {
    let warnings = Warnings::listen();
    let [a, b] = paused::pair().await;
    host_customers(&a).await;
    let worker = b.spawn::<Customer>(()).await.unwrap();

    let trapping = customer(&a, "trapping").await;
    trapping.trap_exits().await.unwrap();
    let handing_on = customer(&a, "handing-on").await;
    let anonymous = a.spawn::<Customer>(()).await.unwrap();
    for actor in [&trapping, &handing_on, &anonymous] {
        link(actor, &worker).await;
    }
    handing_on.leave_state().await.unwrap();
    link(&customer(&a, "behind-trapping").await, &trapping).await;
    customer(&a, "with-helper").await.spawn_helper().await.unwrap();

    b.shutdown().await;
    a.monitor(&handing_on).await;
    a.shutdown().await;
    assert_eq!(warnings.containing("unsaved state"), [""; 0]);
}

#[test]
fn a_durable_actor_loses_no_state_through_a_link() {
    seeds(1).run(async |world| {
        let warnings = Warnings::listen();
        let start = async |builder: NodeBuilder| {
            builder.tables(TablesConfig::alone().in_memory()).start().await
        };
        let [node] = world.start(["a"], start).await?;
        let ledgers = Keyed::<Ledger>::default().into_child("ledgers");
        Supervisor::one_for_one().child(ledgers).start(&node).await?;
        let ledger = node.keyed::<Ledger>("ledgers").get("acme");
        let exit = node.monitor(&ledger.pid().await?);

        let [other] =
            world.start(["b"], async |builder: NodeBuilder| builder.start().await).await?;
        let worker = other.spawn::<Customer>(()).await?;
        ledger.follow(worker.any().clone()).await?;
        sleep(Duration::from_secs(1)).await;

        world.kill(&other);
        assert_eq!(exit.await.reason, ExitReason::NoConnection);
        assert_eq!(warnings.containing("unsaved state"), [""; 0]);
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn a_thousand_exits_through_links_write_few_lines_and_are_all_counted() {
    let warnings = Warnings::listen();
    let [a, b] = paused::pair().await;
    host_customers(&a).await;
    let worker = b.spawn::<Customer>(()).await.unwrap();
    for number in 0..1000 {
        customer(&a, &number.to_string()).await.link_to(worker.any().clone()).await.unwrap();
    }

    assert!(a.disconnect(b.name()));
    problem(&a, "StateLostThroughLink", 1000).await;
    assert_eq!(warnings.containing(LOST).len(), 20);
}
