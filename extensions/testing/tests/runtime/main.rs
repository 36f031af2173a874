//! Tests of the runtime and the registry that need several nodes and virtual time.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod backlogs;
mod calls;
mod picks;
mod spawn_names;
mod supervision;

use std::time::Duration;

use starlings::{Node, NodeBuilder, NodeExt as _};
use tokio::time::{sleep, timeout};

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

async fn plain(builder: NodeBuilder) -> Result<Node, Box<dyn std::error::Error>> {
    let node = builder.start().await?;
    node.ready().await;
    Ok(node)
}

/// Lets virtual time pass.
async fn pass(time: Duration) {
    timeout(time, std::future::pending::<()>()).await.unwrap_err();
}

/// Waits until `holds` returns `true`, for up to 20 s of virtual time.
async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(secs(20), wait).await.is_ok(), "not in time: {what}");
}
