//! A copy of everything that another replica has: for a new replica, or for one that was away for long.
//! This is the receiver; `serving.rs` is the sender.
//!
//! Writes are sent in the order of the hashes of their keys. They are read as they arrive. Of each part of the hashes,
//! the receiver drops the writes that the sender had seen and does not list: they are gone. A part that has arrived
//! counts, whatever becomes of the rest: the next copy, from anyone, goes on behind it.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Message, Need, encode};
use starlings_replication::proto::readers::{RETRY_MAX, RETRY_MIN};
use starlings_runtime::NodeInstance;

use super::peers::{Difference, Peer};
use super::{Event, Outbox, State};
use crate::proto::entry::{Dot, Entry};
use crate::proto::known::Known;
use crate::proto::log::Extent;
use crate::proto::missing::Missing;
use crate::proto::replicas::PAST_MAX;
use crate::proto::seen::{Ahead, Vector};
use crate::proto::table::{PARTS, hashes_of, part_of};
use crate::proto::wire::{
    COPIED, COPY, Copied, Copy, Listed, MoreCopy, MoreItem, MorePart, Named, PART, Part, read_body,
};

/// The copies that this replica asks for, one at a time.
#[derive(Debug)]
pub(super) struct Copies {
    /// The number of the latest one that was asked for.
    asked: u64,
    copying: Option<Copying>,
}

/// Why a copy is asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Lack {
    /// Operations are missing that their replica has forgotten: of each, up to this one.
    Operations(Vec<(u32, u64)>),
    /// This replica lacks writes that are not gone, and the other one may have them, or all of them.
    Writes { are_all: bool },
    /// The other one holds something else, though both have seen the same.
    Difference,
}

/// A copy that is on its way to this replica.
#[derive(Debug)]
struct Copying {
    from: NodeInstance,
    copy: u64,
    lack: Lack,
    /// Which answer of the sender this is.
    answer: u64,
    /// Whether what the sender has is taken also if it is missing here.
    is_certain: bool,
    /// The hash behind which it began, and the one up to which it has arrived.
    start: Option<u64>,
    after: Option<u64>,
    /// What the sender had seen when it began, and what it lacks.
    seen: Arc<Vector>,
    missing: Missing,
    /// What it had seen of single parts beyond that.
    ahead: Ahead,
    /// Keys that were removed there, up to these numbers, of the parts that are arriving.
    removed: Vec<(u64, Arc<Vector>)>,
    /// The part of the hashes that is arriving, and the writes that the sender has in it.
    part: usize,
    listed: Vec<Dot>,
    /// Whether nothing is held in this part but what is listed.
    is_fresh: bool,
    retry_at: Duration,
    /// How long it waits for the next message. A retry begins the part anew, so this must grow beyond the time that a large
    /// message takes on a slow link. It doubles with each timeout, and shrinks by a quarter when a part is complete.
    timeout: Duration,
    /// Whether a gap was reported since the last part arrived.
    has_gap: bool,
    /// Whether something was kept that may be gone.
    has_kept: bool,
    /// Messages that have not been read as a whole: so much of the first one has gone that others use the cache in between.
    unread: VecDeque<Vec<u8>>,
    /// The item of the first of them that is next.
    next_item: Option<usize>,
}

impl Copying {
    /// Whether the sender had seen a write whose key is in a part.
    fn has_seen(&self, part: usize, dot: Dot) -> bool {
        dot.number <= self.seen.get(dot.replica).max(self.ahead.get(part, dot.replica))
    }
}

/// Messages of a copy that wait until earlier ones have been read. Count: more than are on their way at once.
const UNREAD_MAX: usize = 1024;

/// The hash before the first one of a part.
const fn before(part: usize) -> Option<u64> {
    hashes_of(part).0.checked_sub(1)
}

impl Copies {
    /// None. Copies are numbered behind `first`.
    pub(super) const fn new(first: u64) -> Self {
        Self { asked: first, copying: None }
    }

    pub(super) const fn is_copying(&self) -> bool {
        self.copying.is_some()
    }

    /// Up to which hash a copy has arrived here.
    pub(super) fn arrived(&self) -> Option<u64> {
        self.copying.as_ref()?.after
    }

    pub(super) fn let_go(&mut self, node: &NodeInstance) {
        self.copying.take_if(|copying| copying.from == *node);
    }

