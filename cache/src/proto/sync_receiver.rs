//! The receiving side of a full sync, in which a new or long-absent replica copies everything that another replica has.
//! The messages call it a *copy*. The sending side is in `sync_sender.rs`.
//!
//! Writes are sent in the order of the hashes of their keys, and become visible as they arrive. In each part of the hash
//! space, the receiver drops the writes that the sender had seen but does not list, because those were removed. A part
//! that has arrived counts even if the sync is interrupted: the next sync, from any peer, resumes after it.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Message, Need, encode};
use starlings_runtime::NodeInstance;
use starlings_runtime::service::RetryPolicy;

use super::context::CausalContext;
use super::entry::{Dot, Entry};
use super::interface::{Event, Outbox};
use super::log::Extent;
use super::missing::Missing;
use super::peers::Peers;
use super::relays;
use super::replicas::PAST_MAX;
use super::seen::{Ahead, Vector};
use super::store::{Merge, Store, Writer};
use super::sync_sender::OutgoingSyncs;
use super::table::{PARTS, hashes_of, part_of};
use super::wire::{
    COPIED, COPY, Copied, Copy, Listed, MoreCopy, MorePart, Named, PART, Part, Trailer, read_body,
    send,
};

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
    /// Operations are needed that were trimmed from the log. This lists each replica's index and its last trimmed number.
    Operations(Vec<(u32, u64)>),
    /// This replica is missing writes, and the peer may have some of them, or has all of them if `are_all` is set.
    Writes { are_all: bool },
    /// The peer holds different writes, although both replicas have seen the same operations.
    Difference,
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

impl IncomingSync {
    /// Whether the sender had seen a write whose key is in a part.
    fn has_seen(&self, part: usize, dot: Dot) -> bool {
        dot.number <= self.seen.get(dot.replica).max(self.ahead.get(part, dot.replica))
    }
}

/// A write that this replica holds, as a full sync compares it.
#[derive(Debug, Clone, Copy)]
struct HeldWrite {
    /// The hash of its key.
    hash: u64,
    dot: Dot,
    is_share: bool,
}

/// The maximum number of sync messages that wait for earlier ones to be processed. It is more than can be in flight at
/// once.
const UNREAD_MAX: usize = 1024;

/// The hash before the first one of a part.
const fn before(part: usize) -> Option<u64> {
    hashes_of(part).0.checked_sub(1)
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
        self.sync.take_if(|sync| sync.from == *node);
    }

    /// Repeats the request at once, because the sender may have forgotten it.
    pub(super) fn ask_again(&mut self, sender: &NodeInstance, now: Duration) {
        if let Some(sync) = self.sync.as_mut().filter(|sync| sync.from == *sender) {
            sync.retry_at = now;
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let sync = self.sync.as_ref()?;
        Some(if sync.unread.is_empty() { sync.retry_at } else { Duration::ZERO })
    }

    /// Records that a key with this hash was written during the sync.
    pub(super) fn on_written(&mut self, hash: u64) {
        if let Some(sync) = self.sync.as_mut().filter(|it| it.part == part_of(hash)) {
            sync.is_fresh = false;
        }
    }
}

