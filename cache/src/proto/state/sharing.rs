//! Operations on their way from one replica to another.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Batch, Message, Need, encode};
use starlings_replication::proto::reading::{ACK_BYTES, ACK_WAIT};
use starlings_runtime::NodeInstance;

use super::peers::Peer;
use super::{Outbox, State};
use crate::proto::entry::{Dot, Entry, Share, millis_up};
use crate::proto::log::{Extent, Op};
use crate::proto::seen::Vector;
use crate::proto::table::hash;
use crate::proto::wire::{
    Items, MoreItem, Named, Names, OPS, OpItem, OpKey, Ops, SHORT, Short, WANT, Want, Written,
    read_body,
};

/// Longest time until other nodes than the sender know that its operations have arrived here. Only then do they forget
/// them.
const TELL_WAIT: Duration = Duration::from_secs(1);

/// Operations that are looked at for one message. Count: some 1 ms here, and some 2 ms to carry them out there. Others
/// wait meanwhile.
const LOOKED_AT_MAX: usize = 1 << 9;

/// An operation of another replica, with what is written under its key.
struct Received<'a> {
    op: Op,
    extent: Extent,
    written: Option<(Dot, Written<'a>)>,
    share: Option<Share>,
    /// The sender lacks what it wrote.
    is_missing: bool,
}

