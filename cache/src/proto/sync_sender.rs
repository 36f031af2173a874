//! The sending side of a full sync; see `sync_receiver.rs`. It reads the replica's writes, and changes none of them.
//!
//! A sync lists every write. Comparing buckets of dots would need more ranges than a large new replica can keep, and
//! twice the traffic after a partition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::internal::proto::Output;
use starlings_replication::internal::proto::batch::{Batch, Message, Need};
use starlings_replication::internal::proto::readers::{Have as Cursor, Readers};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};

use super::content::Content;
use super::context::{CausalContext, Gone};
use super::entry::Dot;
use super::interface::{Outbox, Sizes};
use super::missing;
use super::op_sender::written;
use super::replicas::ReplicaId;
use super::seen::{Ahead, Vector};
use super::store::Store;
use super::table::{PARTS, hashes_of, part_of};
use super::wire::{
    Copied, Copy, Items, Listed, MoreCopy, MoreItem, MorePart, Names, PART, Part, Trailer,
    read_more,
};

/// The full syncs that this replica is sending.
#[derive(Debug)]
pub(super) struct OutgoingSyncs {
    /// The number of the latest answer.
    answered: u64,
    by_peer: OrdMap<NodeInstance, OutgoingSync>,
}

/// The parts of a replica's state that sending a full sync may access.
pub(super) struct Sender<'a> {
    outgoing_syncs: &'a mut OutgoingSyncs,
    content: &'a Content,
    /// Changed only to assign indices to the replicas that a request names.
    context: &'a mut CausalContext,
    sizes: Sizes,
}

/// A full sync that is being sent to one peer.
#[derive(Debug)]
struct OutgoingSync {
    copy: u64,
    answer: u64,
    /// The hash after which the sync begins.
    start: Option<u64>,
    /// What the receiver had seen when it asked.
    has: Vector,
    /// What this replica had seen at that time, and, for each part, the removals of writes that had not arrived yet.
    seen: Vector,
    ahead: Ahead,
    gone: OrdMap<usize, Vec<(Dot, Gone)>>,
    removed: OrdMap<usize, Vec<(u64, Arc<Vector>)>>,
    /// The retired replicas, and their last numbers.
    retired: Vec<(ReplicaId, u64)>,
    /// The writes that were missing when the sync began and have been recovered since, by the hash of their key. The sync
    /// may already have passed them.
    found: OrdSet<(u64, Dot)>,
    /// The hashes of the keys that are sent next.
    list: Option<List>,
    /// The maximum number of parts in one message. The receiver examines all its writes in them while its cache is
    /// locked.
    parts: usize,
    readers: Readers,
}

/// The hashes of all keys from one hash to another, in their order.
#[derive(Debug)]
struct List {
    first: u64,
    last: u64,
    hashes: Vec<u64>,
}

/// The number of keys that the receiver compares in one step. Dropping all of them takes about 3 ms.
const COMPARED_AT_ONCE: u64 = 1 << 14;

/// The number of parts that hold about [`COMPARED_AT_ONCE`] keys in a replica with this many keys.
fn parts_at_once(keys: u64) -> usize {
    let of_all = COMPARED_AT_ONCE.saturating_mul(PARTS as u64) / keys.max(1);
    usize::try_from(of_all).unwrap_or(PARTS).clamp(1, PARTS)
}

/// Groups items by the part of the hash space that their key is in.
fn by_part<T>(all: impl Iterator<Item = T>, hash: impl Fn(&T) -> u64) -> OrdMap<usize, Vec<T>> {
    let mut parts = OrdMap::<_, Vec<T>>::new();
    for item in all {
        parts.entry(part_of(hash(&item))).or_default().push(item);
    }
    parts
}

impl OutgoingSyncs {
    /// Creates the state without a sync in progress. Answers are numbered after `first`.
    pub(super) const fn new(first: u64) -> Self {
        Self { answered: first, by_peer: OrdMap::new() }
    }

    pub(super) const fn sender<'a>(&'a mut self, store: &'a mut Store) -> Sender<'a> {
        let sizes = store.sizes();
        let (content, context) = store.content_and_context_mut();
        Sender { outgoing_syncs: self, content, context, sizes }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_peer.is_empty()
    }

    /// The hash up to which each outgoing sync has been acknowledged.
    pub(super) fn served(&self) -> impl Iterator<Item = u64> {
        self.by_peer.values().flat_map(|sync| sync.readers.acked().map(|(_, to)| to))
    }

