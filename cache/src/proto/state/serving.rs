//! The sender of a copy: see `copying.rs`. It reads what the replica holds, and changes none of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Batch, Message, Need};
use starlings_replication::proto::readers::{Have as Cursor, Readers};
use starlings_runtime::NodeInstance;

use super::sharing::written;
use super::{Outbox, Sizes, State};
use crate::proto::content::Content;
use crate::proto::entry::Dot;
use crate::proto::known::{Gone, Known};
use crate::proto::missing;
use crate::proto::replicas::ReplicaId;
use crate::proto::seen::{Ahead, Vector};
use crate::proto::table::{PARTS, hashes_of, part_of};
use crate::proto::wire::{
    Copied, Copy, Items, Listed, MoreCopy, MoreItem, MorePart, Names, PART, Part, read_more,
};

/// The copies that are on their way to other replicas.
#[derive(Debug)]
pub(super) struct Servings {
    /// The number of the latest answer.
    answered: u64,
    serving: BTreeMap<NodeInstance, Serving>,
}

/// All of a replica that sending a copy may touch.
pub(super) struct Sender<'a> {
    servings: &'a mut Servings,
    content: &'a Content,
    /// Changed only by giving places to the replicas that a request names.
    known: &'a mut Known,
    sizes: Sizes,
}

/// A copy that is on its way to another replica.
#[derive(Debug)]
struct Serving {
    copy: u64,
    answer: u64,
    /// The hash behind which it begins.
    start: Option<u64>,
    /// What the other one had seen when it asked.
    has: Vector,
    /// What this one had seen then; and, by part of the hashes, the writes that were gone and had not come yet.
    seen: Vector,
    ahead: Ahead,
    gone: BTreeMap<usize, Vec<(Dot, Gone)>>,
    removed: BTreeMap<usize, Vec<(u64, Arc<Vector>)>>,
    /// The replicas that had left nothing, and their last numbers.
    past: Vec<(ReplicaId, u64)>,
    /// What was missing when the copy began, and has been found since, by the hash of its key. It may belong before what
    /// was sent last.
    found: BTreeSet<(u64, Dot)>,
    /// Hashes of keys that are sent next.
    list: Option<List>,
    /// How many parts a message may have: the other one looks at all that it has of them, while nobody else uses its cache.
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

/// Keys that are compared with a copy at once. Count: some 3 ms if all of them go.
const COMPARED_AT_ONCE: u64 = 1 << 14;

/// How many parts of a replica with so many keys have no more.
fn parts_at_once(keys: u64) -> usize {
    let of_all = COMPARED_AT_ONCE.saturating_mul(PARTS as u64) / keys.max(1);
    usize::try_from(of_all).unwrap_or(PARTS).clamp(1, PARTS)
}

/// Sorts what concerns a key into the parts of the hashes.
fn by_part<T>(all: impl Iterator<Item = T>, hash: impl Fn(&T) -> u64) -> BTreeMap<usize, Vec<T>> {
    let mut parts = BTreeMap::<_, Vec<T>>::new();
    all.for_each(|one| parts.entry(part_of(hash(&one))).or_default().push(one));
    parts
}

impl Servings {
    /// None. Answers are numbered behind `first`.
    pub(super) const fn new(first: u64) -> Self {
        Self { answered: first, serving: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.serving.is_empty()
    }

    /// Up to which hash each copy for another replica has arrived there.
    pub(super) fn served(&self) -> impl Iterator<Item = u64> {
        self.serving.values().flat_map(|serving| serving.readers.acked().map(|(_, to)| to))
    }

    pub(super) fn let_go(&mut self, node: &NodeInstance) {
        self.serving.remove(node);
    }

    pub(super) fn on_refused(&mut self, now: Duration, node: &NodeInstance) {
        if let Some(serving) = self.serving.get_mut(node) {
            serving.readers.on_refused(now, node);
        }
    }

    /// A write is held again that was missing. Those who get a copy may have passed it.
    pub(super) fn on_found(&mut self, hash: u64, dot: Dot, most: usize) {
        for serving in self.serving.values_mut() {
            serving.found.insert((hash, dot));
        }
        // The others ask again, and begin anew with what they lack.
        self.serving.retain(|_, serving| serving.found.len() <= most);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.serving.values().filter_map(|serving| serving.readers.deadline(0, u64::MAX)).min()
    }
}

impl State {
    pub(super) const fn sender(&mut self) -> Sender<'_> {
        let Self { servings, content, known, sizes, .. } = self;
        Sender { servings, content, known, sizes: *sizes }
    }
}

impl Sender<'_> {
    /// Sends the parts that are due.
    pub(super) fn go_on(&mut self, now: Duration, outbox: &mut Outbox) {
        for node in self.servings.serving.keys().cloned().collect::<Vec<_>>() {
            self.serve(now, &node, outbox);
        }
    }

