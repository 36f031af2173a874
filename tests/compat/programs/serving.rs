//! A node that announces itself as starting uses its own members, and begins to serve later.

use starlings::groups::Pick;
use starlings::prelude::*;

struct Worker;

#[actor]
impl Worker {
    fn init() -> Self {
        Self
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").starting().start().await?;
    let worker = node.spawn::<Worker>(()).group("workers").await?;
    assert_eq!(node.groups().pick("workers", Pick::RoundRobin).as_ref(), Some(worker.any()));

    node.begin_serving();
    node.shutdown().await;
    Ok(())
}
