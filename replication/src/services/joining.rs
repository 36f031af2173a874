//! How far a node has joined its peers, and the waits for each stage.
//!
//! | Stage | What holds | Check | Wait |
//! |---|---|---|---|
//! | discovered | the initial discovery has finished, and the node has tried to connect to each peer | `has_discovered` | |
//! | announced | the node and its peers know which services each other runs | | `until_announced` |
//! | synced | it has discovered its peers, and no service awaits data from a connected one | `is_synced` | `until_synced` |
//! | ready | it is synced, and each service also meets its own condition, such as a cache's first copy | `is_ready` | |
//!
//! A wait gives up on a silent peer, so its check may still return `false` afterwards.

use std::sync::atomic::Ordering;

use starlings_runtime::internal::services::{
    ANSWER_WAIT_MAX, NodeForServices, PidForServices, SHARED_WAIT_MAX,
};
use starlings_runtime::{Node, NodeId, NodeInstance};

use super::{Services, home_of};
use crate::driver::Service;
use crate::proto::directory::Directory;

/// How often discovery and the arrival of data are checked in turn. The data of a seed lists its own peers, which this node
/// then dials and waits for in the second round.
const DISCOVERY_ROUNDS: usize = 2;

impl Services {
    /// Sets the function that tells whether the initial discovery has finished. Without one, the node has no peers to
    /// discover. Whatever changes its result must wake the node's waiters.
    pub fn set_discovery_check(&self, has_discovered: fn(&Node) -> bool) {
        let _ = self.discovery_check.set(has_discovered);
    }

    /// Whether the initial discovery has finished, and the node has tried to connect to the peers that it found.
    pub(crate) fn has_discovered(&self) -> bool {
        self.discovery_check.get().is_none_or(|has_discovered| has_discovered(&self.node))
    }

    /// Waits until all connected nodes know which services this one runs, and this one knows which they ran before, or
    /// until they have been silent for `ANSWER_WAIT_MAX`.
    pub async fn until_announced(&self) {
        let is_announced = || self.directory.read(Directory::is_known);
        self.node.state_waiters().within(ANSWER_WAIT_MAX, is_announced).await;
    }

    /// Whether the initial discovery has finished, and all discovered nodes have sent their data.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        (0..DISCOVERY_ROUNDS).all(|_| self.has_discovered() && self.node.is_informed())
    }

    /// Waits until the initial discovery has finished, and the discovered nodes have sent their data or `SHARED_WAIT_MAX`
    /// has passed. After that, a service that knows no other replica is alone.
    pub async fn until_synced(&self) {
        let waiters = self.node.state_waiters();
        let mut meetings = 0;
        for _ in 0..DISCOVERY_ROUNDS {
            waiters.until(|| self.has_discovered()).await;
            meetings = self.meetings.load(Ordering::SeqCst);
            if !waiters.within(SHARED_WAIT_MAX, || self.node.is_informed()).await {
                break;
            }
        }
        self.has_waited_for_sync.store(true, Ordering::Relaxed);
        self.finished_meetings.fetch_max(meetings, Ordering::SeqCst);
    }

    /// Like [`Services::until_synced`], but once that has returned, it does not wait for peers that are still starting.
    pub async fn until_synced_with_started_peers(&self) {
        if !self.has_waited_for_sync.load(Ordering::Relaxed) {
            return self.until_synced().await;
        }

        let is_awaited = |name: &NodeId| {
            let Some(peer) = self.node.connected_instance(name) else { return false };
            self.awaits_data_of(&peer) && !home_of(&self.node, &peer).is_on_starting_node()
        };
        let is_synced = || !self.node.nodes().iter().any(is_awaited);
        self.node.state_waiters().within(SHARED_WAIT_MAX, is_synced).await;
    }

    /// Whether the node has been synced since it last got a new peer, or has given up waiting for that. Until then, it may not have
    /// met the nodes that this peer knows.
    #[must_use]
    pub fn has_met(&self) -> bool {
        let meetings = self.meetings.load(Ordering::SeqCst);
        if self.finished_meetings.load(Ordering::SeqCst) >= meetings {
            return true;
        }

        let is_synced = self.is_synced();
        if is_synced {
            self.finished_meetings.fetch_max(meetings, Ordering::SeqCst);
        }
        is_synced
    }

    /// Waits until [`Services::has_met`], for at most `ANSWER_WAIT_MAX`.
    pub async fn until_met(&self) {
        if self.has_met() {
            return;
        }

        let meetings = self.meetings.load(Ordering::SeqCst);
        let is_over =
            || self.finished_meetings.load(Ordering::SeqCst) >= meetings || self.has_met();
        self.node.state_waiters().within(ANSWER_WAIT_MAX, is_over).await;
        self.finished_meetings.fetch_max(meetings, Ordering::SeqCst);
    }

    /// Waits until the names, groups and open caches of one node have arrived, or its session has ended.
    pub async fn until_data_of(&self, node: &NodeId) {
        let has_arrived = || {
            let Some(peer) = self.node.connected_instance(node) else { return true };
            !self.directory.lacks(&peer)
                && self.opened().iter().all(|service| service.has_data_of(&peer))
        };
        self.node.state_waiters().until(|| has_arrived() || self.node.is_closing()).await;
    }

    /// Whether the node is synced, and each of its services reports that it is ready.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.is_synced() && self.opened().iter().all(|service| service.is_ready())
    }

    /// Whether data from a connected node is still on its way to the directory or to a service.
    pub(crate) fn awaits_data_of(&self, peer: &NodeInstance) -> bool {
        self.directory.lacks(peer) || self.opened().iter().any(|service| service.lacks(peer))
    }
}