    /// The sender may have forgotten that it was asked.
    pub(super) fn ask_again(&mut self, sender: &NodeInstance, now: Duration) {
        let asked = self.copying.iter_mut().filter(|copying| copying.from == *sender);
        asked.for_each(|copying| copying.retry_at = now);
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        let copying = self.copying.as_ref()?;
        Some(if copying.unread.is_empty() { copying.retry_at } else { Duration::ZERO })
    }

    /// Something else than the copy has written to a key with this hash.
    pub(super) fn on_written(&mut self, hash: u64) {
        if let Some(copying) = self.copying.as_mut().filter(|it| it.part == part_of(hash)) {
            copying.is_fresh = false;
        }
    }
}

impl State {
    /// Asks for a copy if one is needed, of the parts that are.
    pub(super) fn begin_copy(&mut self, now: Duration, outbox: &mut Outbox) {
        if self.copies.is_copying() {
            return;
        }
        let Some((from, lack)) = self.source() else { return };
        let Some(first) = (0..PARTS).find(|part| self.is_lacking(&lack, *part)) else {
            return self.raise_seen(now, outbox);
        };
        let needed = self.needed();
        let is_certain = !self.known.is_bounded
            && self.peers.get(&from).is_some_and(|peer| peer.seen.covers(&needed));
        self.copies.asked += 1;
        self.copies.copying = Some(Copying {
            from,
            copy: self.copies.asked,
            lack,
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
            timeout: RETRY_MIN,
            has_gap: false,
            has_kept: false,
            unread: VecDeque::new(),
            next_item: None,
        });
        self.ask_for_copy(now, outbox);
    }

    /// Who can send what is lacking.
    fn source(&self) -> Option<(NodeInstance, Lack)> {
        let known = || self.connected().filter(|(_, peer)| peer.is_known());
        let direct = known().filter_map(|(_, peer)| Some((peer.replica?, peer.floor)));
        let relayed = self.known.replicas.iter().map(|(place, it)| (place, it.inflow.short_of()));
        let lacks = |(place, floor): &(u32, u64)| self.known.replicas.seen(*place) < *floor;
        let behind: Vec<_> = direct.chain(relayed).filter(lacks).collect();
        let rated = known().map(|(node, peer)| {
            let helps = |(place, floor): &&(u32, u64)| {
                peer.replica == Some(*place) || peer.seen.get(*place) >= *floor
            };
            let helps: Vec<_> = behind.iter().filter(helps).copied().collect();
            (helps.len(), !peer.is_partial, Reverse(node), helps)
        });
        if let Some((_, _, Reverse(node), helps)) = rated.filter(|it| it.0 > 0).max() {
            return Some((node.clone(), Lack::Operations(helps)));
        }
        if !self.known.is_bounded && !self.known.missing.is_empty() {
            let needed = self.needed();
            let certain = known().filter(|(_, peer)| peer.seen.covers(&needed));
            let certain = certain.filter(|(_, peer)| peer.may_have_more());
            if let Some((node, peer)) = certain.min_by_key(|(_, peer)| peer.is_partial) {
                return Some((node.clone(), Lack::Writes { are_all: !peer.is_partial }));
            }
        }
        let differs = |peer: &Peer| matches!(peer.difference, Difference::Lasting(_));
        let (node, _) = known().find(|(_, peer)| differs(peer))?;
        Some((node.clone(), Lack::Difference))
    }

    /// The operations that others have to have seen to know of all removals of what is missing here, but for those that
    /// are remembered. What only lost replicas have seen does not count.
    pub(super) fn needed(&self) -> Vector {
        let mut needed = Vector::default();
        for (place, number) in self.known.missing_since.iter() {
            let others = self.peers.values().filter(|it| it.is_up || it.meeting.is_missed());
            let others = others.map(|peer| peer.seen.get(place)).max();
            let best = self.known.replicas.seen(place).max(others.unwrap_or(0));
            needed.raise(place, number.min(best));
        }
        needed
    }

    fn is_lacking(&self, lack: &Lack, part: usize) -> bool {
        let Known { replicas, ahead, missing, .. } = &self.known;
        match lack {
            Lack::Operations(behind) => behind
                .iter()
                .any(|(place, floor)| replicas.seen(*place).max(ahead.get(part, *place)) < *floor),
            Lack::Writes { .. } => missing.lacks(part),
            Lack::Difference => true,
        }
    }

    /// Whether nothing is held in a part.
    fn is_empty(&self, part: usize) -> bool {
        let (first, last) = hashes_of(part);
        self.table().part_len(part) == 0 && self.content.others_in(first, last).next().is_none()
    }

