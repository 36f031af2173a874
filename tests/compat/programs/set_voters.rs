//! Setting the voters of running tables, and forgetting a node.

use starlings::nodes::ForgetError;
use starlings::prelude::*;
use starlings::tables::VotersError;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    let refused = node.tables().set_voters(["a@compat", "b@compat"]).await;
    assert!(matches!(refused, Err(TableError::BadList(_))));
    assert_eq!(TableError::Voters(VotersError::InProgress).kind(), "InProgress");

    assert!(matches!(node.forget_node(node.name()).await, Err(ForgetError::Alive(_))));
    assert!(!node.forget_node(&"b@compat".parse()?).await?);
    node.shutdown().await;
    Ok(())
}
