//! Tells the topics service of all sessions. Its driver reports only the nodes that are known to use topics, but any other node
//! may have started to publish just before its session failed, or while it had none.

use std::sync::Weak;

use starlings_replication::Driver;
use starlings_runtime::internal::services::Follower;
use starlings_runtime::{AnyPid, DownReason, NodeEvent, NodeInstance};

use super::Delivery;
use crate::proto::topics::State;

/// The reference is weak, because the node holds its followers, and the driver holds the node.
pub(super) struct Sessions(pub(super) Weak<Driver<State, Delivery>>);

impl Follower for Sessions {
    fn on_node(&self, event: &NodeEvent) {
        let Some(driver) = self.0.upgrade() else { return };
        match event {
            NodeEvent::Up { peer, hidden: false } => {
                driver.apply(|state, _, outbox| state.note_connected(peer, outbox));
            }
            NodeEvent::Down {
                peer,
                hidden: false,
                reason: DownReason::Shutdown | DownReason::Idle,
            } => {
                driver.apply(|state, _, _| state.note_departed(peer));
            }
            NodeEvent::Down { peer, hidden: false, .. } => {
                driver.apply(|state, _, outbox| state.note_lost(peer, outbox));
            }
            NodeEvent::Up { .. } | NodeEvent::Down { .. } => {}
        }
    }

    fn on_end(&self, _: &AnyPid) {}

    fn lacks(&self, _: &NodeInstance) -> bool {
        false
    }
}