    /// Asks for the copy from the beginning of the part on that has not arrived as a whole.
    fn ask_for_copy(&mut self, now: Duration, outbox: &mut Outbox) {
        let Some(mut copying) = self.copies.copying.take() else { return };
        let seen = self.known.replicas.iter().filter(|(_, replica)| replica.seen > 0);
        // Of what it has seen, the sender only says that it is there.
        let seen = seen.filter(|_| !copying.is_certain || self.known.missing.is_empty());
        let seen = seen.map(|(_, replica)| (replica.id.clone(), replica.seen)).collect();
        (copying.next_item, copying.unread) = (None, VecDeque::new());
        copying.listed.clear();
        copying.removed.clear();
        copying.is_fresh = self.is_empty(copying.part);
        (copying.after, copying.has_gap) = (before(copying.part), false);
        copying.retry_at = now + copying.timeout;
        let ask = Copy { copy: copying.copy, seen, after: copying.after };
        let ask = encode(&(ask, MoreCopy { is_any: true, keys: self.table().len() as u64 }));
        Self::send(&copying.from, COPY, Need::Required, &ask, outbox);
        self.copies.copying = Some(copying);
    }

    /// Repeats what has had no answer.
    pub(super) fn go_on_copying(&mut self, now: Duration, outbox: &mut Outbox) {
        let unread = self.copies.copying.as_mut().and_then(|copying| {
            let first = copying.unread.pop_front()?;
            Some((copying.from.clone(), first))
        });
        if let Some((from, body)) = unread {
            let message = Message { number: PART, is_required: true, body: &body };
            if self.read_part(now, &from, &message, outbox).is_none() {
                outbox.push(Output::refusal(&from, &message, "the message is malformed"));
            }
        } else if let Some(copying) = self.copies.copying.as_mut().filter(|it| it.retry_at <= now) {
            copying.timeout = RETRY_MAX.min(2 * copying.timeout);
            self.ask_for_copy(now, outbox);
        }
    }

    /// What is held of a part: the hash of the key, the write, and whether it is a share.
    fn held_in(&self, part: usize) -> Vec<(u64, Dot, bool)> {
        let mut held = Vec::with_capacity(self.table().part_len(part));
        self.content.each_in(part, |hash, write| held.push((hash, write.dot(), write.is_share())));
        held
    }

    /// A part of a copy has come.
    pub(super) fn on_part(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let copying = self.copies.copying.as_mut().filter(|copying| copying.from == *from);
        match copying.filter(|copying| !copying.unread.is_empty()) {
            // Beyond it, the sender repeats them.
            Some(copying) if copying.unread.len() >= UNREAD_MAX => {}
            Some(copying) => copying.unread.push_back(message.body.to_vec()),
            None => return self.read_part(now, from, message, outbox),
        }
        Some(())
    }

    /// Reads a part of a copy, or goes on with it.
    fn read_part(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (head, more, items) = read_body::<Part, MorePart, Listed<'_>>(message)?;
        let named = Named::read(&head.ids, &mut self.known.replicas)?;
        let is_it = |copying: &mut Copying| copying.from == *from && copying.copy == head.copy;
        let Some(mut copying) = self.copies.copying.take_if(is_it) else {
            // It is over here, and the sender has not heard that.
            let over = Copied { copy: head.copy, to: Some(u64::MAX), has_gap: false };
            self.acknowledge(from, over, outbox);
            return Some(());
        };
        if copying.next_item.is_some() {
            return self.read_items(now, copying, message, (&head, &items, &named), outbox);
        }
        if head.from.is_none() && copying.after.is_some() && copying.after == copying.start {
            // The first release begins each copy with the first hash.
            (copying.start, copying.after, copying.part) = (None, None, 0);
            copying.is_fresh = self.is_empty(0);
        }
        if head.from != copying.after || copying.after.is_some_and(|after| head.to <= after) {
            let (to, has_gap) = (copying.after, head.from > copying.after);
            // Said once, until the part that is missing has come: each time, the sender repeats all behind it.
            let is_said = has_gap && std::mem::replace(&mut copying.has_gap, true);
            self.copies.copying = Some(copying);
            if !is_said {
                self.acknowledge(from, Copied { copy: head.copy, to, has_gap }, outbox);
            }
            return Some(());
        }
        let is_first = head.from == copying.start || !head.seen.is_empty();
        if !is_first && more.answer != copying.answer {
            // The sender has begun anew meanwhile, and has seen more. What has arrived counts.
            self.begin_copy(now, outbox);
            return Some(());
        }
        if is_first {
            copying.answer = more.answer;
            self.begin_parts(&mut copying, &head, &more, &named)?;
        }
        for (hash, numbers) in &more.removed {
            copying.removed.push((*hash, Arc::new(named.vector(numbers)?)));
        }
        self.on_unsure(&mut copying, &more, &named)?;
        for (part, index, number) in &more.ahead {
            let ahead = std::iter::once((named.place(*index)?, *number));
            copying.ahead.raise_by(usize::from(*part), ahead);
        }
        for (hash, index, number) in &more.missing {
            copying.missing.add(*hash, named.dot((*index, *number))?);
        }
        if head.is_partial && matches!(copying.lack, Lack::Writes { .. }) {
            copying.lack = Lack::Writes { are_all: false };
        }
        self.read_items(now, copying, message, (&head, &items, &named), outbox)
    }

