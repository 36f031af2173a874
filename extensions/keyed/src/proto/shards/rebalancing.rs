//! When this node gives shards to nodes that have fewer.
//!
//! A shard is first offered, and keeps serving. It closes only when its taker has acknowledged the offer, so a node whose
//! threads are blocked causes no actor to stop.
//!
//! A pinned shard is never offered. Only its owner needs to know that: each node gives at most its own excess, so the others
//! count as usual.

use std::time::Duration;

use starlings_registry::internal::keyed::names;
use starlings_runtime::internal::hosting::Turns;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{AnyPid, NodeId, NodeInstance};

use super::{Context, Entry, Phase, Shards, Status};
use crate::proto::{Shard, balance};

/// How many shards a node moves at a time. With 1,024 shards, calls to 3 % of the keys wait.
const MOVES_MAX: usize = 32;

/// The time from a change to the next count of all shards, so that the changes of one round of moves are counted together.
const COUNT_AFTER: Duration = Duration::from_millis(50);

/// How long an unacknowledged offer holds up the offers to other nodes. It exceeds a round trip and the delay of an acknowledgement.
const OFFER_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct ShardOffer {
    taker: NodeInstance,
    /// The position of the offer among this node's facts.
    position: u64,
    made_at: Duration,
}

/// When a host that leaves has named the successors for all its shards.
#[derive(Debug, Clone, Copy)]
pub(super) struct SuccessorsNamed {
    at: Duration,
    /// The position of the last of them among this node's facts.
    position: u64,
}

impl Shards {
    pub(in crate::proto) const fn quiet_at(&self) -> Duration {
        self.quiet_at
    }

    pub(in crate::proto) const fn note_checkpoints(&mut self) {
        self.has_checkpoints = true;
    }

    pub(in crate::proto) fn spread(&mut self, cx: &mut Context<'_>) {
        self.quiet_at = cx.now;
        self.count_soon(cx.now);
    }

    pub(in crate::proto) fn set_pinned(
        &mut self,
        cx: &mut Context<'_>,
        shard: Shard,
        is_pinned: bool,
    ) {
        if is_pinned {
            self.pinned.insert(shard);
            if self.offers.remove(&shard).is_some() {
                self.set_next(cx, shard, None);
            }
        } else {
            self.pinned.remove(&shard);
            if self.is_pinned {
                self.count_soon(cx.now);
            }
        }
    }

    pub(in crate::proto) fn has_offers(&self) -> bool {
        !self.offers.is_empty()
    }

    /// Closes the shards whose takers have acknowledged the offer.
    pub(in crate::proto) fn close_accepted(&mut self, cx: &mut Context<'_>) {
        let feed = cx.names.facts().own();
        let is_accepted = |_: &Shard, offer: &mut ShardOffer| {
            let knows = |lacking| feed.position().saturating_sub(lacking) >= offer.position;
            feed.lacking().any(|(peer, lacking)| *peer == offer.taker && knows(lacking))
        };
        for (shard, offer) in self.offers.extract_if(.., is_accepted).collect::<Vec<_>>() {
            self.close(cx, shard, Some(offer.taker.node));
        }
    }

    pub(super) fn retract_offers(&mut self, cx: &mut Context<'_>) {
        for shard in std::mem::take(&mut self.offers).into_keys() {
            self.set_next(cx, shard, None);
        }
    }

    pub(super) fn count_soon(&mut self, now: Duration) {
        if self.status == Status::Active {
            let soon = self.count_at.unwrap_or(Duration::MAX).min(now + COUNT_AFTER);
            self.count_at = Some(soon.max(self.quiet_at));
        }
    }

    /// Offers the shards that this node has above its share. Nodes that see different candidates would count differently,
    /// and give each other the same shards forever, so they do nothing.
    pub(super) fn rebalance(&mut self, cx: &mut Context<'_>) {
        let candidates = cx.candidates;
        // Most hosts have nothing to give, and need not count all shards to know that.
        if self.held * candidates.staying().count() <= self.all.len() {
            return self.publish_pinned(cx, false);
        }

        let me = self.host.node().clone();
        if !candidates.see_each_other() || candidates.admit(&me, &self.shape).is_err() {
            return;
        }
        let mut counts: OrdMap<_, _> = candidates.staying().map(|it| (it.node(), 0)).collect();
        let mut moving = OrdMap::<NodeId, usize>::new();
        for entry in &self.all {
            let owner = cx.names.whereis(&entry.name).map(|owner| owner.pid.node());
            let next = entry.next.as_ref().filter(|next| counts.contains_key(next));
            // Where a shard ends up is not known yet. Its next change causes another count.
            let Some(count) = next.or(owner).and_then(|node| counts.get_mut(node)) else { return };
            *count += 1;
            if let Some(next) = next.filter(|_| entry.phase != Phase::Standby) {
                *moving.entry(next.clone()).or_default() += 1;
            }
        }
        let moves = balance::moves(&counts).into_iter().filter(|(from, _)| **from == me);
        let takers: Vec<_> = moves.map(|(_, to)| to).collect();
        self.offer_to(cx, &takers, moving);

        let has_excess = !takers.is_empty();
        let is_pinned = has_excess && !self.pinned.is_empty() && self.movable().next().is_none();
        self.publish_pinned(cx, is_pinned);
    }

