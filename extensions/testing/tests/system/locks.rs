//! Clients that compete for one lock.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::Lock;
use tokio::time::sleep;

use crate::Fallible;
use crate::history::{Answer, History};

#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The last grant that a client saw while it was held.
    last: Option<Lock>,
}

pub(crate) async fn hold(node: &Node, history: &History) -> Answer {
    let Ok(lock) = node.lock(["import"]).timeout(Duration::from_secs(10)).await else {
        return Answer::NotDone;
    };
    if !lock.is_held() {
        return Answer::NotDone;
    }
    let before = history.records().locks.last.replace(lock.clone());
    if let Some(before) = before {
        assert!(!before.is_held(), "{} got a lock that is still held", node.name());
        assert!(
            before.token() < lock.token(),
            "the fencing token went from {:?} to {:?}",
            before.token(),
            lock.token()
        );
    }
    sleep(Duration::from_millis(200)).await;
    let _ = lock.unlock().await;
    Answer::Done
}

pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    for node in nodes {
        if hold(node, history).await != Answer::Done {
            return Err(format!("{} cannot get the lock", node.name()).into());
        }
    }
    Ok(())
}