    /// Reads the items of a part from the next one on, until much has gone.
    fn read_items(
        &mut self,
        now: Duration,
        mut copying: Copying,
        message: &Message<'_>,
        (head, items, named): (&Part, &[(Listed<'_>, MoreItem)], &Named),
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (first, last) = (copying.part, part_of(head.to));
        let end = if head.to == hashes_of(last).1 { last + 1 } else { 0 };
        for index in copying.next_item.take().unwrap_or(0)..=items.len() {
            let item = items.get(index);
            let until = match item {
                Some((Listed::Hashes(part), _)) => usize::from(*part),
                Some(_) => 0,
                None => end,
            };
            if !self.settle(&mut copying, until, outbox) {
                copying.next_item = Some(index);
                copying.unread.push_front(message.body.to_vec());
                self.copies.copying = Some(copying);
                return Some(());
            }
            if let Some((item, more)) = item {
                self.on_listed(now, &mut copying, (item, more), named, outbox)?;
            }
        }
        (copying.after, copying.has_gap) = (Some(head.to), false);
        copying.retry_at = now + copying.timeout;
        if copying.part > first {
            copying.timeout = RETRY_MIN.max(copying.timeout * 3 / 4);
        }
        let is_over = head.to == u64::MAX
            || (copying.part..PARTS).all(|part| !self.is_lacking(&copying.lack, part));
        let to = if is_over { Some(u64::MAX) } else { copying.after };
        self.acknowledge(&copying.from, Copied { copy: head.copy, to, has_gap: false }, outbox);
        if is_over {
            self.finish_copy(now, &copying, outbox);
        } else {
            self.copies.copying = Some(copying);
        }
        Some(())
    }

    fn on_listed(
        &mut self,
        now: Duration,
        copying: &mut Copying,
        (item, more): (&Listed<'_>, &MoreItem),
        named: &Named,
        outbox: &mut Outbox,
    ) -> Option<()> {
        match item {
            Listed::Hashes(_) => {}
            Listed::Known(index, number) => copying.listed.push(named.dot((*index, *number))?),
            Listed::Written(written) => {
                let dot = named.dot((written.replica, written.number))?;
                let with = (Dot::NONE, more.whole_share(), copying.is_certain);
                self.take(now, dot, written, with, outbox);
                copying.listed.push(dot);
            }
            Listed::Gone(index, number, hash) => {
                let dot = named.dot((*index, *number))?;
                self.on_gone(*hash, dot, more.sum, outbox);
            }
        }
        Some(())
    }

    /// The first message of a copy says what its sender has seen.
    fn begin_parts(
        &mut self,
        copying: &mut Copying,
        head: &Part,
        more: &MorePart,
        named: &Named,
    ) -> Option<()> {
        let mut seen = Vector::default();
        for (index, number) in (0..).zip(&head.seen) {
            seen.raise(named.place(index)?, *number);
        }
        copying.missing = Missing::default();
        if head.is_partial && !more.is_exact {
            // The first release does not say what it lacks.
            for (place, to) in seen.iter() {
                copying.missing.add_unsure(place, 0, to);
            }
        }
        for (id, number) in &more.past {
            // What it has removed has not arrived yet. It is forgotten again after the copy.
            if !self.known.replicas.is_past(id, *number) {
                seen.raise(self.known.replicas.place(id)?, *number);
            }
        }
        copying.seen = Arc::new(seen);
        Some(())
    }

    /// The sender may lack writes that it does not tell apart from those that are gone. So this replica may, too.
    fn on_unsure(&mut self, copying: &mut Copying, more: &MorePart, named: &Named) -> Option<()> {
        for (index, from, to) in &more.unsure {
            copying.missing.add_unsure(named.place(*index)?, *from, *to);
        }
        // After the ranges, which reset these parts, and before the missing writes of the message, which this would drop.
        for part in &more.found {
            copying.missing.on_found(usize::from(*part));
        }
        if matches!(copying.lack, Lack::Operations(_)) {
            // A copy does not name what is gone. Who has seen less may still have it.
            let mut is_news = !self.known.missing.is_sure();
            for (place, from, to) in copying.missing.unsure() {
                let from = from.max(self.known.replicas.seen(place));
                is_news |= self.known.missing.add_unsure(place, from, to);
            }
            if is_news {
                self.on_missing(&copying.seen);
            }
        }
        copying.is_certain = copying.is_certain && copying.seen.covers(&self.needed());
        Some(())
    }

    /// Something may be missing of which a replica knows that has seen this. Only one who has seen as much, and all that
    /// was seen here, can say what is left of it.
    pub(super) fn on_missing(&mut self, seen: &Vector) {
        if !self.known.missing.is_empty() {
            let own = self.known.seen();
            self.known.missing_since.raise_all(own.iter().chain(seen.iter()));
            self.peers.values_mut().for_each(|peer| peer.is_searched = false);
        }
    }

    fn acknowledge(&self, to: &NodeInstance, copied: Copied, outbox: &mut Outbox) {
        Self::send(to, COPIED, Need::Required, &encode(&copied), outbox);
    }

    /// All parts of the hashes before `until` have arrived. `false` if more has gone than can go at once: then this has to be
    /// called again.
    fn settle(&mut self, copying: &mut Copying, until: usize, outbox: &mut Outbox) -> bool {
        while copying.part < until {
            let (part, mut listed) = (copying.part, std::mem::take(&mut copying.listed));
            for (hash, seen) in copying.removed.extract_if(.., |(hash, _)| part_of(*hash) == part) {
                self.on_all_gone(hash, &seen, outbox);
            }
            if !copying.is_fresh || !copying.missing.is_empty() || !self.known.missing.is_empty() {
                listed.sort_unstable();
                if !self.settle_one(copying, part, &listed, outbox) {
                    copying.listed = listed;
                    return false;
                }
            }
            if !matches!(copying.lack, Lack::Writes { .. }) {
                self.loads.on_copied(part);
                self.known.ahead.raise(part, &copying.seen);
                self.known.ahead.raise_by(part, copying.ahead.of(part));
            }
            if copying.is_certain && copying.lack == (Lack::Writes { are_all: true }) {
                self.known.missing.on_found(part);
            }
            copying.part += 1;
            copying.is_fresh = copying.part < PARTS && self.is_empty(copying.part);
            if copying.is_fresh && !self.known.is_bounded {
                self.table().make_room(copying.part);
            }
        }
        true
    }

    /// Drops what the sender had seen of a part and does not have, and notes what both lack. `listed` is in order. `false` if
    /// there is more to drop.
    fn settle_one(
        &mut self,
        copying: &mut Copying,
        part: usize,
        listed: &[Dot],
        outbox: &mut Outbox,
    ) -> bool {
        let held = self.held_in(part);
        let is_gone = |(hash, dot): &(u64, Dot)| {
            copying.has_seen(part, *dot)
                && listed.binary_search(dot).is_err()
                && !copying.missing.has(*hash, *dot)
        };
        let dots = held.iter().map(|(hash, dot, _)| (*hash, *dot));
        let mut gone: Vec<_> = dots.filter(is_gone).collect();
        if gone.len() > self.sizes.gone_max {
            gone.truncate(self.sizes.gone_max);
            self.drop_gone(copying, gone, outbox);
            return false;
        }
        for (hash, dot) in self.known.missing.exact_in(part).filter(is_gone).collect::<Vec<_>>() {
            self.known.missing.remove(hash, dot);
        }
        let lacking = copying.missing.exact_in(part);
        let lacking = lacking.filter(|(hash, dot)| self.content.find(*hash, *dot).is_none());
        let is_news = |(hash, dot): &(u64, Dot)| self.known.takes(*hash, *dot, false, false);
        let lacking: Vec<_> = lacking.filter(is_news).collect();
        let mut is_any = false;
        for (hash, dot) in lacking {
            is_any |= self.known.missing.add(hash, dot);
        }
        if is_any {
            self.on_missing(&copying.seen);
        }
        self.doubt(copying, part, (&held, listed), outbox);
        self.drop_gone(copying, gone, outbox);
        true
    }

    fn drop_gone(&mut self, copying: &Copying, gone: Vec<(u64, Dot)>, outbox: &mut Outbox) {
        let is_telling = !matches!(copying.lack, Lack::Operations(_));
        for (hash, dot) in gone {
            // Others may have kept it in doubt, and nobody sends them its removal any more.
            let is_lasting = |write: Entry| write.end().is_none() && !write.is_share();
            if is_telling && self.content.find(hash, dot).is_some_and(is_lasting) {
                self.operate(hash, dot, Extent::Write);
            }
            self.on_gone(hash, dot, None, outbox);
        }
    }

    /// What the sender had seen and lacks may be gone, and it has forgotten what is. Shares are: nobody drops them for a
    /// bound. A replica with a bound lets go of the rest, and one without keeps it.
    fn doubt(
        &mut self,
        copying: &mut Copying,
        part: usize,
        (held, listed): (&[(u64, Dot, bool)], &[Dot]),
        outbox: &mut Outbox,
    ) {
        if !matches!(copying.lack, Lack::Operations(_)) || copying.missing.is_sure() {
            return;
        }
        let is_doubtful = |hash, dot| {
            let is_unsure = copying.missing.has(hash, dot) && !copying.missing.is_exact(hash, dot);
            is_unsure && copying.has_seen(part, dot) && listed.binary_search(&dot).is_err()
        };
        let missing = self.known.missing.exact_in(part);
        let doubted: Vec<_> = missing.filter(|(hash, dot)| is_doubtful(*hash, *dot)).collect();
        for (hash, dot) in doubted.iter().copied() {
            self.known.missing.doubt(hash, dot);
        }
        if !doubted.is_empty() {
            // More than these may count as missing now, also what was removed meanwhile.
            self.on_missing(&copying.seen);
        }
        let mut kept = Vec::new();
        for (hash, dot, is_share) in held.iter().copied() {
            if !is_doubtful(hash, dot) {
                continue;
            }
            if is_share {
                self.on_gone(hash, dot, None, outbox);
            } else if self.known.is_bounded {
                self.known.missing.doubt(hash, dot);
                self.change(hash, &[dot], Vec::new(), outbox);
            } else {
                kept.push(dot);
            }
        }
        if !kept.is_empty() {
            let is_more = std::mem::replace(&mut copying.has_kept, true);
            outbox.push(Output::Event(Event::Kept { writes: kept, is_more }));
        }
    }

    /// What copies have brought of all parts has been seen.
    fn raise_seen(&mut self, now: Duration, outbox: &mut Outbox) {
        let Known { replicas, ahead, .. } = &mut self.known;
        let raised = ahead.of_all(|place| replicas.seen(place));
        for (place, number) in raised.iter().copied() {
            let Some(replica) = replicas.get_mut(place).filter(|_| place != self.me) else {
                continue;
            };
            (replica.seen, replica.changed_at) = (number, now);
            replica.inflow.close_gap();
            replica.log.trim(number);
        }
        ahead.settle(|place| replicas.seen(place));
        self.known.forget_seen();
        self.peers.values_mut().filter(|peer| peer.is_up).for_each(|peer| peer.tell_by(now));
        if !raised.is_empty() {
            for (hash, loaded) in self.loads.on_missed() {
                self.remove_loaded(hash, loaded, outbox);
            }
        }
    }

    /// All that was needed of a copy has arrived.
    fn finish_copy(&mut self, now: Duration, copying: &Copying, outbox: &mut Outbox) {
        self.raise_seen(now, outbox);
        if self.known.missing.is_empty() {
            self.known.on_whole();
        }
        if let Lack::Operations(behind) = &copying.lack
            && self.known.replicas.len() >= PAST_MAX
        {
            // The sender may have forgotten meanwhile that it had seen some: only so many are remembered.
            for (place, to) in behind {
                let Some(replica) = self.known.replicas.get_mut(*place) else { continue };
                if replica.seen < *to {
                    replica.inflow.forget_short();
                    self.peers.get_mut(&copying.from).into_iter().for_each(|it| it.forget(*place));
                }
            }
        }
        let digest = self.digest();
        if let Some(peer) = self.peers.get_mut(&copying.from) {
            peer.is_searched |= copying.is_certain && matches!(copying.lack, Lack::Writes { .. });
            if let Difference::Lasting((_, other)) = peer.difference {
                peer.difference = Difference::Kept((digest, other));
            }
        }
        self.review(now, outbox);
    }
}
