//! Sends operations to other replicas, and applies the operations that they send.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::proto::Output;
use starlings_replication::proto::batch::{Batch, Message, Need, encode};
use starlings_replication::proto::reading::{ACK_BYTES, ACK_WAIT};
use starlings_runtime::NodeInstance;

use super::merging::Merge;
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

/// The longest delay before peers other than the sender are told that operations have arrived here. They cannot trim
/// those operations until then.
const TELL_WAIT: Duration = Duration::from_secs(1);

/// The maximum number of operations that are examined for one message. They take about 1 ms here and about 2 ms to apply
/// at the receiver, during which the cache is locked.
const OPS_PER_MESSAGE_MAX: usize = 1 << 9;

/// An operation of another replica, with what is written under its key.
struct Received<'a> {
    op: Op,
    extent: Extent,
    written: Option<(Dot, Written<'a>)>,
    share: Option<Share>,
    /// Whether the sender is missing the write that the operation made.
    is_missing: bool,
}

/// Builds the wire form of a write. It is passed to `send` rather than returned, because it may borrow a local value.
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
    /// Sends the operations that peers lack, and any reports and requests that are due.
    pub(super) fn share(&mut self, now: Duration, outbox: &mut Outbox) {
        // Identify this replica first, because peers drop the operations of an unknown one.
        self.send_due_haves(now, outbox);
        let mut due = Vec::new();
        for (place, replica) in self.context.replicas.iter_mut() {
            let floor = replica.log.floor;
            let last = replica.seen;
            let readers = replica.readers.due(now, floor, last);
            due.extend(readers.into_iter().map(|(sent, to)| (place, sent.unwrap_or_default(), to)));
        }
        for (place, from, to) in due {
            let (until, bytes) = self.operations(now, place, from);
            if let Some(replica) = self.context.replicas.get_mut(place) {
                replica.readers.note_sent(now, &to, until, bytes.len() * self.sizes.weight);
            }
            outbox.push(Output::Send { to, bytes });
        }
        if self
            .context
            .replicas
            .iter()
            .filter_map(|(_, it)| it.inflow.again_at())
            .any(|at| at <= now)
        {
            self.request_missing(now, outbox);
        }
    }

    /// Registers a caller that waits for acknowledgements. Later messages ask for an immediate acknowledgement, and an
    /// empty message asks for one for the operations in flight.
    pub fn begin_waiting(&mut self, now: Duration, outbox: &mut Outbox) {
        self.waiting += 1;
        let Some(me) = self.context.replicas.get(self.me).filter(|_| self.waiting == 1) else {
            return;
        };
        let to: Vec<_> = me.readers.unacked(me.seen).cloned().collect();
        if !to.is_empty() {
            let (_, bytes) = self.operations(now, self.me, me.seen);
            outbox.push(Output::Send { to, bytes });
        }
    }

    /// Unregisters a caller that waited for acknowledgements.
    pub const fn end_waiting(&mut self) {
        self.waiting = self.waiting.saturating_sub(1);
    }

    /// When [`State::share`] has something to do next.
    pub(super) fn next_share(&self) -> Option<Duration> {
        let replicas = self.context.replicas.iter().filter_map(|(place, replica)| {
            let relay = replica.inflow.again_at();
            let is_behind = || self.connected().any(|(_, it)| it.seen.get(place) > replica.seen);
            let sends = replica.readers.deadline(replica.log.floor, replica.seen);
            relay.filter(|_| is_behind()).into_iter().chain(sends).min()
        });
        replicas.chain(self.next_have()).min()
    }

    /// Builds a message with as many of a replica's operations after `from` as fit, and returns it with the last number
    /// covered.
    fn operations(&self, now: Duration, place: u32, from: u64) -> (u64, Bytes) {
        let mut names = Names::default();
        let mut items = Items::default();
        let index = names.name(place);
        let mut at = from;
        let mut to = from;
        let mut told = BTreeSet::new();
        let replica = self.context.replicas.get(place);
        let mut ops = replica.into_iter().flat_map(|replica| replica.log.after(from)).peekable();
        let mut examined = 0;
        let has_room = |items: &Items| items.size() < self.sizes.batch_bytes;
        while let Some((op, extent)) =
            ops.next_if(|_| has_room(&items) && examined < OPS_PER_MESSAGE_MAX)
        {
            examined += 1;
            to = op.number;
            let dot = Dot { replica: place, number: op.number };
            let own = self.content.find(op.hash, dot);
            // If a later write has replaced this one, send the later write now rather than only with its own operation.
            // Otherwise readers would find no value in between, or too low a value for a counter.
            let share = || self.content.shares_of(op.hash, place).next().cloned();
            let later = || {
                let matches = |it: &Entry| hash(it.key()) == op.hash && !it.is_sum();
                let replaces = op.gone.is_some() || matches!(extent, Extent::Seen(_));
                self.table().find(op.hash, matches).filter(|_| replaces)
            };
            let own = own.or_else(share);
            let is_missing = own.is_none() && self.context.missing.has(op.hash, dot);
            let entry = own.or_else(later).filter(|entry| !entry.is_over(now));
            let is_of_all = op.gone == Dot::ALL;
            let removes = op.gone.is_some() || is_of_all || !matches!(extent, Extent::Write);
            if !removes && entry.is_none() && !is_missing {
                continue;
            }
            // The receiver may relay operations, so it gets every one that still has an effect, but no write twice.
            let entry = entry.filter(|entry| !told.contains(&entry.dot()));
            if let Some(early) = entry.as_ref().map(Entry::dot).filter(|it| *it != dot) {
                told.insert(early);
            }
            let step = op.number - at;
            let gone = names.dot(op.gone);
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
        let ids = names.ids(&self.context.replicas);
        let head = Ops { ids, replica: index, from, to, is_awaited };
        let mut batch = Batch::default();
        batch.push(OPS, Need::Required, &items.to_body(&head));
        (to, batch.into_bytes())
    }

    /// Handles operations from their own replica, or from a relay.
    pub(super) fn on_ops(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (head, (), items) = read_body::<Ops, (), OpItem<'_>>(message)?;
        let named = Named::read(&head.ids, &mut self.context.replicas)?;
        let place = named.place(head.replica)?;
        let Some(replica) = self.context.replicas.get_mut(place) else { return Some(()) };
        let peer = self.peers.get_mut(from)?;
        let is_relay = replica.inflow.relay() == Some(from);
        if place == self.me {
            let why = "the peer sent this node's own cache writes back to this node";
            outbox.push(Output::refusal(from, &Message { is_required: false, ..*message }, why));
        }
        // A relay may keep sending for a moment after it was told to stop.
        if place == self.me || !(peer.replica == Some(place) || is_relay) {
            return Some(());
        }
        if head.from > replica.seen {
            if replica.inflow.open_gap() {
                peer.unacked_bytes = 0;
                peer.schedule_have(now);
            }
            return Some(());
        }
        if head.to <= replica.seen {
            peer.schedule_have(now);
            return Some(());
        }
        peer.unacked_bytes += message.body.len();
        let is_much = head.is_awaited || peer.unacked_bytes >= ACK_BYTES;
        peer.schedule_have(if is_much { now } else { now + ACK_WAIT });
        peer.seen.raise(place, head.to);
        let ops = read_ops(&head, &items, &named)?;
        self.apply(now, place, head.to, &ops, outbox);
        if let Some(replica) = self.context.replicas.get_mut(place) {
            replica.inflow.postpone(now);
        }
        for (node, peer) in &mut self.peers {
            if peer.is_up && node != from {
                peer.schedule_have(now + TELL_WAIT);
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
        // Apply the writes before the removals, so that no key is without a value in between.
        for Received { op, written, share, .. } in ops {
            if let Some((dot, written)) = written {
                let merge = Merge { replaces: op.gone, share: *share, is_certain: false };
                self.merge_write(now, *dot, written, merge, outbox);
            }
        }
        for Received { op, written, extent, .. } in ops {
            match extent {
                // When a share's own replica removes it, the share is replaced or ended as a whole.
                Extent::Sum(sum) if op.gone.replica != place => {
                    self.on_gone(op.hash, op.gone, Some(*sum), outbox);
                }
                Extent::Sum(_) | Extent::Write => self.on_gone(op.hash, op.gone, None, outbox),
                Extent::Seen(seen) => self.on_all_gone(op.hash, seen, outbox),
            }
            // An operation may arrive with the write that has since replaced its own.
            let own = Dot { replica: place, number: op.number };
            if written.as_ref().is_none_or(|(dot, _)| *dot != own) {
                self.on_key_removed(op.hash, op.gone, outbox);
            }
        }
        self.note_missing(place, to, ops);
        let others =
            self.peers.values().any(|peer| peer.replica != Some(place) && peer.is_served());
        let most = self.log_max();
        if let Some(replica) = self.context.replicas.get_mut(place) {
            let before = std::mem::replace(&mut replica.seen, to);
            replica.changed_at = now;
            replica.inflow.close_gap();
            if others {
                // Log only the new operations. Known ones were still applied above, since they may carry a new write.
                for new in ops.iter().filter(|it| it.op.number > before) {
                    replica.log.push(new.op, new.extent.clone());
                }
                replica.log.limit(most);
            } else {
                replica.log.trim(to);
            }
        }
        self.context.forget_gone(place);
        self.observe(now, ops.iter().filter_map(|it| Some(it.written.as_ref()?.1.stamp)));
    }

    /// Records as missing here the writes of these operations that the sender is missing, unless they are held or
    /// removed.
    fn note_missing(&mut self, place: u32, to: u64, ops: &[Received<'_>]) {
        let mut is_any = false;
        for Received { op, .. } in ops.iter().filter(|it| it.is_missing) {
            let dot = Dot { replica: place, number: op.number };
            let is_held = self.content.find(op.hash, dot).is_some();
            if !is_held && self.context.takes(op.hash, dot, false, false) {
                is_any |= self.context.missing.add(op.hash, dot);
            }
        }
        if is_any {
            let mut seen = Vector::default();
            seen.raise(place, to);
            self.on_missing(&seen);
        }
    }

    /// Asks relays for the operations of replicas that are not connected, and requests a full sync if operations were
    /// trimmed.
    pub(super) fn request_missing(&mut self, now: Duration, outbox: &mut Outbox) {
        let mut wants = Vec::new();
        for (place, replica) in self.context.replicas.iter().filter(|it| it.0 != self.me) {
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
                && replica.inflow.trimmed_to() <= replica.seen
            {
                wants.push((place, best.clone(), true));
            }
        }
        for (place, relay, is_wanted) in wants {
            let Some(replica) = self.context.replicas.get_mut(place) else { continue };
            replica.inflow.ask(now, is_wanted.then(|| relay.clone()));
            let id = replica.id.clone();
            let seen = replica.seen;
            let want = Want { replica: id, is_wanted, seen };
            Self::send(&relay, WANT, Need::Required, &encode(&want), outbox);
        }
        self.begin_sync(now, outbox);
    }

    /// Handles a request to relay the operations of a third replica.
    pub(super) fn on_want(
        &mut self,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (want, _) = message.read::<Want>()?;
        let place = self.context.replicas.place(&want.replica)?;
        if place == self.me {
            return Some(());
        }
        let Some(replica) = self.context.replicas.get_mut(place) else { return Some(()) };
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

    /// Handles a relay's answer that it has trimmed the requested operations.
    pub(super) fn on_short(
        &mut self,
        now: Duration,
        from: &NodeInstance,
        message: &Message<'_>,
        outbox: &mut Outbox,
    ) -> Option<()> {
        let (short, _) = message.read::<Short>()?;
        let place = self.context.replicas.place(&short.replica)?;
        let Some(replica) = self.context.replicas.get_mut(place) else { return Some(()) };
        if replica.inflow.relay() == Some(from) {
            replica.inflow.on_short(from, short.floor);
            self.request_missing(now, outbox);
        }
        Some(())
    }
}

/// Decodes the operations and their writes. Returns `None` if one is malformed.
fn read_ops<'a>(
    head: &Ops,
    items: &[(OpItem<'a>, MoreItem)],
    named: &Named,
) -> Option<Vec<Received<'a>>> {
    let mut ops = Vec::with_capacity(items.len());
    let mut number = head.from;
    // Most removals in a message carry the same vector, so reuse the previous one.
    let mut numbers = &[][..];
    let mut vector = Arc::default();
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