/// What a message says of a write. Gives it to `send`, as it may borrow from this call.
pub(super) fn written<T>(
    names: &mut Names,
    entry: &Entry,
    now: Duration,
    send: impl FnOnce(Written<'_>, Option<Share>) -> T,
) -> T {
    let left_ms = |end: Duration| millis_up(end.saturating_sub(now)).saturating_add(1);
    let share = entry.is_share().then(|| entry.share());
    let left = share.map(|share| if entry.is_live() { share.left() } else { 0 });
    let sum = left.map(i64::to_le_bytes);
    let written = Written {
        replica: names.name(entry.dot().replica),
        number: entry.dot().number,
        stamp: entry.stamp().0,
        left_ms: entry.end().map_or(0, left_ms),
        form: entry.form(),
        key: entry.key(),
        value: sum.as_ref().map_or_else(|| entry.value(), |sum| &sum[..]),
    };
    send(written, share)
}

impl State {
    /// Sends the operations that others lack, and what is due besides.
    pub(super) fn share(&mut self, now: Duration, outbox: &mut Outbox) {
        // First who this replica is: operations of an unknown one are dropped.
        self.tell(now, outbox);
        let mut due = Vec::new();
        for (place, replica) in self.known.replicas.iter_mut() {
            let (floor, last) = (replica.log.floor, replica.seen);
            let readers = replica.readers.due(now, floor, last);
            due.extend(readers.into_iter().map(|(sent, to)| (place, sent.unwrap_or_default(), to)));
        }
        for (place, from, to) in due {
            let (until, bytes) = self.operations(now, place, from);
            if let Some(replica) = self.known.replicas.get_mut(place) {
                replica.readers.note_sent(now, &to, until, bytes.len() * self.sizes.weight);
            }
            outbox.push(Output::Send { to, bytes });
        }
        if self.known.replicas.iter().filter_map(|(_, it)| it.inflow.again_at()).any(|at| at <= now)
        {
            self.review(now, outbox);
        }
    }

    /// Somebody waits for acknowledgements. What is sent from now on asks for one; so does this, for what is on its way.
    pub fn begin_waiting(&mut self, now: Duration, outbox: &mut Outbox) {
        self.waiting += 1;
        let Some(me) = self.known.replicas.get(self.me).filter(|_| self.waiting == 1) else {
            return;
        };
        let to: Vec<_> = me.readers.unacked(me.seen).cloned().collect();
        if !to.is_empty() {
            let (_, bytes) = self.operations(now, self.me, me.seen);
            outbox.push(Output::Send { to, bytes });
        }
    }

    /// One does not wait any more.
    pub const fn end_waiting(&mut self) {
        self.waiting = self.waiting.saturating_sub(1);
    }

    /// When [`State::share`] has something to do next.
    pub(super) fn next_share(&self) -> Option<Duration> {
        let replicas = self.known.replicas.iter().filter_map(|(place, replica)| {
            let relay = replica.inflow.again_at();
            let is_behind = || self.connected().any(|(_, it)| it.seen.get(place) > replica.seen);
            let sends = replica.readers.deadline(replica.log.floor, replica.seen);
            relay.filter(|_| is_behind()).into_iter().chain(sends).min()
        });
        replicas.chain(self.next_tell()).min()
    }

    /// The operations of a replica after a number, as far as they fit; and the number that they reach.
    fn operations(&self, now: Duration, place: u32, from: u64) -> (u64, Bytes) {
        let (mut names, mut items) = (Names::default(), Items::default());
        let (index, mut at, mut to) = (names.name(place), from, from);
        let mut told = BTreeSet::new();
        let replica = self.known.replicas.get(place);
        let mut ops = replica.into_iter().flat_map(|replica| replica.log.after(from)).peekable();
        let mut looked_at = 0;
        let has_room = |items: &Items| items.size() < self.sizes.batch_bytes;
        while let Some((op, extent)) =
            ops.next_if(|_| has_room(&items) && looked_at < LOOKED_AT_MAX)
        {
            looked_at += 1;
            to = op.number;
            let dot = Dot { replica: place, number: op.number };
            let own = self.content.find(op.hash, dot);
            // Another write of the key replaced this one, and is told by a later operation. Without it, readers would
            // find no value until then, and of a counter less than was counted.
            let share = || self.content.shares_of(op.hash, place).next().cloned();
            let later = || {
                let is_it = |it: &Entry| hash(it.key()) == op.hash && !it.is_sum();
                let replaces = op.gone.is_some() || matches!(extent, Extent::Seen(_));
                self.table().find(op.hash, is_it).filter(|_| replaces)
            };
            let own = own.or_else(share);
            let is_missing = own.is_none() && self.known.missing.has(op.hash, dot);
            let entry = own.or_else(later).filter(|entry| !entry.is_over(now));
            let is_of_all = op.gone == Dot::ALL;
            let removes = op.gone.is_some() || is_of_all || !matches!(extent, Extent::Write);
            if !removes && entry.is_none() && !is_missing {
                continue;
            }
            // The receiver may pass operations on, so it gets each that has left something, if not its write again.
            let entry = entry.filter(|entry| !told.contains(&entry.dot()));
            if let Some(early) = entry.as_ref().map(Entry::dot).filter(|it| *it != dot) {
                told.insert(early);
            }
            let (step, gone) = (op.number - at, names.dot(op.gone));
            let mut more = MoreItem { is_of_all, is_missing, ..MoreItem::default() };
            match &extent {
                Extent::Write => {}
                Extent::Sum(sum) => more.sum = Some(*sum),
                Extent::Seen(seen) => more.seen = names.vector(seen),
            }
            match &entry {
                Some(entry) => written(&mut names, entry, now, |written, share| {
                    let item = OpItem { step, gone, key: OpKey::Written(written) };
                    items.push(&item, &more.with_share(share));
                }),
                None => items.push(&OpItem { step, gone, key: OpKey::Hash(op.hash) }, &more),
            }
            at = op.number;
        }
        if ops.peek().is_none() {
            to = replica.map_or(to, |replica| replica.seen);
        }
        let is_awaited = place == self.me && (self.waiting > 0 || self.leaving.is_some());
        let ids = names.ids(&self.known.replicas);
        let head = Ops { ids, replica: index, from, to, is_awaited };
        let mut batch = Batch::default();
        batch.push(OPS, Need::Required, &items.behind(&head));
        (to, batch.into_bytes())
    }

    /// Operations have come: from their own replica, or from one that was asked for them.
    pub(super) fn on_ops(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (head, (), items) = read_body::<Ops, (), OpItem<'_>>(message)?;
        let named = Named::read(&head.ids, &mut self.known.replicas)?;
        let place = named.place(head.replica)?;
        let Some(replica) = self.known.replicas.get_mut(place) else { return Some(()) };
        let peer = self.peers.get_mut(from)?;
        let is_relay = replica.inflow.relay() == Some(from);
        if place == self.me {
            let why = "the peer sent this node's own cache writes back to this node";
            outbox.push(Output::refusal(from, &Message { is_required: false, ..*message }, why));
        }
        // A relay may go on for a moment after it was told to stop.
        if place == self.me || !(peer.replica == Some(place) || is_relay) {
            return Some(());
        }
        if head.from > replica.seen {
            if replica.inflow.open_gap() {
                peer.unacked_bytes = 0;
                peer.tell_by(now);
            }
            return Some(());
        }
        if head.to <= replica.seen {
            peer.tell_by(now);
            return Some(());
        }
        peer.unacked_bytes += message.body.len();
        let is_much = head.is_awaited || peer.unacked_bytes >= ACK_BYTES;
        peer.tell_by(if is_much { now } else { now + ACK_WAIT });
        peer.seen.raise(place, head.to);
        let ops = read_ops(&head, &items, &named)?;
        self.apply(now, place, head.to, &ops, outbox);
        if let Some(replica) = self.known.replicas.get_mut(place) {
            replica.inflow.postpone(now);
        }
        for (node, peer) in &mut self.peers {
            if peer.is_up && node != from {
                peer.tell_by(now + TELL_WAIT);
            }
        }
        self.trim(place);
        self.forget_loaded();
        Some(())
    }

    fn apply(
        &mut self,
        now: Duration,
        place: u32,
        to: u64,
        ops: &[Received<'_>],
        outbox: &mut Outbox,
    ) {
        // First what is there, then what is gone: so no key is without a value in between.
        for Received { op, written, share, .. } in ops {
            if let Some((dot, written)) = written {
                self.take(now, *dot, written, (op.gone, *share, false), outbox);
            }
        }
        for Received { op, written, extent, .. } in ops {
            match extent {
                // Its own replica replaces a share, or ends it.
                Extent::Sum(sum) if op.gone.replica != place => {
                    self.on_gone(op.hash, op.gone, Some(*sum), outbox);
                }
                Extent::Sum(_) | Extent::Write => self.on_gone(op.hash, op.gone, None, outbox),
                Extent::Seen(seen) => self.on_all_gone(op.hash, seen, outbox),
            }
            // It may come with what has replaced it since.
            let own = Dot { replica: place, number: op.number };
            if written.as_ref().is_none_or(|(dot, _)| *dot != own) {
                self.on_key_removed(op.hash, op.gone, outbox);
            }
        }
        self.note_missing(place, to, ops);
        let others =
            self.peers.values().any(|peer| peer.replica != Some(place) && peer.is_served());
        let most = self.log_max();
        if let Some(replica) = self.known.replicas.get_mut(place) {
            let before = std::mem::replace(&mut replica.seen, to);
            replica.changed_at = now;
            replica.inflow.close_gap();
            if others {
                // An operation that is known may have brought a write that is not.
                let news = ops.iter().filter(|it| it.op.number > before);
                news.for_each(|it| replica.log.push(it.op, it.extent.clone()));
                replica.log.limit(most);
            } else {
                replica.log.trim(to);
            }
        }
        self.known.forget_gone(place);
        self.observe(now, ops.iter().filter_map(|it| Some(it.written.as_ref()?.1.stamp)));
    }

    /// The sender does not have all that these operations wrote. What is not gone is missing here too.
    fn note_missing(&mut self, place: u32, to: u64, ops: &[Received<'_>]) {
        let mut is_any = false;
        for Received { op, .. } in ops.iter().filter(|it| it.is_missing) {
            let dot = Dot { replica: place, number: op.number };
            let is_held = self.content.find(op.hash, dot).is_some();
            if !is_held && self.known.takes(op.hash, dot, false, false) {
                is_any |= self.known.missing.add(op.hash, dot);
            }
        }
        if is_any {
            let mut seen = Vector::default();
            seen.raise(place, to);
            self.on_missing(&seen);
        }
    }

    /// Asks for what others have of replicas that are not connected, and for a copy if operations are forgotten.
    pub(super) fn review(&mut self, now: Duration, outbox: &mut Outbox) {
        let mut wants = Vec::new();
        for (place, replica) in self.known.replicas.iter().filter(|it| it.0 != self.me) {
            if self.is_direct(place) {
                wants.extend(replica.inflow.relay().map(|relay| (place, relay.clone(), false)));
                continue;
            }
            let has_more = |(_, peer): &(&NodeInstance, &Peer)| peer.seen.get(place) > replica.seen;
            let best = self.connected().filter(has_more);
            let best = best.max_by_key(|(_, peer)| peer.seen.get(place));
            let is_asked = replica.inflow.again_at().is_some_and(|at| at > now);
            if let Some((best, _)) = best
                && !is_asked
                && replica.inflow.short_of() <= replica.seen
            {
                wants.push((place, best.clone(), true));
            }
        }
        for (place, relay, is_wanted) in wants {
            let Some(replica) = self.known.replicas.get_mut(place) else { continue };
            replica.inflow.ask(now, is_wanted.then(|| relay.clone()));
            let (id, seen) = (replica.id.clone(), replica.seen);
            let want = Want { replica: id, is_wanted, seen };
            Self::send(&relay, WANT, Need::Required, &encode(&want), outbox);
        }
        self.begin_copy(now, outbox);
    }

    /// Another replica wants the operations of a third one.
    pub(super) fn on_want(
        &mut self,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (want, _) = message.read::<Want>()?;
        let place = self.known.replicas.place(&want.replica)?;
        if place == self.me {
            return Some(());
        }
        let Some(replica) = self.known.replicas.get_mut(place) else { return Some(()) };
        if !want.is_wanted {
            replica.readers.remove(from);
        } else if want.seen >= replica.log.floor {
            replica.readers.add(from.clone(), Some(want.seen));
        } else {
            let short = Short { replica: want.replica, floor: replica.log.floor };
            Self::send(from, SHORT, Need::Required, &encode(&short), outbox);
        }
        Some(())
    }

    /// The node that was asked has forgotten these operations.
    pub(super) fn on_short(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (short, _) = message.read::<Short>()?;
        let place = self.known.replicas.place(&short.replica)?;
        let Some(replica) = self.known.replicas.get_mut(place) else { return Some(()) };
        if replica.inflow.relay() == Some(from) {
            replica.inflow.on_short(from, short.floor);
            self.review(now, outbox);
        }
        Some(())
    }
}

/// The operations, with what is written under their keys; `None` if one is malformed.
fn read_ops<'a>(
    head: &Ops,
    items: &[(OpItem<'a>, MoreItem)],
    named: &Named,
) -> Option<Vec<Received<'a>>> {
    let (mut ops, mut number) = (Vec::with_capacity(items.len()), head.from);
    // Most removals of a message name the same numbers.
    let (mut numbers, mut vector) = (&[][..], Arc::default());
    for (item, more) in items {
        number = number.checked_add(item.step).filter(|number| *number <= head.to)?;
        let gone = if more.is_of_all { Dot::ALL } else { named.dot(item.gone)? };
        let extent = match more.sum {
            Some(sum) => Extent::Sum(sum),
            None if more.seen.is_empty() => Extent::Write,
            None => {
                if more.seen != numbers {
                    (numbers, vector) = (&more.seen, Arc::new(named.vector(&more.seen)?));
                }
                Extent::Seen(Arc::clone(&vector))
            }
        };
        let (hash, written) = match item.key {
            OpKey::Hash(hash) => (hash, None),
            OpKey::Written(written) => {
                let dot = named.dot((written.replica, written.number))?;
                (hash(written.key), Some((dot, written)))
            }
        };
        let share = more.whole_share();
        let is_missing = more.is_missing;
        ops.push(Received { op: Op { number, hash, gone }, extent, written, share, is_missing });
    }
    Some(ops)
}
