//! A value that a program has loaded from its database into the cache is never stale at rest.
//!
//! The database gets a new value before each removal of a key, and a load reads the database when it begins. The check is
//! skipped if a node has crashed or has kept writes that may have been removed, because removals and the records of loads
//! are lost with their node. It is also skipped if a key was removed on a node that had not yet connected to all others,
//! because a loader keeps its record only until all the nodes that it has met have the value.

use std::collections::{BTreeMap, BTreeSet};

use starlings_runtime::NodeInstance;
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::tests::machine::{Event, Node, Text};

/// Checks the keys that start with a prefix.
#[derive(Debug)]
pub(crate) struct CacheLoads {
    prefix: Text,
    /// How often each key was removed, which is also its value in the database.
    removed: BTreeMap<Text, u64>,
    incarnations: BTreeMap<usize, NodeInstance>,
    /// The peers that each node has been connected to.
    met: BTreeMap<usize, BTreeSet<NodeInstance>>,
    /// Whether a removal may have been lost.
    has_lost: bool,
}

impl CacheLoads {
    /// Watches the keys that start with `prefix`.
    #[must_use]
    pub(crate) fn new(prefix: Text) -> Self {
        Self {
            prefix,
            removed: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            met: BTreeMap::new(),
            has_lost: false,
        }
    }
}

impl Invariant<Node> for CacheLoads {
    fn name(&self) -> &'static str {
        "cache loads"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let is_first = !self.incarnations.contains_key(&step.node);
        let incarnation =
            self.incarnations.entry(step.node).or_insert_with(|| step.instance.clone());
        self.has_lost |= *incarnation != step.instance;
        let met = self.met.entry(step.node).or_default();
        let connected = world.machine(step.node).map(Node::connected);
        met.extend(connected.into_iter().flatten().cloned());
        let has_met_all = met.len() + 1 >= world.alive().len();
        for event in &step.events {
            match event {
                Event::Acted(act) if act.key.starts_with(&self.prefix) => {
                    *self.removed.entry(act.key.clone()).or_default() += 1;
                    self.has_lost |= !has_met_all;
                }
                Event::Reopened => self.has_lost |= !is_first,
                Event::Kept(_) => self.has_lost = true,
                Event::Acted(_) | Event::Changed { .. } | Event::Counted(_) | Event::PutAnew(_) => {
                }
            }
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        if self.has_lost {
            return Ok(());
        }
        for node in world.alive().into_iter().filter_map(|node| world.machine(node)) {
            for (key, value) in node.entries() {
                let latest = self.removed.get(&key).copied().unwrap_or_default();
                if key.starts_with(&self.prefix) && value != latest.to_string() {
                    return Err(format!("{key} is {value}, and the database has {latest}"));
                }
            }
        }
        Ok(())
    }
}
