//! A replica never holds a write that it knows to be removed. A replica without a size limit holds every write that it
//! has seen, unless the write was removed or has expired.
//!
//! □ (w ∈ held(r) → ¬∃ removal of w ∈ seen(r))
//! □ (w ∈ seen(r) ∧ ¬∃ removal of w ∧ now < end(w) → w ∈ held(r)), if r has no size limit and lacks nothing
//! at rest: w ∈ held(r) ⇐ a live replica without a limit has held w, or any has it ∧ ¬∃ removal of w ∧ now < end(w)

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::ReplicaId;
use crate::proto::tests::machine::{Event, Name, Node, Text};

/// A write of a watched key.
#[derive(Debug)]
struct Write {
    key: Text,
    end: Option<Duration>,
    version: Option<u64>,
    /// The operations that removed it.
    removed: Vec<Name>,
    /// Earlier writes of the key that the writer had held, and that had already expired.
    follows: BTreeSet<Name>,
    /// Whether a replica has kept this write without being able to know whether it was removed.
    is_doubtful: bool,
}

impl Write {
    fn is_over(&self, now: Duration) -> bool {
        self.end.is_some_and(|end| end <= now)
    }

    /// Whether every replica that has seen this write must hold it.
    fn is_there(&self, now: Duration) -> bool {
        self.removed.is_empty() && !self.is_over(now) && !self.is_doubtful
    }
}

/// Checks the writes of a few watched keys.
#[derive(Debug)]
pub(crate) struct CacheTruth {
    keys: Vec<Text>,
    writes: BTreeMap<Name, Write>,
    held: BTreeMap<ReplicaId, Held>,
    /// Whether any replica has had a size limit.
    has_bounds: bool,
}

/// The writes that a replica has ever held, those that it held at its last step, and its latest operation at that step.
#[derive(Debug, Default)]
struct Held {
    ever: BTreeSet<Name>,
    last: BTreeSet<Name>,
    number: u64,
}

impl CacheTruth {
    /// Watches `keys`.
    #[must_use]
    pub(crate) fn new(keys: Vec<Text>) -> Self {
        Self { keys, writes: BTreeMap::new(), held: BTreeMap::new(), has_bounds: false }
    }

    fn note(&mut self, now: Duration, events: &[Event]) {
        for event in events {
            if let Event::Kept(kept) = event {
                let kept = self.writes.iter_mut().filter(|(name, _)| kept.contains(name));
                kept.for_each(|(_, write)| write.is_doubtful = true);
            }
            let Event::Acted(act) = event else { continue };
            for (name, write) in self.writes.iter_mut().filter(|(_, write)| write.key == act.key) {
                if is_in(&act.missing, name) {
                    write.removed.push(act.by.clone());
                }
            }
            for removed in &act.removed {
                if let Some(write) = self.writes.get_mut(removed) {
                    write.removed.push(act.by.clone());
                }
            }
            if let Some((_, end)) = act.put.as_ref().filter(|_| self.keys.contains(&act.key)) {
                let (key, end, removed) = (act.key.clone(), *end, Vec::new());
                let had = self.held.get(&act.by.0).map(|held| &held.ever);
                let had = had.into_iter().flatten().filter(|name| {
                    self.writes.get(*name).is_some_and(|it| it.key == key && it.is_over(now))
                });
                let follows = had.cloned().collect();
                let version = act.version;
                let write = Write { key, end, version, removed, follows, is_doubtful: false };
                self.writes.insert(act.by.clone(), write);
            }
        }
    }

    /// A replica that has seen a live write but does not hold it must list it as missing. Otherwise its peers would
    /// conclude that the write was removed.
    fn check_missing(
        &self,
        world: &World<Node>,
        now: Duration,
        node: &Node,
        held: &BTreeSet<Name>,
    ) -> Result<(), String> {
        let is_missing =
            |key: &Text, name: &Name| is_in(&node.cache.missing_of(key.as_bytes()), name);
        let is_lost = |(name, write): &(&Name, &Write)| {
            write.is_there(now)
                && node.knows(name)
                && !held.contains(*name)
                && !is_missing(&write.key, name)
        };
        for (name, write) in self.writes.iter().filter(is_lost) {
            let others = world.alive().into_iter().filter_map(|at| world.machine(at));
            if others.into_iter().any(|other| other.held(&write.key).contains_key(name)) {
                return Err(format!("{name:?} of {} is passed for gone", write.key));
            }
        }
        Ok(())
    }

