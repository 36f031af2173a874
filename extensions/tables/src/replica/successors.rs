//! Lets the successors of a dead node's actors find the last writes that those actors had made.
//!
//! A successor starts within milliseconds, and often reads the local replica in `init`. The replica learns only with the leader's
//! next message that a write is committed, and the leader may be the node that has died.

use starlings_runtime::internal::services::{
    ANSWER_WAIT_MAX, Follower, NodeForServices, PidForServices,
};
use starlings_runtime::{AnyPid, NodeEvent, NodeInstance};
use tokio::time::timeout;

use crate::service::WeakTables;

pub(crate) struct DeathListener(pub(crate) WeakTables);

impl Follower for DeathListener {
    fn on_node(&self, event: &NodeEvent) {
        let NodeEvent::Down { peer, hidden: false, .. } = event else { return };
        let Some(tables) = self.0.upgrade() else { return };
        let node = tables.node().clone();
        if node.pid_on(peer, 0).is_on_dead_node() {
            node.delay_successors(Box::pin(async move {
                let _ = timeout(ANSWER_WAIT_MAX, tables.catch_up()).await;
            }));
        }
    }

    fn on_end(&self, _: &AnyPid) {}

    fn lacks(&self, _: &NodeInstance) -> bool {
        false
    }
}
