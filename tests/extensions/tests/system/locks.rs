//! Clients that compete for one lock.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use starlings::tables::Lock;
use tokio::time::{Instant, sleep};

use crate::Fallible;
use crate::history::{Answer, History};

const TIMEOUT: Duration = Duration::from_secs(3);

/// With a database, a lock that has timed out takes this much longer to ask who holds it.
const HOLDER_LOOKUP_MAX: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The last grant that a client saw while it was held.
    last: Option<Grant>,
    /// The processes that have crashed. Nothing tells their handles that a lock was lost.
    pub(crate) crashed: BTreeSet<NodeInstance>,
    /// The nodes that were ever paused, and may therefore answer late.
    pub(crate) paused: BTreeSet<NodeId>,
    pub(crate) are_in_database: bool,
}

#[derive(Debug)]
struct Grant {
    lock: Lock,
    holder: NodeInstance,
}

pub(crate) async fn hold(node: &Node, history: &History) -> Answer {
    let began = Instant::now();
    let lock = node.lock(["import"]).timeout(TIMEOUT).await;
    let time_max = TIMEOUT + HOLDER_LOOKUP_MAX * u32::from(history.records().locks.are_in_database);
    let is_on_time =
        began.elapsed() <= time_max || history.records().locks.paused.contains(node.name());
    assert!(is_on_time, "a lock with a timeout of {TIMEOUT:?} took {:?}", began.elapsed());
    let Ok(lock) = lock else { return Answer::NotDone };
    if !lock.is_held() {
        return Answer::NotDone;
    }
    let before = history
        .records()
        .locks
        .last
        .replace(Grant { lock: lock.clone(), holder: node.instance().clone() });
    if let Some(Grant { lock: before, holder }) = before {
        let has_crashed = history.records().locks.crashed.contains(&holder);
        assert!(has_crashed || !before.is_held(), "{} got a lock that is still held", node.name());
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
