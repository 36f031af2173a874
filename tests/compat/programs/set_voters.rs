//! Setting the voters of running tables, and forgetting a node.

use starlings::nodes::ForgetError;
use starlings::prelude::*;
use starlings::tables::VotersError;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").tables(["a@compat"]).start().await?;
    node.tables().ready().await?;
    node.tables().set_voters(["a@compat"]).await?;
    let refused = node.tables().set_voters(["a@compat", "b@compat"]).await;
    assert!(matches!(refused, Err(TableError::Voters(VotersError::NotConnected(_)))));

    assert!(matches!(node.forget_node(node.name()).await, Err(ForgetError::Alive(_))));
    assert!(!node.forget_node(&"b@compat".parse()?).await?);
    node.shutdown().await;
    Ok(())
}
