//! Operating the voters of the tables: waiting for all of them, readiness, and refusing to start empty.

use starlings::prelude::*;
use starlings::tables::{Cause, ReformError};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").tables(["a@compat"]).start().await?;
    node.tables().whole().await?;
    node.tables().check_ready()?;
    node.shutdown().await;

    let config = TablesConfig::voters(["b@compat"]).bootstrap(false);
    let node = Node::builder("b@compat").tables(config).start().await?;
    let write = async { node.open_table::<u64, u64>("numbers").await?.put(&1, &1).await };
    assert!(matches!(write.await, Err(TableError::NoQuorum(Cause::NoGroup))));
    let preempted = TableError::Reform(ReformError::Preempted(node.name().clone()));
    assert_eq!(preempted.kind(), "Preempted");
    node.shutdown().await;
    Ok(())
}