    /// Offers a shard for each entry of `takers`, as far as there is room. `moving` has the moves in progress, by taker.
    ///
    /// One taker is served after the other, because each step of each taker is sent to all nodes. Offers that stay unanswered
    /// take no room from the other takers.
    fn offer_to(
        &mut self,
        cx: &mut Context<'_>,
        takers: &[&NodeId],
        mut moving: OrdMap<NodeId, usize>,
    ) {
        let unanswered = self.offers.values().filter(|offer| offer.made_at + OFFER_WAIT <= cx.now);
        let mut room = (MOVES_MAX + unanswered.count()).saturating_sub(moving.values().sum());
        for to in takers {
            if room == 0 {
                self.count_at = Some(cx.now + OFFER_WAIT);
                return;
            }

            let count = moving.entry((*to).clone()).or_default();
            let taker = cx.candidates.staying().find(|host| host.node() == *to);
            if *count < MOVES_MAX
                && let Some(taker) = taker
            {
                let Some(shard) = self.best_shard_for(taker) else { return };
                self.offer_shard(cx, shard, taker);
                *count += 1;
                room -= 1;
            }
        }
    }

    /// Names a successor for each open shard of a host that leaves: the other host that has the fewest by then. In a
    /// deployment that is a new host, so its residents need not move again.
    pub(super) fn name_successors(&mut self, cx: &mut Context<'_>) {
        self.retract_offers(cx);
        let others = cx.candidates.staying().filter(|host| **host != self.host);
        let mut counts: OrdMap<NodeId, usize> =
            others.map(|host| (host.node().clone(), 0)).collect();
        for entry in &self.all {
            let owner = cx.names.whereis(&entry.name).map(|owner| owner.pid.node());
            if let Some(count) = entry.next.as_ref().or(owner).and_then(|node| counts.get_mut(node))
            {
                *count += 1;
            }
        }

        for shard in self.open_shards() {
            let Some((node, count)) = counts.iter_mut().min_by_key(|(_, count)| **count) else {
                return;
            };
            *count += 1;
            self.set_next(cx, shard, Some(node.clone()));
        }
        cx.names.request_acknowledgements();
        let position = cx.names.facts().own().position();
        self.successors_named = Some(SuccessorsNamed { at: cx.now, position });
    }

    pub(super) fn retract_successors(&mut self, cx: &mut Context<'_>) {
        if self.successors_named.take().is_some() {
            for shard in self.open_shards() {
                self.set_next(cx, shard, None);
            }
        }
    }

    /// Whether a peer has yet to acknowledge the successors. It might otherwise see only that the shards are free.
    pub(in crate::proto) fn are_successors_unknown(
        &self,
        now: Duration,
        names: &names::State,
    ) -> bool {
        let feed = names.facts().own();
        self.successors_named.is_some_and(|SuccessorsNamed { at, position }| {
            let lacks = |lacking| feed.position().saturating_sub(lacking) < position;
            now < at + OFFER_WAIT && feed.lacking().any(|(_, lacking)| lacks(lacking))
        })
    }

    fn open_shards(&self) -> Vec<Shard> {
        let open = (0..).zip(&self.all).filter(|(_, entry)| entry.phase == Phase::Open);
        open.map(|(shard, _)| shard).collect()
    }

    fn publish_pinned(&mut self, cx: &mut Context<'_>, is_pinned: bool) {
        if is_pinned != self.is_pinned {
            self.is_pinned = is_pinned;
            self.offer(cx);
        }
    }

    /// The open shards that may be offered.
    fn movable(&self) -> impl Iterator<Item = (Shard, &Entry)> {
        (0..).zip(&self.all).filter(|(shard, entry)| {
            entry.phase == Phase::Open
                && !self.offers.contains_key(shard)
                && !self.pinned.contains(shard)
        })
    }

    /// Returns the shard that the taker would most likely get by its hash, so that the same keys do not move each time.
    fn best_shard_for(&self, taker: &AnyPid) -> Option<Shard> {
        let weight = |entry: &Entry| Turns::weights(entry.name.as_str())(taker, 0);
        self.movable().max_by_key(|(_, entry)| weight(entry)).map(|(shard, _)| shard)
    }

    fn offer_shard(&mut self, cx: &mut Context<'_>, shard: Shard, taker: &AnyPid) {
        self.set_next(cx, shard, Some(taker.node().clone()));
        let position = cx.names.facts().own().position();
        let taker = taker.instance().clone();
        self.offers.insert(shard, ShardOffer { taker, position, made_at: cx.now });
    }

    fn set_next(&mut self, cx: &mut Context<'_>, shard: Shard, next: Option<NodeId>) {
        if let Some(entry) = self.all.get_mut(usize::from(shard)) {
            entry.next = next;
            self.publish(cx, shard);
        }
    }
}
