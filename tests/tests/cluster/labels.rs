//! The labels of nodes: how they are set and read, and how they direct picks and placements.

mod placement;
mod zones;

use starlings::internal::runner::NodeBuilderForRunner;
use starlings::nodes::{NodeBuilder, StartNodeError};
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{secs, simulate};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_testing::World;
use tokio::time::sleep;

struct Worker;

#[actor(name = "test.labels.worker", capacity = 16)]
impl Worker {
    fn init() -> Self {
        Self
    }

    #[call]
    fn place(&self, cx: &mut Cx<Self>) -> String {
        short_name(cx.node().name())
    }

    #[cast]
    async fn stall(&self, seconds: u64) {
        sleep(secs(seconds)).await;
    }
}

fn short_name(node: &NodeId) -> String {
    node.as_str().trim_end_matches("@test").to_owned()
}

/// Starts nodes that can run a `Worker`, and have these labels.
async fn labelled<const N: usize>(
    world: &World,
    names: [&str; N],
    labels: &'static [(&str, &str)],
) -> [Node; N] {
    let startup = async move |mut builder: NodeBuilder| {
        for (key, value) in labels {
            builder = builder.label(key, value);
        }
        plain(builder.spawnable::<Worker>()).await
    };
    world.start(names, startup).await.unwrap()
}

/// Returns the labels of `of` as `node` sees them, in the form of the variable.
fn seen_by(node: &Node, of: &Node) -> Option<String> {
    let labels = node.labels_of(of.name())?.into_iter();
    Some(Vec::from_iter(labels.map(|(key, value)| format!("{key}={value}"))).join(","))
}

fn builder_with(variable: &str) -> NodeBuilder {
    Node::builder("a@test").labels_variable(variable)
}

async fn refusal(builder: NodeBuilder) -> String {
    let Err(StartNodeError::BadLabel(why)) = builder.start().await else { panic!("no `BadLabel`") };
    why
}

#[test]
fn labels_are_known_while_a_node_is_connected_and_are_not_among_its_types() {
    simulate(async |world| {
        let [a] = labelled(&world, ["a"], &[("zone", "eu-1a"), ("role", "gpu")]).await;
        let [b] = labelled(&world, ["b"], &[]).await;
        for node in [&a, &b] {
            assert_eq!(seen_by(node, &a).unwrap(), "role=gpu,zone=eu-1a");
            assert_eq!(seen_by(node, &b).unwrap(), "");
            assert_eq!(node.types_of(a.name()).unwrap(), ["test.labels.worker"]);
        }

        world.kill(&a);
        sleep(secs(1)).await;
        assert_eq!(seen_by(&b, &a), None);

        let [a] = labelled(&world, ["a"], &[("zone", "eu-1b")]).await;
        assert_eq!(seen_by(&b, &a).unwrap(), "zone=eu-1b");
    });
}

#[tokio::test(start_paused = true)]
async fn only_a_node_with_labels_mentions_them_in_its_greeting() {
    let plain = builder_with("").start().await.unwrap().ingress().greeting();
    let with_zone = builder_with("zone=a").start().await.unwrap().ingress().greeting();

    assert!(!String::from_utf8_lossy(&plain).contains("label"));
    assert_eq!(with_zone.len(), plain.len() + 1 + ".label:zone=a".len());
}

#[tokio::test(start_paused = true)]
async fn the_variable_overrides_the_builder_unless_its_value_is_empty() {
    let builder = builder_with("zone=b,role=,rack=7").label("zone", "a").label("role", "gpu");
    let node = builder.label("zone", "a").start().await.unwrap();
    assert_eq!(seen_by(&node, &node).unwrap(), "rack=7,role=gpu,zone=b");
}

#[tokio::test(start_paused = true)]
async fn invalid_labels_fail_the_start() {
    let longest = "x".repeat(63);
    builder_with("").label(&longest, &longest).start().await.unwrap();

    let too_long = longest + "x";
    for (key, value) in [("", "a"), ("a", ""), ("a=b", "c"), ("a", "é"), ("a", &too_long)] {
        let why = refusal(builder_with("").label(key, value)).await;
        assert!(why.contains("1 to 63"), "{why}");
    }

    let why = refusal(builder_with("").label("zone", "a").label("zone", "b")).await;
    assert!(why.contains(r#""zone" has two values"#), "{why}");
}

#[tokio::test(start_paused = true)]
async fn the_limit_applies_to_the_builder_and_the_variable_together() {
    let full = Vec::from_iter((0..16).map(|number| format!("key{number}=a"))).join(",");
    builder_with(&full).label("key0", "b").start().await.unwrap();

    let why = refusal(builder_with(&full).label("zone", "a")).await;
    assert!(why.starts_with("STARLINGS_LABELS") && why.contains("at most 16"), "{why}");
}
