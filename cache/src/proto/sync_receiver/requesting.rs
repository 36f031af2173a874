//! Decides whether a full sync is needed, chooses the peer to sync from, and sends the request.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::internal::proto::batch::{Need, encode};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::services::RetryPolicy;

use super::{IncomingSync, Receiver, SyncReason, Trimmed};
use crate::proto::context::CausalContext;
use crate::proto::interface::Outbox;
use crate::proto::missing::Missing;
use crate::proto::peers::Peer;
use crate::proto::relays;
use crate::proto::seen::Ahead;
use crate::proto::table::{PARTS, hashes_of};
use crate::proto::wire::{COPY, Copy, MoreCopy, send};

/// A peer to sync from.
struct Source {
    from: NodeInstance,
    reason: SyncReason,
}

impl Receiver<'_> {
    /// Asks relays for the operations of replicas that are not connected, and requests a full sync if one is needed.
    pub(in crate::proto) fn request_missing(&mut self, now: Duration, outbox: &mut Outbox) {
        relays::request(now, self.store, self.peers, outbox);
        self.begin_sync(now, outbox);
    }

    /// Requests a full sync if one is needed, starting with the first part that needs it.
    pub(super) fn begin_sync(&mut self, now: Duration, outbox: &mut Outbox) {
        if self.sync_receiver.is_syncing() {
            return;
        }
        let Some(Source { from, reason }) = self.source() else { return };
        let Some(first) = (0..PARTS).find(|part| self.is_lacking(&reason, *part)) else {
            return self.raise_seen(now, outbox);
        };

        let needed = self.peers.needed(self.store.context());
        let is_certain = !self.store.context().is_bounded()
            && self.peers.get(&from).is_some_and(|peer| peer.seen().covers(&needed));

        self.sync_receiver.asked += 1;
        self.sync_receiver.sync = Some(IncomingSync {
            from,
            copy: self.sync_receiver.asked,
            reason,
            answer: 0,
            is_certain,
            start: hash_before(first),
            after: hash_before(first),
            seen: Arc::default(),
            missing: Missing::default(),
            ahead: Ahead::default(),
            removed: Vec::new(),
            part: first,
            listed: Vec::new(),
            is_fresh: self.is_empty(first),
            retry_at: now,
            timeout: RetryPolicy::BACKGROUND.first,
            has_gap: false,
            has_kept: false,
            unread: VecDeque::new(),
            next_item: None,
        });
        self.request_sync(now, outbox);
    }

    /// Chooses the peer to sync from, and the reason for the sync.
    fn source(&self) -> Option<Source> {
        let trimmed = self.trimmed_operations();
        if let Some(source) = self.source_of_operations(&trimmed) {
            return Some(source);
        }

        let context = self.store.context();
        if !context.is_bounded() && !context.missing.is_empty() {
            let needed = self.peers.needed(context);
            let candidates = self
                .known_peers()
                .filter(|(_, peer)| peer.seen().covers(&needed) && peer.may_have_more());
            if let Some((node, peer)) = candidates.min_by_key(|(_, peer)| peer.is_partial()) {
                let reason = SyncReason::Writes { are_all: !peer.is_partial() };
                return Some(Source { from: node.clone(), reason });
            }
        }

        let (node, _) = self.known_peers().find(|(_, peer)| peer.has_lasting_difference())?;
        Some(Source { from: node.clone(), reason: SyncReason::Difference })
    }

    /// Lists the operations that this replica lacks, and that their own replica or a relay has trimmed.
    fn trimmed_operations(&self) -> Vec<Trimmed> {
        let replicas = self.store.replicas();
        let direct = self
            .known_peers()
            .filter_map(|(_, peer)| Some(Trimmed { replica: peer.replica()?, to: peer.floor() }));
        let relayed = replicas
            .iter()
            .map(|(index, replica)| Trimmed { replica: index, to: replica.inflow.trimmed_to() });
        direct
            .chain(relayed)
            .filter(|trimmed| replicas.seen(trimmed.replica) < trimmed.to)
            .collect()
    }

    /// Chooses the peer that covers most of `trimmed`. A tie goes to a peer that misses no writes, and then to the first node.
    fn source_of_operations(&self, trimmed: &[Trimmed]) -> Option<Source> {
        if trimmed.is_empty() {
            return None;
        }

        let (node, peer) = self.known_peers().max_by_key(|&(node, peer)| {
            (covered_by(peer, trimmed).count(), !peer.is_partial(), Reverse(node))
        })?;
        let covered: Vec<_> = covered_by(peer, trimmed).collect();
        if covered.is_empty() {
            return None;
        }
        Some(Source { from: node.clone(), reason: SyncReason::Operations(covered) })
    }

    fn known_peers(&self) -> impl Iterator<Item = (&NodeInstance, &Peer)> {
        self.peers.connected().filter(|(_, peer)| peer.is_known())
    }

    /// Whether a part needs a sync for this reason.
    pub(super) fn is_lacking(&self, reason: &SyncReason, part: usize) -> bool {
        let CausalContext { replicas, missing, .. } = self.store.context();
        let ahead = self.store.context().ahead();
        match reason {
            SyncReason::Operations(behind) => behind.iter().any(|&Trimmed { replica, to }| {
                replicas.seen(replica).max(ahead.get(part, replica)) < to
            }),
            SyncReason::Writes { .. } => missing.lacks(part),
            SyncReason::Difference => true,
        }
    }

    /// Requests the sync from the start of the first part that has not fully arrived.
    pub(super) fn request_sync(&mut self, now: Duration, outbox: &mut Outbox) {
        let Some(mut sync) = self.sync_receiver.sync.take() else { return };

        // For writes that this list covers, the sender sends only their dots. So it stays empty if missing writes can be recovered.
        let mut seen = Vec::new();
        if !sync.is_certain || self.store.context().missing.is_empty() {
            for (_, replica) in self.store.replicas().iter() {
                if replica.seen > 0 {
                    seen.push((replica.id.clone(), replica.seen));
                }
            }
        }

        sync.next_item = None;
        sync.unread = VecDeque::new();
        sync.listed.clear();
        sync.removed.clear();
        sync.is_fresh = self.is_empty(sync.part);
        sync.after = hash_before(sync.part);
        sync.has_gap = false;
        sync.retry_at = now + sync.timeout;

        let request = Copy { copy: sync.copy, seen, after: sync.after };
        let more = MoreCopy { is_any: true, keys: self.store.table().len() as u64 };
        send(&sync.from, COPY, Need::Required, &encode(&(request, more)), outbox);
        self.sync_receiver.sync = Some(sync);
    }
}

/// The trimmed operations that a peer has made or seen, and that a sync from it therefore covers.
fn covered_by(peer: &Peer, trimmed: &[Trimmed]) -> impl Iterator<Item = Trimmed> {
    trimmed.iter().copied().filter(|&Trimmed { replica, to }| {
        peer.replica() == Some(replica) || peer.seen().get(replica) >= to
    })
}

/// The hash before the first one of a part.
const fn hash_before(part: usize) -> Option<u64> {
    let (first, _) = hashes_of(part);
    first.checked_sub(1)
}
