//! Strict readiness: a node works once it has reached its store.

use std::time::Duration;

use starlings::nodes::NotWorkingKind;
use starlings::prelude::*;
use starlings::until;

const DEADLINE: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@compat").start().await?;
    until(DEADLINE, async || node.check_working().is_ok()).await?;
    node.shutdown().await;

    let node = Node::builder("b@compat").tables(["b@compat", "c@compat"]).start().await?;
    until(DEADLINE, async || node.check_working().is_err_and(|it| it.kind() == NotWorkingKind::Store)).await?;
    node.shutdown().await;
    Ok(())
}
