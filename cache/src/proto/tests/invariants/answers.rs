//! A replica tells the program the truth: that it is fully synced ("whole"), that peers have confirmed its writes, or
//! that it can close without losing data.
//!
//! □ (whole(r) ∧ w ∈ held(p) since before they connected ∧ ¬∃ removal of w → w ∈ held(r)), if r has no size limit
//! □ (p has confirmed r → seen(p, r) = seen(r, r) ∧ ∀ earlier l on the node of r: seen(p, l) ≥ seen(r, l) at r's start)
//! □ (whole(r) ∧ a connected p has skipped r while r was copying → seen(r, p) ≥ seen(p, p) at that time)
//! □ (may_end(r) ∧ r is connected to a replica without a size limit → ∀ w ∈ held(r): ∃ p ≠ r: w ∈ held(p))
//! At rest, no replica would lose data by closing, so none waits for a transfer that no peer will make.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings_replication::internal::proto::Machine as _;
use starlings_runtime::NodeInstance;
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Input, Step, World};

use crate::proto::ReplicaId;
use crate::proto::tests::machine::{Event, Name, Node, Text};

/// One node may notice a new connection this much later than the other.
const MEETING: Duration = Duration::from_secs(10);

/// Checks these answers for a few keys whose entries do not expire.
#[derive(Debug)]
pub(crate) struct CacheAnswers {
    keys: Vec<Text>,
    removed: BTreeSet<Name>,
    /// For each replica, the operations of earlier replicas on the same node that it had seen when it started.
    begun: BTreeMap<ReplicaId, Vec<Name>>,
    /// The writes that each replica holds, and since when.
    held: BTreeMap<ReplicaId, BTreeMap<Name, Duration>>,
    /// For each replica and peer, the writes that the peer held when the two connected.
    met: BTreeMap<(ReplicaId, NodeInstance), Met>,
    left: BTreeSet<(ReplicaId, bool)>,
    /// For each replica, the latest operation of each peer that the peer could have confirmed without it.
    skipped: BTreeMap<ReplicaId, BTreeMap<ReplicaId, u64>>,
}

#[derive(Debug)]
struct Met {
    other: ReplicaId,
    held: Vec<Name>,
}

impl CacheAnswers {
    /// Watches `keys`.
    #[must_use]
    pub(crate) fn new(keys: Vec<Text>) -> Self {
        let (removed, begun, held, met, left, skipped) = Default::default();
        Self { keys, removed, begun, held, met, left, skipped }
    }

    fn note(&mut self, at: Duration, node: &Node, events: &[Event]) -> ReplicaId {
        let (me, _) = node.latest();
        if !self.begun.contains_key(&me) {
            let earlier = self.begun.keys().filter(|id| id.instance.node == me.instance.node);
            let begun = earlier.map(|id| (id.clone(), node.cache.seen_of(id))).collect();
            self.begun.insert(me.clone(), begun);
        }
        for event in events {
            match event {
                Event::Acted(act) => {
                    self.removed.extend(act.removed.iter().cloned());
                    if !act.missing.is_empty() {
                        // The command also removes every write in its missing ranges.
                        let writes = self.held.values().flat_map(BTreeMap::keys);
                        let is_gone = |(id, number): &&Name| {
                            act.missing.iter().any(|(it, range)| it == id && range.contains(number))
                        };
                        let gone: Vec<_> = writes.filter(is_gone).cloned().collect();
                        self.removed.extend(gone);
                    }
                }
                Event::Kept(kept) => self.removed.extend(kept.iter().cloned()),
                Event::Changed { .. } | Event::Counted(_) | Event::PutAnew(_) | Event::Reopened => {
                }
            }
        }
        let now = self.keys.iter().flat_map(|key| node.held(key).into_keys());
        let before = self.held.remove(&me).unwrap_or_default();
        let held = now.map(|name| {
            let since = before.get(&name).copied().unwrap_or(at);
            (name, since)
        });
        self.held.insert(me.clone(), held.collect());
        me
    }

    fn meet(&mut self, world: &World<Node>, at: Duration, me: &ReplicaId, peer: &NodeInstance) {
        let Some(theirs) = find(world, peer) else { return };
        let other = theirs.latest().0;
        let since = |held: &BTreeMap<Name, Duration>| {
            // Skip writes from an interrupted full sync: they are incomplete, and the peer does not pass them on.
            let early =
                held.iter().filter(|(name, since)| **since + MEETING < at && theirs.knows(name));
            early.map(|(name, _)| name.clone()).collect()
        };
        let held = self.held.get(&other).map(since).unwrap_or_default();
        self.met.insert((me.clone(), peer.clone()), Met { other, held });
    }