impl Receiver<'_> {
    /// Asks relays for the operations of replicas that are not connected, and requests a full sync if one is needed.
    pub(super) fn request_missing(&mut self, now: Duration, outbox: &mut Outbox) {
        relays::request(now, self.store, self.peers, outbox);
        self.begin_sync(now, outbox);
    }

    /// A writer for the changes that the sync makes, which do not count as writes during the sync.
    const fn writer(&mut self) -> Writer<'_> {
        self.store.writer(self.peers, self.outgoing_syncs, None)
    }

    /// Requests a full sync if one is needed, starting with the first part that needs it.
    fn begin_sync(&mut self, now: Duration, outbox: &mut Outbox) {
        if self.sync_receiver.is_syncing() {
            return;
        }
        let Some((from, reason)) = self.source() else { return };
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
            start: before(first),
            after: before(first),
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
    fn source(&self) -> Option<(NodeInstance, SyncReason)> {
        let known = || self.peers.connected().filter(|(_, peer)| peer.is_known());
        let direct = known().filter_map(|(_, peer)| Some((peer.replica()?, peer.floor())));
        let relayed = self
            .store
            .replicas()
            .iter()
            .map(|(local_index, it)| (local_index, it.inflow.trimmed_to()));
        let lacks =
            |(local_index, floor): &(u32, u64)| self.store.replicas().seen(*local_index) < *floor;
        let behind: Vec<_> = direct.chain(relayed).filter(lacks).collect();
        let rated = known().map(|(node, peer)| {
            let helps = |(local_index, floor): &&(u32, u64)| {
                peer.replica() == Some(*local_index) || peer.seen().get(*local_index) >= *floor
            };
            let helps: Vec<_> = behind.iter().filter(helps).copied().collect();
            (helps.len(), !peer.is_partial(), Reverse(node), helps)
        });
        if let Some((_, _, Reverse(node), helps)) = rated.filter(|it| it.0 > 0).max() {
            return Some((node.clone(), SyncReason::Operations(helps)));
        }
        if !self.store.context().is_bounded() && !self.store.context().missing.is_empty() {
            let needed = self.peers.needed(self.store.context());
            let certain = known().filter(|(_, peer)| peer.seen().covers(&needed));
            let certain = certain.filter(|(_, peer)| peer.may_have_more());
            if let Some((node, peer)) = certain.min_by_key(|(_, peer)| peer.is_partial()) {
                return Some((node.clone(), SyncReason::Writes { are_all: !peer.is_partial() }));
            }
        }
        let (node, _) = known().find(|(_, peer)| peer.has_lasting_difference())?;
        Some((node.clone(), SyncReason::Difference))
    }

    fn is_lacking(&self, reason: &SyncReason, part: usize) -> bool {
        let CausalContext { replicas, missing, .. } = self.store.context();
        let ahead = self.store.context().ahead();
        match reason {
            SyncReason::Operations(behind) => behind.iter().any(|(local_index, floor)| {
                replicas.seen(*local_index).max(ahead.get(part, *local_index)) < *floor
            }),
            SyncReason::Writes { .. } => missing.lacks(part),
            SyncReason::Difference => true,
        }
    }

    /// Whether nothing is held in a part.
    fn is_empty(&self, part: usize) -> bool {
        let (first, last) = hashes_of(part);
        self.store.table().part_len(part) == 0
            && self.store.content().others_in(first, last).next().is_none()
    }

    /// Requests the sync from the start of the first part that has not fully arrived.
    fn request_sync(&mut self, now: Duration, outbox: &mut Outbox) {
        let Some(mut sync) = self.sync_receiver.sync.take() else { return };
        let seen = self.store.replicas().iter().filter(|(_, replica)| replica.seen > 0);
        // For writes that this list covers, the sender sends only their dots.
        let seen = seen.filter(|_| !sync.is_certain || self.store.context().missing.is_empty());
        let seen = seen.map(|(_, replica)| (replica.id.clone(), replica.seen)).collect();
        sync.next_item = None;
        sync.unread = VecDeque::new();
        sync.listed.clear();
        sync.removed.clear();
        sync.is_fresh = self.is_empty(sync.part);
        sync.after = before(sync.part);
        sync.has_gap = false;
        sync.retry_at = now + sync.timeout;
        let ask = Copy { copy: sync.copy, seen, after: sync.after };
        let ask = encode(&(ask, MoreCopy { is_any: true, keys: self.store.table().len() as u64 }));
        send(&sync.from, COPY, Need::Required, &ask, outbox);
        self.sync_receiver.sync = Some(sync);
    }

    /// Resumes a paused message, or repeats a request that has timed out.
    pub(super) fn continue_sync(&mut self, now: Duration, outbox: &mut Outbox) {
        let unread = self.sync_receiver.sync.as_mut().and_then(|sync| {
            let first = sync.unread.pop_front()?;
            Some((sync.from.clone(), first))
        });
        if let Some((from, body)) = unread {
            let message = Message { number: PART, is_required: true, body: &body };
            if self.read_part(now, &from, &message, outbox).is_none() {
                outbox.push(Output::refusal(&from, &message, "the message is malformed"));
            }
        } else if let Some(sync) = self.sync_receiver.sync.as_mut().filter(|it| it.retry_at <= now)
        {
            sync.timeout = RetryPolicy::BACKGROUND.pause_after(sync.timeout);
            self.request_sync(now, outbox);
        }
    }

    /// Lists the writes that are held in a part.
    fn held_in(&self, part: usize) -> Vec<HeldWrite> {
        let mut held = Vec::with_capacity(self.store.table().part_len(part));
        self.store.content().each_in(part, |hash, write| {
            held.push(HeldWrite { hash, dot: write.dot(), is_share: write.is_share() });
        });
        held
    }

    /// Handles a `Part` message, or queues it behind earlier ones.
    pub(super) fn on_part(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let sync = self.sync_receiver.sync.as_mut().filter(|sync| sync.from == *from);
        match sync.filter(|sync| !sync.unread.is_empty()) {
            // The message is dropped, and the sender will repeat it.
            Some(sync) if sync.unread.len() >= UNREAD_MAX => {}
            Some(sync) => sync.unread.push_back(message.body.to_vec()),
            None => return self.read_part(now, from, message, outbox),
        }
        Some(())
    }

    /// Starts or resumes processing a `Part` message.
    fn read_part(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (head, more, items) = read_body::<Part, MorePart, Listed<'_>>(message)?;
        let named = Named::read(&head.ids, self.store.replicas_mut())?;
        let matches = |sync: &mut IncomingSync| sync.from == *from && sync.copy == head.copy;
        let Some(mut sync) = self.sync_receiver.sync.take_if(matches) else {
            // This sync has ended here, but the sender does not know that yet.
            let over = Copied { copy: head.copy, to: Some(u64::MAX), has_gap: false };
            self.acknowledge(from, over, outbox);
            return Some(());
        };
        if sync.next_item.is_some() {
            return self.read_items(now, sync, message, (&head, &items, &named), outbox);
        }
        if head.from.is_none() && sync.after.is_some() && sync.after == sync.start {
            // A sender of the first release begins every sync with the first hash.
            sync.start = None;
            sync.after = None;
            sync.part = 0;
            sync.is_fresh = self.is_empty(0);
        }
        if head.from != sync.after || sync.after.is_some_and(|after| head.to <= after) {
            let to = sync.after;
            let has_gap = head.from > sync.after;
            // Report a gap only once until it is closed, because each report makes the sender repeat everything after it.
            let is_said = has_gap && std::mem::replace(&mut sync.has_gap, true);
            self.sync_receiver.sync = Some(sync);
            if !is_said {
                self.acknowledge(from, Copied { copy: head.copy, to, has_gap }, outbox);
            }
            return Some(());
        }
        let is_first = head.from == sync.start || !head.seen.is_empty();
        if !is_first && more.answer != sync.answer {
            // The sender has started over and has seen more since, so start a new sync. The parts that have arrived still
            // count.
            self.begin_sync(now, outbox);
            return Some(());
        }
        if is_first {
            sync.answer = more.answer;
            self.begin_parts(&mut sync, &head, &more, &named)?;
        }
        for (hash, numbers) in &more.removed {
            sync.removed.push((*hash, Arc::new(named.vector(numbers)?)));
        }
        self.on_unsure(&mut sync, &more, &named)?;
        for (part, index, number) in &more.ahead {
            let ahead = std::iter::once((named.local_index(*index)?, *number));
            sync.ahead.raise_by(usize::from(*part), ahead);
        }
        for (hash, index, number) in &more.missing {
            sync.missing.add(*hash, named.dot((*index, *number))?);
        }
        if head.is_partial && matches!(sync.reason, SyncReason::Writes { .. }) {
            sync.reason = SyncReason::Writes { are_all: false };
        }
        self.read_items(now, sync, message, (&head, &items, &named), outbox)
    }

    /// Processes the remaining items of a message, and pauses if that drops too many writes for one step.
    fn read_items(
        &mut self,
        now: Duration,
        mut sync: IncomingSync,
        message: &Message<'_>,
        (head, items, named): (&Part, &[(Listed<'_>, Trailer)], &Named),
        outbox: &mut Outbox,
    ) -> Option<()> {
        let first = sync.part;
        let last = part_of(head.to);
        let end = if head.to == hashes_of(last).1 { last + 1 } else { 0 };
        for index in sync.next_item.take().unwrap_or(0)..=items.len() {
            let item = items.get(index);
            let until = match item {
                Some((Listed::Hashes(part), _)) => usize::from(*part),
                Some(_) => 0,
                None => end,
            };
            if !self.settle(&mut sync, until, outbox) {
                sync.next_item = Some(index);
                sync.unread.push_front(message.body.to_vec());
                self.sync_receiver.sync = Some(sync);
                return Some(());
            }
            if let Some((item, trailer)) = item {
                self.on_listed(now, &mut sync, item, trailer, named, outbox)?;
            }
        }
        sync.after = Some(head.to);
        sync.has_gap = false;
        sync.retry_at = now + sync.timeout;
        if sync.part > first {
            sync.timeout = RetryPolicy::BACKGROUND.first.max(sync.timeout * 3 / 4);
        }
        let is_over = head.to == u64::MAX
            || (sync.part..PARTS).all(|part| !self.is_lacking(&sync.reason, part));
        let to = if is_over { Some(u64::MAX) } else { sync.after };
        self.acknowledge(&sync.from, Copied { copy: head.copy, to, has_gap: false }, outbox);
        if is_over {
            self.finish_sync(now, &sync, outbox);
        } else {
            self.sync_receiver.sync = Some(sync);
        }
        Some(())
    }

    fn on_listed(
        &mut self,
        now: Duration,
        sync: &mut IncomingSync,
        item: &Listed<'_>,
        Trailer { more, period }: &Trailer,
        named: &Named,
        outbox: &mut Outbox,
    ) -> Option<()> {
        match item {
            Listed::Hashes(_) => {}
            Listed::Known(index, number) => sync.listed.push(named.dot((*index, *number))?),
            Listed::Written(written) => {
                let dot = named.dot((written.replica, written.number))?;
                let merge = Merge {
                    replaces: Dot::NONE,
                    share: more.share,
                    period: *period,
                    is_certain: sync.is_certain,
                };
                self.writer().merge_write(now, dot, written, merge, outbox);
                sync.listed.push(dot);
            }
            Listed::Gone(index, number, hash) => {
                let dot = named.dot((*index, *number))?;
                self.writer().on_gone(*hash, dot, more.sum, outbox);
            }
        }
        Some(())
    }

    /// Reads what the sender has seen from the first message of a sync.
    fn begin_parts(
        &mut self,
        sync: &mut IncomingSync,
        head: &Part,
        more: &MorePart,
        named: &Named,
    ) -> Option<()> {
        let mut seen = Vector::default();
        for (index, number) in (0..).zip(&head.seen) {
            seen.raise(named.local_index(index)?, *number);
        }
        sync.missing = Missing::default();
        if head.is_partial && !more.is_exact {
            // The first release does not report which writes it is missing.
            for (local_index, to) in seen.iter() {
                sync.missing.add_unsure(local_index, 0, to);
            }
        }
        for (id, number) in &more.past {
            // This retired replica's removals have not arrived yet. It is retired again after the sync.
            if !self.store.replicas().is_past(id, *number) {
                seen.raise(self.store.replicas_mut().local_index(id)?, *number);
            }
        }
        sync.seen = Arc::new(seen);
        Some(())
    }

    /// Handles the sender's unsure ranges. If the sender may be missing writes in them, so may this replica.
    fn on_unsure(&mut self, sync: &mut IncomingSync, more: &MorePart, named: &Named) -> Option<()> {
        for (index, from, to) in &more.unsure {
            sync.missing.add_unsure(named.local_index(*index)?, *from, *to);
        }
        // This must come after the ranges, which reset the found parts, and before the message's missing writes, which it
        // would drop.
        for part in &more.found {
            sync.missing.on_found(usize::from(*part));
        }
        if matches!(sync.reason, SyncReason::Operations(_)) {
            // A sync does not list removed writes, so a replica that has seen less may still hold them.
            let mut is_news = !self.store.context().missing.is_sure();
            for (local_index, from, to) in sync.missing.unsure() {
                let from = from.max(self.store.replicas().seen(local_index));
                is_news |= self.store.context_mut().missing.add_unsure(local_index, from, to);
            }
            if is_news {
                self.writer().on_missing(&sync.seen);
            }
        }
        sync.is_certain =
            sync.is_certain && sync.seen.covers(&self.peers.needed(self.store.context()));
        Some(())
    }

    fn acknowledge(&self, to: &NodeInstance, copied: Copied, outbox: &mut Outbox) {
        send(to, COPIED, Need::Required, &encode(&copied), outbox);
    }

    /// Completes the parts before `until`, which have all arrived. Returns `false` if there were more writes to drop than
    /// fit into one step, in which case it must be called again.
    fn settle(&mut self, sync: &mut IncomingSync, until: usize, outbox: &mut Outbox) -> bool {
        while sync.part < until {
            let part = sync.part;
            let mut listed = std::mem::take(&mut sync.listed);
            for (hash, seen) in sync.removed.extract_if(.., |(hash, _)| part_of(*hash) == part) {
                self.writer().on_all_gone(hash, &seen, outbox);
            }
            if !sync.is_fresh
                || !sync.missing.is_empty()
                || !self.store.context().missing.is_empty()
            {
                listed.sort_unstable();
                if !self.settle_one(sync, part, &listed, outbox) {
                    sync.listed = listed;
                    return false;
                }
            }
            if !matches!(sync.reason, SyncReason::Writes { .. }) {
                self.store.on_copied(part, &sync.seen, &sync.ahead);
            }
            if sync.is_certain && sync.reason == (SyncReason::Writes { are_all: true }) {
                self.store.context_mut().missing.on_found(part);
            }
            sync.part += 1;
            sync.is_fresh = sync.part < PARTS && self.is_empty(sync.part);
            if sync.is_fresh && !self.store.context().is_bounded() {
                self.store.table().make_room(sync.part);
            }
        }
        true
    }

    /// Drops the writes of a part that the sender had seen but does not have, and records those that both replicas are
    /// missing. `listed` must be sorted. Returns `false` if there is more to drop.
    fn settle_one(
        &mut self,
        sync: &mut IncomingSync,
        part: usize,
        listed: &[Dot],
        outbox: &mut Outbox,
    ) -> bool {
        let held = self.held_in(part);
        let is_gone = |(hash, dot): &(u64, Dot)| {
            sync.has_seen(part, *dot)
                && listed.binary_search(dot).is_err()
                && !sync.missing.has(*hash, *dot)
        };
        let dots = held.iter().map(|write| (write.hash, write.dot));
        let mut gone: Vec<_> = dots.filter(is_gone).collect();
        if gone.len() > self.store.sizes().gone_max {
            gone.truncate(self.store.sizes().gone_max);
            self.drop_gone(sync, gone, outbox);
            return false;
        }
        for (hash, dot) in
            self.store.context().missing.exact_in(part).filter(is_gone).collect::<Vec<_>>()
        {
            self.store.context_mut().missing.remove(hash, dot);
        }
        let lacking = sync.missing.exact_in(part);
        let lacking =
            lacking.filter(|(hash, dot)| self.store.content().find(*hash, *dot).is_none());
        let is_news =
            |(hash, dot): &(u64, Dot)| self.store.context().takes(*hash, *dot, false, false);
        let lacking: Vec<_> = lacking.filter(is_news).collect();
        let mut is_any = false;
        for (hash, dot) in lacking {
            is_any |= self.store.context_mut().missing.add(hash, dot);
        }
        if is_any {
            self.writer().on_missing(&sync.seen);
        }
        self.doubt(sync, part, &held, listed, outbox);
        self.drop_gone(sync, gone, outbox);
        true
    }

    fn drop_gone(&mut self, sync: &IncomingSync, gone: Vec<(u64, Dot)>, outbox: &mut Outbox) {
        let is_telling = !matches!(sync.reason, SyncReason::Operations(_));
        for (hash, dot) in gone {
            // Log the removal: other replicas may have kept this write in doubt, and nobody else will send them its
            // removal.
            let is_lasting = |write: Entry| write.end().is_none() && !write.is_share();
            if is_telling && self.store.content().find(hash, dot).is_some_and(is_lasting) {
                self.writer().log_operation(hash, dot, Extent::Write);
            }
            self.writer().on_gone(hash, dot, None, outbox);
        }
    }

    /// Handles the writes in the sender's unsure ranges that it does not list, which may or may not have been removed.
    /// Such a share of a counter was removed, since shares are never evicted. A size-limited replica drops the other
    /// writes, and one without a limit keeps them.
    fn doubt(
        &mut self,
        sync: &mut IncomingSync,
        part: usize,
        held: &[HeldWrite],
        listed: &[Dot],
        outbox: &mut Outbox,
    ) {
        if !matches!(sync.reason, SyncReason::Operations(_)) || sync.missing.is_sure() {
            return;
        }
        let is_doubtful = |hash, dot| {
            let is_unsure = sync.missing.has(hash, dot) && !sync.missing.is_exact(hash, dot);
            is_unsure && sync.has_seen(part, dot) && listed.binary_search(&dot).is_err()
        };
        let missing = self.store.context().missing.exact_in(part);
        let doubted: Vec<_> = missing.filter(|(hash, dot)| is_doubtful(*hash, *dot)).collect();
        for (hash, dot) in doubted.iter().copied() {
            self.store.context_mut().missing.doubt(hash, dot);
        }
        if !doubted.is_empty() {
            // The widened ranges may cover more than these writes, including ones that were removed since.
            self.writer().on_missing(&sync.seen);
        }
        let mut kept = Vec::new();
        for HeldWrite { hash, dot, is_share } in held.iter().copied() {
            if !is_doubtful(hash, dot) {
                continue;
            }
            if is_share {
                self.writer().on_gone(hash, dot, None, outbox);
            } else if self.store.context().is_bounded() {
                self.store.context_mut().missing.doubt(hash, dot);
                self.writer().change(hash, &[dot], Vec::new(), outbox);
            } else {
                kept.push(dot);
            }
        }
        if !kept.is_empty() {
            let is_more = std::mem::replace(&mut sync.has_kept, true);
            outbox.push(Output::Event(Event::Kept { writes: kept, is_more }));
        }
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
            && self.store.replicas().len() >= PAST_MAX
        {
            // The sender remembers a limited number of retired replicas, so it may since have forgotten operations that
            // it had reported.
            for (local_index, to) in behind {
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
