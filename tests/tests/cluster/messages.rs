//! Tests of the runtime and the registry that need several nodes and virtual time.

mod backlogs;
mod calls;
mod picks;
mod queued_casts;
mod spawn_names;

use std::time::Duration;

use starlings_fixtures::secs;
use tokio::time::{sleep, timeout};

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
