//! A renewal brings back no value that a replica has removed or replaced, and loses no key.
//!
//! □ (r has removed v → r never shows a renewal of v)
//! □ (r has replaced v by w ∧ r holds w → r shows no renewal of v)
//! at rest: r has shown k ∧ k is never removed and never expires → r shows k, if no replica has had a size limit
//!
//! A value that has outlived a concurrent removal counts as put anew by its next renewal, and is not checked any further.

use std::collections::{BTreeMap, BTreeSet};

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::ReplicaId;
use crate::proto::tests::machine::{Act, Event, Node, Text};

/// Checks the keys that are renewed.
#[derive(Debug, Default)]
pub(crate) struct CacheRenewals {
    /// The values that each replica has removed, or has replaced by another.
    ended: BTreeMap<(ReplicaId, Text), Option<Text>>,
    put_anew: BTreeSet<Text>,
    /// The lasting keys that each replica has shown.
    shown: BTreeSet<(ReplicaId, Text)>,
    has_bounds: bool,
}

impl CacheRenewals {
    /// The keys that are put, renewed and removed, and that expire.
    pub(crate) const SESSIONS: [&str; 2] = ["session0", "session1"];

    /// A key that is put and renewed, but is never removed and never expires.
    pub(crate) const LASTING: &str = "lasting";

    fn note(&mut self, me: &ReplicaId, events: &[Event]) {
        let mut replaced = None;
        for event in events {
            match event {
                Event::Changed { key, before, .. } if is_watched(key) => {
                    replaced = replaced.or_else(|| before.clone());
                }
                Event::Acted(Act { key, put, .. }) if is_watched(key) => {
                    if let Some(value) = replaced.take() {
                        self.ended.insert((me.clone(), value), put.clone().map(|(new, _)| new));
                    }
                }
                Event::PutAnew(value) => _ = self.put_anew.insert(value.clone()),
                Event::Changed { .. }
                | Event::Acted(_)
                | Event::Counted(_)
                | Event::Kept(_)
                | Event::Reopened => {}
            }
        }
    }

    fn check(&self, me: &ReplicaId, node: &Node, key: &str) -> Result<(), String> {
        let Some(value) = node.get(key) else { return Ok(()) };
        let Some(successor) = self.ended.get(&(me.clone(), value.clone())) else { return Ok(()) };

        let held = node.held(key);
        let writes_of = |value: &Text| {
            let writes = held.values().filter(|write| write.value() == value.as_bytes());
            writes.collect::<Vec<_>>()
        };
        let is_renewed = writes_of(&value).iter().any(|write| write.renews().is_some());
        let is_ended = successor.as_ref().is_none_or(|new| !writes_of(new).is_empty());
        if is_renewed && is_ended && !self.put_anew.contains(&value) {
            return Err(format!("a renewal has brought back {value} of {key} after {successor:?}"));
        }
        Ok(())
    }
}

fn is_watched(key: &str) -> bool {
    key == CacheRenewals::LASTING || CacheRenewals::SESSIONS.contains(&key)
}

impl Invariant<Node> for CacheRenewals {
    fn name(&self) -> &'static str {
        "cache renewals"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else { return Ok(()) };
        let (me, _) = node.latest();
        self.note(&me, &step.events);
        self.has_bounds |= node.limit.is_some();
        if node.get(Self::LASTING).is_some() {
            self.shown.insert((me.clone(), Self::LASTING.to_owned()));
        }

        let mut keys = Self::SESSIONS.into_iter().chain([Self::LASTING]);
        keys.try_for_each(|key| self.check(&me, node, key))
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        for node in world.alive().into_iter().filter_map(|node| world.machine(node)) {
            let (me, _) = node.latest();
            let has_shown = self.shown.contains(&(me.clone(), Self::LASTING.to_owned()));
            if has_shown && !self.has_bounds && node.get(Self::LASTING).is_none() {
                return Err(format!("{me:?} has lost a key that nobody has removed"));
            }
        }
        Ok(())
    }
}
