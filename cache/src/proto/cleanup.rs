//! Periodically forgets the peers that have been away for too long, and retires the replicas of which nothing remains.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::RetryPolicy;

use super::peers::Peers;
use super::replicas::{Replica, Replicas};
use super::store::Store;

/// How often to check for replicas that can be retired. The check also runs when the number of replicas has doubled.
const TIDY_PAUSE: Duration = Duration::from_secs(60);

/// The number of replicas below which the check never runs early.
const TIDY_LEN_MIN: usize = 64;

/// When to check next for peers to forget and replicas to retire.
#[derive(Debug)]
pub(super) struct Cleanup {
    at: Duration,
    /// The number of replicas at which the check runs early.
    len: usize,
}

impl Default for Cleanup {
    fn default() -> Self {
        Self { at: Duration::ZERO, len: TIDY_LEN_MIN }
    }
}

impl Cleanup {
    /// Brings the check forward if the number of replicas has doubled.
    pub(super) fn on_peer_lost(&mut self, now: Duration, replicas: &Replicas) {
        if replicas.len() >= self.len {
            self.at = now;
        }
    }

    /// Runs the check if it is due. A full sync in either direction postpones it.
    pub(super) fn step(
        &mut self,
        now: Duration,
        store: &mut Store,
        peers: &mut Peers,
        is_syncing: bool,
    ) {
        if self.deadline(store.replicas(), peers).is_none_or(|at| at > now) {
            return;
        }
        if is_syncing {
            self.at = now + RetryPolicy::BACKGROUND.first;
            return;
        }
        self.at = now + TIDY_PAUSE;
        peers.forget_absent(now, store.replicas_mut());
        let named = named(store, peers);
        let has_nothing = |(local_index, replica): &(u32, &Replica)| {
            !named.contains(local_index)
                && store.content().held(*local_index) == 0
                && replica.log.is_empty()
        };
        let over: Vec<_> = store.replicas().iter().filter(has_nothing).map(|it| it.0).collect();
        for local_index in over {
            store.context_mut().forget(local_index);
            peers.forget_replica(local_index);
        }
        self.len = TIDY_LEN_MIN.max(2 * store.replicas().len());
        peers.ask_who_lacks(now, store);
    }

    /// When the check is next due. It has work only if some replicas are not connected.
    pub(super) fn deadline(&self, replicas: &Replicas, peers: &Peers) -> Option<Duration> {
        let known = peers.all().filter(|peer| peer.is_known()).count();
        let is_tidy = replicas.len() <= known + 1 && peers.len() == known;
        (!is_tidy).then_some(self.at)
    }
}

/// The indices of the replicas that are connected, or are referred to by something other than their own writes and
/// operations.
fn named(store: &Store, peers: &Peers) -> OrdSet<u32> {
    let replicas = store.replicas();
    let news = |(local_index, number): &(u32, u64)| *number > replicas.seen(*local_index);
    let news = peers.all().flat_map(|peer| peer.seen().iter()).filter(news);
    let direct = peers.connected().filter_map(|(_, peer)| peer.replica());
    let logs = replicas.iter().flat_map(|(_, replica)| replica.log.named());
    let named = direct.chain(news.map(|(local_index, _)| local_index)).chain(logs);
    named.chain(store.context().named()).chain([store.me()]).collect()
}