    fn check_whole(&self, world: &World<Node>, node: &Node, me: &ReplicaId) -> Result<(), String> {
        if node.limit.is_some() || !node.cache.is_whole() {
            return Ok(());
        }
        let Some(held) = self.held.get(me) else { return Ok(()) };
        for peer in node.connected() {
            let Some(met) = self.met.get(&(me.clone(), peer.clone())) else { continue };
            let is_same = |other: &&Node| other.latest().0 == met.other;
            if find(world, peer).is_none_or(|other| !is_same(&other)) {
                continue;
            }
            let Some(theirs) = self.held.get(&met.other) else { continue };
            let is_lacking = |name: &&Name| {
                theirs.contains_key(*name)
                    && !held.contains_key(*name)
                    && !self.removed.contains(*name)
            };
            if let Some(name) = met.held.iter().find(is_lacking) {
                return Err(format!("{me:?} is whole without {name:?} of {peer:?}"));
            }
        }
        Ok(())
    }

    fn check_skipped(&mut self, world: &World<Node>, node: &Node) -> Result<(), String> {
        let (me, number) = node.latest();
        for copying in node.cache.copying() {
            self.skipped.entry(copying).or_default().insert(me.clone(), number);
        }
        if !node.cache.is_whole() {
            return Ok(());
        }

        for (peer, confirmed) in self.skipped.get(&me).into_iter().flatten() {
            let is_running =
                find(world, &peer.instance).is_some_and(|other| other.latest().0 == *peer);
            let is_connected = is_running && node.connected().contains(&peer.instance);
            if is_connected && node.cache.seen_of(peer) < *confirmed {
                return Err(format!("{me:?} is whole without the write {confirmed} of {peer:?}"));
            }
        }
        Ok(())
    }

    fn check_confirmed(&self, world: &World<Node>, node: &Node) -> Result<(), String> {
        let me = node.latest().0;
        let own = [node.latest()];
        let begun = self.begun.get(&me).into_iter().flatten().chain(&own);
        for id in node.cache.confirmed_by(node.cache.number()) {
            let other = find(world, &id.instance).filter(|other| other.latest().0 == id);
            let Some(other) = other else { continue };
            for (incarnation, here) in begun.clone() {
                let there = other.cache.seen_of(incarnation);
                if there < *here {
                    return Err(format!(
                        "{id:?} has confirmed {here} of {incarnation:?}, and has {there}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_left(
        &mut self,
        world: &World<Node>,
        node: &Node,
        me: &ReplicaId,
    ) -> Result<(), String> {
        // A replica closes when it has finished leaving, or after a silent period if it would lose nothing.
        let has_left = node.cache.has_left();
        let may_end = node.is_leaving && (has_left || !node.cache.would_lose());
        if !may_end || !self.left.insert((me.clone(), has_left)) {
            return Ok(());
        }
        let others = || node.connected().iter().filter_map(|peer| find(world, peer));
        if !others().any(|other| other.limit.is_none() && !other.is_leaving) {
            return Ok(());
        }
        let Some(held) = self.held.get(me) else { return Ok(()) };
        let is_only = |name: &&Name| {
            let has = |other: &Node| {
                self.held.get(&other.latest().0).is_some_and(|held| held.contains_key(*name))
            };
            !self.removed.contains(*name) && !others().any(has)
        };
        match held.keys().find(is_only) {
            Some(name) => Err(format!("{me:?} may end, and only it has {name:?}")),
            None => Ok(()),
        }
    }
}

fn find<'a>(world: &'a World<Node>, instance: &NodeInstance) -> Option<&'a Node> {
    let is_it = |node: &usize| world.instance(*node) == Some(instance);
    world.machine((0..world.len()).find(is_it)?)
}

impl Invariant<Node> for CacheAnswers {
    fn name(&self) -> &'static str {
        "cache answers"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else { return Ok(()) };
        let me = self.note(step.at, node, &step.events);
        if let Input::NodeUp(peer) = &step.input {
            self.meet(world, step.at, &me, peer);
        }
        if step.events.contains(&Event::Reopened) {
            for peer in node.connected().clone() {
                self.meet(world, step.at, &me, &peer);
            }
        }
        self.check_whole(world, node, &me)?;
        self.check_confirmed(world, node)?;
        self.check_skipped(world, node)?;
        self.check_left(world, node, &me)
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let would_lose = |at: &usize| world.machine(*at).is_some_and(|it| it.cache.would_lose());
        match world.alive().into_iter().find(would_lose) {
            Some(at) => Err(format!("node {at} would wait for others to take what it has")),
            None => Ok(()),
        }
    }
}
