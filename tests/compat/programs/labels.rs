//! A node has labels, by which a child is placed and a member is picked.

use std::collections::BTreeMap;

use starlings::groups::Pick;
use starlings::nodes::StartNodeError;
use starlings::prelude::*;

struct Trainer;

#[actor(name = "compat.labels.trainer")]
impl Trainer {
    fn init() -> Self {
        Self
    }

    #[call]
    fn train(&self) -> u32 {
        7
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let zone = String::from("eu-1a");
    let builder = Node::builder("a@compat").label("role", "gpu").label("zone", &zone);
    let node = builder.spawnable::<Trainer>().start().await?;
    let labels: Option<BTreeMap<String, String>> = node.labels_of(node.name());
    assert_eq!(labels.ok_or("no labels")?.get("zone"), Some(&zone));
    assert_eq!(node.labels_of(&"b@compat".parse()?), None);

    let trainer = spec_on::<Trainer>(Placement::labelled([("role", "gpu")]), ()).group("trainers");
    Supervisor::one_for_one().child(trainer).start(&node).await?;
    assert_eq!(node.groups().get::<Trainer>("trainers", Pick::SameZone).train().await?, 7);

    let refused = Node::builder("b@compat").label("zone", "$(ZONE)").start().await;
    assert!(matches!(refused, Err(StartNodeError::BadLabel(_))));

    node.shutdown().await;
    Ok(())
}