    /// Another replica asks for a copy.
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
            if !self.known.replicas.is_past(id, *number) {
                has.raise(self.known.replicas.place(id)?, *number);
            }
        }
        let known = self.servings.serving.remove(from).filter(|serving| serving.copy == ask.copy);
        // To the first release, a copy that this replica does not know of begins anew.
        let after = ask.after.filter(|_| known.is_some() || more.is_any);
        self.servings.answered += 1;
        let mut serving = known.unwrap_or_else(|| Serving {
            copy: ask.copy,
            answer: self.servings.answered,
            start: after,
            has,
            seen: self.known.seen(),
            ahead: self.known.ahead.clone(),
            gone: by_part(self.known.gone(), |(_, gone)| gone.hash),
            removed: by_part(self.known.removed(), |(hash, _)| *hash),
            past: self.known.replicas.past().map(|(id, number)| (id.clone(), number)).collect(),
            found: BTreeSet::new(),
            list: None,
            parts: parts_at_once(more.keys),
            readers: Readers::default(),
        });
        serving.readers.add(from.clone(), after);
        self.servings.serving.insert(from.clone(), serving);
        self.serve(now, from, outbox);
        Some(())
    }

    /// Another replica has got a part.
    pub(super) fn on_copied(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (copied, _) = message.read::<Copied>()?;
        let serving = self.servings.serving.get_mut(from).filter(|it| it.copy == copied.copy);
        let Some(serving) = serving else { return Some(()) };
        if copied.to == Some(u64::MAX) {
            self.servings.serving.remove(from);
            return Some(());
        }
        let cursor = Cursor { change: copied.to.unwrap_or(0), has_gap: copied.has_gap };
        serving.readers.on_have(now, from, cursor, u64::MAX);
        self.serve(now, from, outbox);
        Some(())
    }

    /// Sends the next part of a copy, if there is room. Others use the cache before the one after it.
    fn serve(&mut self, now: Duration, to: &NodeInstance, outbox: &mut Outbox) {
        let Some(mut serving) = self.servings.serving.remove(to) else { return };
        if let Some((sent, reader)) = serving.readers.due(now, 0, u64::MAX).pop_first() {
            let (until, bytes) = self.part(now, &mut serving, sent);
            serving.readers.note_sent(now, &reader, until, bytes.len() * self.sizes.weight);
            outbox.push(Output::Send { to: reader, bytes });
        }
        self.servings.serving.insert(to.clone(), serving);
    }

    /// The next part of a copy, and the hash up to which it reaches.
    fn part(&self, now: Duration, serving: &mut Serving, sent: Option<u64>) -> (u64, Bytes) {
        let (mut names, mut items) = (Names::default(), Items::default());
        let answer = serving.answer;
        let mut more = MorePart { is_exact: true, answer, ..MorePart::default() };
        let mut seen = Vec::new();
        if sent == serving.start {
            // Their names go first: the numbers follow them.
            for (place, number) in serving.seen.iter() {
                names.name(place);
                seen.push(number);
            }
            more.past.clone_from(&serving.past);
        }
        let unsure = self.known.missing.unsure();
        more.unsure = unsure.map(|(it, from, to)| (names.name(it), from, to)).collect();
        let plain = MoreItem::default();
        let first = sent.map_or(0, |sent| sent.saturating_add(1));
        let mut to = first;
        'parts: for part in part_of(first)..PARTS {
            let (start, end) = hashes_of(part);
            let (mut next, mut is_named) = (Some(first.max(start)), false);
            while let Some(from) = next {
                let list = serving.list.take().filter(|it| (it.first..=it.last).contains(&from));
                let list = list.unwrap_or_else(|| self.list(from));
                let begin = list.hashes.partition_point(|hash| *hash < from);
                for hash in list.hashes.get(begin..).unwrap_or_default() {
                    if !std::mem::replace(&mut is_named, true) {
                        items.push(&Listed::Hashes(u8::try_from(part).unwrap_or_default()), &plain);
                    }
                    to = *hash;
                    self.list_writes(now, serving, to, (&mut names, &mut items));
                    if items.size() >= self.sizes.batch_bytes && to < end {
                        serving.list = Some(list);
                        break 'parts;
                    }
                }
                next = (list.last < end).then(|| list.last + 1);
            }
            to = end;
            self.end_part(serving, part, (&mut names, &mut items, &mut more));
            let is_full = items.size() >= self.sizes.batch_bytes
                || part + 1 >= part_of(first) + serving.parts;
            if is_full && part + 1 < PARTS {
                break;
            }
        }
        let (ids, is_partial) = (names.ids(&self.known.replicas), self.known.is_partial());
        let past = Vec::new();
        let head = Part { copy: serving.copy, ids, seen, from: sent, to, is_partial, past };
        let mut batch = Batch::default();
        batch.push(PART, Need::Required, &items.behind(&(head, more)));
        (to, batch.into_bytes())
    }

    /// Says of a part of a copy what its writes do not.
    fn end_part(
        &self,
        serving: &Serving,
        part: usize,
        (names, items, more): (&mut Names, &mut Items, &mut MorePart),
    ) {
        for (dot, Gone { hash, sum }) in serving.gone.get(&part).into_iter().flatten() {
            let gone = Listed::Gone(names.name(dot.replica), dot.number, *hash);
            items.push(&gone, &MoreItem { sum: *sum, ..MoreItem::default() });
        }
        for (hash, seen) in serving.removed.get(&part).into_iter().flatten() {
            more.removed.push((*hash, names.vector(seen)));
        }
        let index = u8::try_from(part).unwrap_or_default();
        if self.known.missing.is_found(part) {
            // Removals in such a part are not remembered: only this tells that what is not listed is gone.
            more.found.push(index);
        }
        for (place, number) in serving.ahead.of(part) {
            more.ahead.push((index, names.name(place), number));
        }
        let (first, last) = hashes_of(part);
        let found = serving.found.range(missing::all(first, last)).copied();
        for (hash, dot) in self.known.missing.exact_in(part).chain(found) {
            more.missing.push((hash, names.name(dot.replica), dot.number));
        }
    }

    /// Says of the writes of the keys with a hash what the other replica lacks.
    fn list_writes(
        &self,
        now: Duration,
        serving: &Serving,
        hash: u64,
        (names, items): (&mut Names, &mut Items),
    ) {
        self.content.each_at(hash, |entry| {
            let Dot { replica, number } = entry.dot();
            if number <= serving.has.get(replica) && !entry.is_share() {
                items.push(&Listed::Known(names.name(replica), number), &MoreItem::default());
            } else if !entry.is_over(now) {
                written(names, entry, now, |written, share| {
                    items.push(&Listed::Written(written), &MoreItem::default().with_share(share));
                });
            }
        });
    }

    fn list(&self, first: u64) -> List {
        let (hashes, last) = self.content.hashes_from(first);
        List { first, last, hashes }
    }
}
