//! Picks and placements prefer the nodes that serve to those that are still starting.

use std::collections::BTreeSet;

use starlings::groups::Pick;
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{secs, simulate};
use starlings_runner::Runner;
use starlings_testing::World;
use tokio::time::sleep;

struct Worker;

#[actor(name = "test.serving.worker")]
impl Worker {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn work(&self, cx: &mut Cx<Self>) -> String {
        sleep(secs(1)).await;
        short_name(cx.node().name())
    }
}

fn short_name(node: &NodeId) -> String {
    node.as_str().chars().take(1).collect()
}

/// Starts three nodes that do not serve yet. Each has one member of the group `workers`.
async fn starting_nodes(world: &World) -> [Node; 3] {
    let nodes =
        mesh(world, ["a", "b", "c"], |builder| builder.starting().spawnable::<Worker>()).await;
    for node in &nodes {
        node.spawn::<Worker>(()).group("workers").await.unwrap();
    }
    sleep(secs(1)).await;
    nodes
}

fn picked_nodes(node: &Node, pick: Pick<'_>) -> String {
    let picked = (0..60).map(|_| short_name(node.groups().pick("workers", pick).unwrap().node()));
    picked.collect::<BTreeSet<_>>().into_iter().collect()
}

async fn spread_nodes(node: &Node) -> String {
    let supervisor = Supervisor::dynamic().start(node).await.unwrap();
    let mut nodes = BTreeSet::new();
    for _ in 0..6 {
        let child = supervisor.start_child(spec_on::<Worker>(Placement::Spread, ())).await;
        nodes.insert(short_name(child.unwrap().node()));
    }
    nodes.into_iter().collect()
}

async fn assert_chooses(node: &Node, expected: &str) {
    for pick in [Pick::Random, Pick::RoundRobin, Pick::LeastBusy] {
        assert_eq!(picked_nodes(node, pick), expected, "{pick:?}");
    }

    // Several open calls make the members busy.
    let pool = node.groups().get::<Worker>("workers", Pick::LeastBusy);
    let calls: Vec<_> = (0..4).map(|_| pool.work().send()).collect();
    for call in calls {
        assert!(expected.contains(&call.await.unwrap()));
    }
}

#[test]
fn a_starting_node_is_passed_over_by_the_others_until_it_serves() {
    simulate(async |world| {
        let [a, b, c] = starting_nodes(&world).await;
        a.begin_serving();
        sleep(secs(1)).await;
        assert_chooses(&a, "a").await;
        assert_chooses(&b, "ab").await;
        assert_eq!(spread_nodes(&a).await, "a");

        c.begin_serving();
        sleep(secs(1)).await;
        assert_chooses(&a, "ac").await;
        assert_chooses(&b, "abc").await;
        assert_eq!(spread_nodes(&a).await, "ac");
    });
}

#[test]
fn nodes_that_all_start_at_once_spread_their_work() {
    simulate(async |world| {
        for node in starting_nodes(&world).await {
            assert_chooses(&node, "abc").await;
            assert_eq!(spread_nodes(&node).await, "abc");
        }
    });
}

#[test]
fn a_starting_node_spreads_its_children_although_another_node_serves_first() {
    simulate(async |world| {
        let [a, b, _] = starting_nodes(&world).await;
        a.begin_serving();
        sleep(secs(1)).await;
        assert_eq!(spread_nodes(&b).await, "abc");
    });
}

#[test]
fn a_key_keeps_its_member_while_nodes_begin_to_serve() {
    simulate(async |world| {
        let [a, ..] = starting_nodes(&world).await;
        let owners = || -> Vec<_> {
            (0..30).map(|key| a.groups().pick("workers", Pick::ByKey(&key.to_string()))).collect()
        };

        let before = owners();
        a.begin_serving();
        assert_eq!(owners(), before);
    });
}

#[test]
fn the_node_of_a_runner_serves_once_its_tree_has_started() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], NodeBuilder::spawnable::<Worker>).await;
        let slow_service = async |builder: NodeBuilder| {
            let runner = Runner::new("slow").configure(NodeBuilder::spawnable::<Worker>);
            let runner = runner.tree_with(async |_| {
                sleep(secs(10)).await;
                Ok(Supervisor::one_for_one())
            });
            runner.start_on(builder).await
        };
        let meanwhile = async {
            sleep(secs(5)).await;
            assert_eq!(a.nodes().len(), 1);
            assert_eq!(spread_nodes(&a).await, "a");
        };

        let (started, ()) = tokio::join!(world.start(["b"], slow_service), meanwhile);
        let _b = started.unwrap();
        sleep(secs(1)).await;
        assert_eq!(spread_nodes(&a).await, "ab");
    });
}