    /// When a write expires, the writes that lost to it are removed too, by an operation of the first replica to notice.
    /// A versioned write that has lost is removed at once, by its own replica.
    fn note_beaten(&mut self, now: Duration, node: &Node, gone: &BTreeSet<Name>) {
        let key_over = |name: &Name| {
            let write = self.writes.get(name).filter(|write| write.is_over(now));
            write.map(|write| (name.clone(), write.key.clone()))
        };
        let over: Vec<_> = gone.iter().filter_map(key_over).collect();
        for name in gone {
            let is_own_loser = name.0 == node.latest().0 && self.has_lost_by_version(node, name);
            let may_be_beaten = |write: &&mut Write| {
                is_own_loser
                    || over.iter().any(|(by, key)| *key == write.key && !write.follows.contains(by))
            };
            if let Some(write) = self.writes.get_mut(name).filter(may_be_beaten)
                && !write.is_over(now)
                // A full sync can bring the effects of operations that the replica has not seen yet.
                && write.removed.is_empty()
            {
                // The write may also have been evicted, or may not have been saved to disk.
                let is_missing = is_in(&node.cache.missing_of(write.key.as_bytes()), name);
                write.is_doubtful |= is_missing || !node.knows(name);
                write.removed.push(node.latest());
            }
        }
    }

    /// Whether a replica has received another write of the key, with a version that is at least as high.
    fn has_lost_by_version(&self, node: &Node, name: &Name) -> bool {
        let Some(loser) = self.writes.get(name) else { return false };
        if loser.version.is_none() {
            return false;
        }

        let held = node.held(&loser.key);
        self.writes.iter().any(|(other, write)| {
            let is_rival = other.0 != name.0 && write.key == loser.key;
            let is_received = node.knows(other) || held.contains_key(other);
            is_rival && is_received && write.version >= loser.version
        })
    }
}

/// Whether a write is in one of the ranges.
fn is_in(ranges: &[(ReplicaId, RangeInclusive<u64>)], (replica, number): &Name) -> bool {
    ranges.iter().any(|(id, range)| id == replica && range.contains(number))
}

fn held(node: &Node, keys: &[Text]) -> BTreeSet<Name> {
    keys.iter().flat_map(|key| node.held(key).into_keys()).collect()
}

impl Invariant<Node> for CacheTruth {
    fn name(&self) -> &'static str {
        "cache truth"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else {
            return Ok(());
        };
        self.note(step.at, &step.events);
        let (held, (me, number)) = (held(node, &self.keys), node.latest());
        let is_first = !self.held.contains_key(&me);
        let before = self.held.entry(me).or_default();
        before.ever.extend(held.iter().cloned());
        let mut last = std::mem::replace(&mut before.last, held.clone());
        if is_first {
            // The replica may have had these writes on disk.
            last.extend(self.writes.keys().cloned());
        }
        if std::mem::replace(&mut before.number, number) < number {
            let gone = last.difference(&held).cloned().collect();
            self.note_beaten(step.at, node, &gone);
        }
        for name in &held {
            let write = self.writes.get(name).filter(|write| !write.is_doubtful);
            let Some(write) = write else { continue };
            if let Some(by) = write.removed.iter().find(|by| node.knows(by)) {
                return Err(format!(
                    "{name:?} of {} is there, though removed by {by:?}",
                    write.key
                ));
            }
        }
        if node.cache.is_partial() {
            return self.check_missing(world, step.at, node, &held);
        }
        // A write that only size-limited replicas held may be evicted before others receive it.
        let are_bounded =
            world.alive().iter().filter_map(|at| world.machine(*at)).any(|it| it.limit.is_some());
        self.has_bounds |= are_bounded;
        let ever = self.held.get(&node.latest().0).map(|held| &held.ever);
        for (name, write) in &self.writes {
            let is_own = !self.has_bounds || ever.is_some_and(|ever| ever.contains(name));
            if write.is_there(step.at) && is_own && node.knows(name) && !held.contains(name) {
                return Err(format!("{name:?} of {} is lost", write.key));
            }
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let alive = || world.alive().into_iter().filter_map(|node| world.machine(node));
        let whole = || alive().filter(|node| node.limit.is_none());
        let held_ever = |node: &Node| self.held.get(&node.latest().0).map(|held| &held.ever);
        let mut ever: BTreeSet<_> = whole().filter_map(held_ever).flatten().cloned().collect();
        for node in alive().filter(|node| node.limit.is_some()) {
            // A size-limited replica may hold writes of a lost replica that reached no other node.
            ever.extend(held(node, &self.keys).into_iter().filter(|name| node.knows(name)));
        }
        for node in whole() {
            let held = held(node, &self.keys);
            for name in &ever {
                let Some(write) = self.writes.get(name) else { continue };
                if write.is_there(world.now()) && !held.contains(name) {
                    return Err(format!(
                        "{name:?} of {} is lost at {:?}",
                        write.key,
                        node.latest().0
                    ));
                }
                if write.is_over(world.now()) && held.contains(name) {
                    return Err(format!("{name:?} of {} is there after its end", write.key));
                }
            }
        }
        Ok(())
    }
}