    pub(super) fn detach(&mut self, node: &NodeInstance) {
        self.by_peer.remove(node);
    }

    pub(super) fn on_refused(&mut self, now: Duration, node: &NodeInstance) {
        if let Some(sync) = self.by_peer.get_mut(node) {
            sync.readers.on_refused(now, node);
        }
    }

    /// Records that a missing write was recovered, since the outgoing syncs may already have passed it.
    pub(super) fn on_found(&mut self, hash: u64, dot: Dot, most: usize) {
        for sync in self.by_peer.values_mut() {
            sync.found.insert((hash, dot));
        }
        // Abort the syncs that have recorded too many. Their receivers ask again, and resume with what they lack.
        self.by_peer.retain(|_, sync| sync.found.len() <= most);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.by_peer.values().filter_map(|sync| sync.readers.deadline(0, u64::MAX)).min()
    }
}

impl Sender<'_> {
    /// Sends the parts that are due.
    pub(super) fn send_due(&mut self, now: Duration, outbox: &mut Outbox) {
        for node in self.outgoing_syncs.by_peer.keys().cloned().collect::<Vec<_>>() {
            self.serve(now, &node, outbox);
        }
    }

    /// Handles a request for a full sync.
    pub(super) fn on_copy(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (ask, more) = message.read::<Copy>()?;
        let more: MoreCopy = read_more(more)?;
        let mut has = Vector::default();
        for (id, number) in &ask.seen {
            if !self.context.replicas.is_retired(id, *number) {
                has.raise(self.context.replicas.local_index(id)?, *number);
            }
        }
        let existing =
            self.outgoing_syncs.by_peer.remove(from).filter(|sync| sync.copy == ask.copy);
        self.outgoing_syncs.answered += 1;
        let mut sync = existing.unwrap_or_else(|| OutgoingSync {
            copy: ask.copy,
            answer: self.outgoing_syncs.answered,
            start: ask.after,
            has,
            seen: self.context.seen(),
            ahead: self.context.ahead().clone(),
            gone: by_part(self.context.gone(), |(_, gone)| gone.hash),
            removed: by_part(self.context.removed(), |(hash, _)| *hash),
            retired: self
                .context
                .replicas
                .retired()
                .map(|(id, number)| (id.clone(), number))
                .collect(),
            found: OrdSet::new(),
            list: None,
            parts: parts_at_once(more.keys),
            readers: Readers::with_growing_windows(),
        });
        sync.readers.add(from.clone(), ask.after);
        self.outgoing_syncs.by_peer.insert(from.clone(), sync);
        self.serve(now, from, outbox);
        Some(())
    }

    /// Handles the acknowledgement of a `Part` message.
    pub(super) fn on_copied(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (copied, _) = message.read::<Copied>()?;
        let sync = self.outgoing_syncs.by_peer.get_mut(from).filter(|it| it.copy == copied.copy);
        let Some(sync) = sync else { return Some(()) };
        if copied.to == Some(u64::MAX) {
            self.outgoing_syncs.by_peer.remove(from);
            return Some(());
        }
        let cursor = Cursor { change: copied.to.unwrap_or(0), has_gap: copied.has_gap };
        sync.readers.on_have(now, from, cursor, u64::MAX);
        self.serve(now, from, outbox);
        Some(())
    }

    /// Sends the next message of a sync if the window has room. Only one is sent, so that the lock is released in
    /// between.
    fn serve(&mut self, now: Duration, to: &NodeInstance, outbox: &mut Outbox) {
        let Some(mut sync) = self.outgoing_syncs.by_peer.remove(to) else { return };
        if let Some((sent, reader)) = sync.readers.due(now, 0, u64::MAX).pop_first() {
            let (until, bytes) = self.part(now, &mut sync, sent);
            sync.readers.note_sent(now, &reader, until, bytes.len() * self.sizes.weight);
            outbox.push(Output::Send { to: reader, bytes });
        }
        self.outgoing_syncs.by_peer.insert(to.clone(), sync);
    }

    /// Builds the next message of a sync, and returns it with the hash up to which it reaches.
    fn part(&self, now: Duration, sync: &mut OutgoingSync, sent: Option<u64>) -> (u64, Bytes) {
        let mut names = Names::default();
        let mut items = Items::default();
        let answer = sync.answer;
        let mut more = MorePart { is_exact: true, answer, ..MorePart::default() };
        let mut seen = Vec::new();
        if sent == sync.start {
            // These replicas must be named first, because `seen` follows the order of the message's replica list.
            for (local_index, number) in sync.seen.iter() {
                names.name(local_index);
                seen.push(number);
            }
            more.retired.clone_from(&sync.retired);
        }
        let unsure = self.context.missing.unsure();
        more.unsure = unsure.map(|(it, from, to)| (names.name(it), from, to)).collect();
        let plain = Trailer::default();
        let first = sent.map_or(0, |sent| sent.saturating_add(1));
        let mut to = first;
        'parts: for part in part_of(first)..PARTS {
            let (start, end) = hashes_of(part);
            let mut next = Some(first.max(start));
            let mut is_named = false;
            while let Some(from) = next {
                let list = sync.list.take().filter(|it| (it.first..=it.last).contains(&from));
                let list = list.unwrap_or_else(|| self.list(from));
                let begin = list.hashes.partition_point(|hash| *hash < from);
                for hash in list.hashes.get(begin..).unwrap_or_default() {
                    if !std::mem::replace(&mut is_named, true) {
                        items.push(&Listed::Hashes(u8::try_from(part).unwrap_or_default()), &plain);
                    }
                    to = *hash;
                    self.list_writes(now, sync, to, &mut names, &mut items);
                    if items.size() >= self.sizes.batch_bytes && to < end {
                        sync.list = Some(list);
                        break 'parts;
                    }
                }
                next = (list.last < end).then(|| list.last + 1);
            }
            to = end;
            self.end_part(sync, part, &mut names, &mut items, &mut more);
            let is_full =
                items.size() >= self.sizes.batch_bytes || part + 1 >= part_of(first) + sync.parts;
            if is_full && part + 1 < PARTS {
                break;
            }
        }
        let ids = names.ids(&self.context.replicas);
        let is_partial = self.context.is_partial();
        let retired = Vec::new();
        let head = Part { copy: sync.copy, ids, seen, from: sent, to, is_partial, retired };
        let mut batch = Batch::default();
        batch.push(PART, Need::Required, &items.to_body(&(head, more)));
        (to, batch.into_bytes())
    }

    /// Adds the metadata of a completed part: its removals, missing writes and seen numbers.
    fn end_part(
        &self,
        sync: &OutgoingSync,
        part: usize,
        names: &mut Names,
        items: &mut Items,
        more: &mut MorePart,
    ) {
        for (dot, Gone { hash, sum }) in sync.gone.get(&part).into_iter().flatten() {
            let gone = Listed::Gone(names.name(dot.replica), dot.number, *hash);
            items.push(&gone, &MoreItem { sum: *sum, ..MoreItem::default() }.into());
        }
        for (hash, seen) in sync.removed.get(&part).into_iter().flatten() {
            more.removed.push((*hash, names.vector(seen)));
        }
        let index = u8::try_from(part).unwrap_or_default();
        if self.context.missing.is_found(part) {
            // Removals in a recovered part are not remembered, so only this tells the receiver that unlisted writes were
            // removed.
            more.found.push(index);
        }
        for (local_index, number) in sync.ahead.of(part) {
            more.ahead.push((index, names.name(local_index), number));
        }
        let (first, last) = hashes_of(part);
        let found = sync.found.range(missing::all(first, last)).copied();
        for (hash, dot) in self.context.missing.exact_in(part).chain(found) {
            more.missing.push((hash, names.name(dot.replica), dot.number));
        }
    }

    /// Lists the writes of the keys with a hash: only the dot if the receiver has seen a write, and otherwise all of it.
    fn list_writes(
        &self,
        now: Duration,
        sync: &OutgoingSync,
        hash: u64,
        names: &mut Names,
        items: &mut Items,
    ) {
        self.content.each_at(hash, |entry| {
            let Dot { replica, number } = entry.dot();
            if number <= sync.has.get(replica) && !entry.is_share() {
                items.push(&Listed::Known(names.name(replica), number), &Trailer::default());
            } else if !entry.is_over(now) {
                written(names, entry, now, |written| {
                    items.push(
                        &Listed::Written(written),
                        &Trailer::of_write(entry, now, MoreItem::default()),
                    );
                });
            }
        });
    }

    fn list(&self, first: u64) -> List {
        let (hashes, last) = self.content.hashes_from(first);
        List { first, last, hashes }
    }
}
