//! The receiving side of a full sync, in which a new or long-absent replica copies everything that another replica has.
//! The messages call it a *copy*. The sending side is in `sync_sender.rs`.
//!
//! Writes are sent in the order of the hashes of their keys, and become visible as they arrive. In each part of the hash
//! space, the receiver drops the writes that the sender had seen but does not list, because those were removed. A part
//! that has arrived counts even if the sync is interrupted: the next sync, from any peer, resumes after it.

mod reading;
mod reconciling;
mod requesting;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::NodeInstance;

use super::entry::Dot;
use super::interface::Outbox;
use super::missing::Missing;
use super::peers::Peers;
use super::replicas::RETIRED_MAX;
use super::seen::{Ahead, Vector};
use super::store::{Store, Writer};
use super::sync_sender::OutgoingSyncs;
use super::table::{hashes_of, part_of};

/// The full syncs that this replica requests, one at a time.
#[derive(Debug)]
pub(super) struct SyncReceiver {
    /// The number of the latest request.
    asked: u64,
    sync: Option<IncomingSync>,
}

/// The parts of a replica's state that receiving a full sync may access.
pub(super) struct Receiver<'a> {
    sync_receiver: &'a mut SyncReceiver,
    store: &'a mut Store,
    peers: &'a mut Peers,
    /// Used only to record the missing writes that the sync recovers.
    outgoing_syncs: &'a mut OutgoingSyncs,
}

/// Why a full sync is needed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum SyncReason {
    /// Operations are needed that were trimmed from the log.
    Operations(Vec<Trimmed>),
    /// This replica is missing writes, and the peer may have some of them, or has all of them if `are_all` is set.
    Writes { are_all: bool },
    /// The peer holds different writes, although both replicas have seen the same operations.
    Difference,
}

/// The operations of a replica up to the number `to`, which a peer has trimmed from its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Trimmed {
    replica: u32,
    to: u64,
}

/// A full sync that this replica is receiving.
#[derive(Debug)]
struct IncomingSync {
    from: NodeInstance,
    copy: u64,
    reason: SyncReason,
    /// Identifies the sender's answer, which changes if the sender starts over.
    answer: u64,
    /// Whether the sender has seen enough for its writes to be accepted even within the unsure ranges here.
    is_certain: bool,
    /// The hash after which the sync began, and the hash up to which it has arrived.
    start: Option<u64>,
    after: Option<u64>,
    /// What the sender had seen when the sync began, and the writes that it is missing.
    seen: Arc<Vector>,
    missing: Missing,
    /// What the sender had seen of single parts beyond `seen`.
    ahead: Ahead,
    /// The keys that the sender knows to be removed up to these numbers, in the parts that are arriving.
    removed: Vec<(u64, Arc<Vector>)>,
    /// The part of the hash space that is arriving, and the writes that the sender has listed in it.
    part: usize,
    listed: Vec<Dot>,
    /// Whether this part holds nothing but the listed writes.
    is_fresh: bool,
    retry_at: Duration,
    /// How long to wait for the next message. A retry restarts the part, so this must grow beyond the time that a large
    /// message takes on a slow link. It doubles with each timeout, and shrinks by a quarter when a part is complete.
    timeout: Duration,
    /// Whether a gap was reported since the last part arrived.
    has_gap: bool,
    /// Whether a write was kept that may have been removed.
    has_kept: bool,
    /// Messages that are not fully processed. The first one dropped so many writes that it was paused to release the
    /// lock.
    unread: VecDeque<Vec<u8>>,
    /// The index of the next item in the first unread message.
    next_item: Option<usize>,
}

impl SyncReceiver {
    /// Creates the state without a sync in progress. Requests are numbered after `first`.
    pub(super) const fn new(first: u64) -> Self {
        Self { asked: first, sync: None }
    }

    pub(super) const fn receiver<'a>(
        &'a mut self,
        store: &'a mut Store,
        peers: &'a mut Peers,
        outgoing_syncs: &'a mut OutgoingSyncs,
    ) -> Receiver<'a> {
        Receiver { sync_receiver: self, store, peers, outgoing_syncs }
    }

    pub(super) const fn is_syncing(&self) -> bool {
        self.sync.is_some()
    }

    /// The hash up to which the current sync has arrived.
    pub(super) fn arrived(&self) -> Option<u64> {
        self.sync.as_ref()?.after
    }

    pub(super) fn detach(&mut self, node: &NodeInstance) {
        if self.sync.as_ref().is_some_and(|sync| sync.from == *node) {
            self.sync = None;
        }
    }

    /// Repeats the request at once, because the sender may have forgotten it.
    pub(super) fn ask_again(&mut self, sender: &NodeInstance, now: Duration) {
        if let Some(sync) = &mut self.sync
            && sync.from == *sender
        {
            sync.retry_at = now;
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let sync = self.sync.as_ref()?;
        Some(if sync.unread.is_empty() { sync.retry_at } else { Duration::ZERO })
    }

    /// Records that a key with this hash was written during the sync.
    pub(super) fn on_written(&mut self, hash: u64) {
        if let Some(sync) = &mut self.sync
            && sync.part == part_of(hash)
        {
            sync.is_fresh = false;
        }
    }
}

impl Receiver<'_> {
    /// A writer for the changes that the sync makes, which do not count as writes during the sync.
    const fn writer(&mut self) -> Writer<'_> {
        self.store.writer(self.peers, self.outgoing_syncs, None)
    }

    /// Whether nothing is held in a part.
    fn is_empty(&self, part: usize) -> bool {
        let (first, last) = hashes_of(part);
        self.store.table().part_len(part) == 0
            && self.store.content().others_in(first, last).next().is_none()
    }

    /// Marks as seen the operations that full syncs have covered for all parts.
    fn raise_seen(&mut self, now: Duration, outbox: &mut Outbox) {
        let me = self.store.me();
        let is_raised = self.store.context_mut().raise_seen(now, me);
        self.peers.schedule_haves(now);
        if is_raised {
            self.writer().on_operations_skipped(outbox);
        }
    }

    /// Finishes a sync of which all needed parts have arrived.
    fn finish_sync(&mut self, now: Duration, sync: &IncomingSync, outbox: &mut Outbox) {
        self.raise_seen(now, outbox);
        if self.store.context().missing.is_empty() {
            self.store.context_mut().on_whole();
        }

        if let SyncReason::Operations(behind) = &sync.reason
            && self.store.replicas().len() >= RETIRED_MAX
        {
            // The sender remembers a limited number of retired replicas, so it may since have forgotten operations that
            // it had reported.
            for Trimmed { replica: local_index, to } in behind {
                let Some(replica) = self.store.replicas_mut().get_mut(*local_index) else {
                    continue;
                };
                if replica.seen < *to {
                    replica.inflow.forget_short();
                    self.peers.forget_seen_by(&sync.from, *local_index);
                }
            }
        }

        let digest = self.store.digest(self.sync_receiver.is_syncing());
        let is_searched = sync.is_certain && matches!(sync.reason, SyncReason::Writes { .. });
        self.peers.on_synced(&sync.from, digest, is_searched);
        self.request_missing(now, outbox);
    }
}
