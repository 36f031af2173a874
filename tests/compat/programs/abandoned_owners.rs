//! The maintenance call for the ownership records that crashes leave.

use starlings::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    let removed: u64 = node.tables().remove_abandoned_owners().await?;
    assert_eq!(removed, 0);
    node.shutdown().await;
    Ok(())
}
