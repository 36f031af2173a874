//! An increment is part of a counter's value until it is removed, and never afterwards.
//!
//! □ Σ increments known and never removed ≤ value(r) ≤ Σ increments that r may know, except those it knows are removed
//! At rest, value(r) equals the upper bound, unless a removal was lost with its replica (shares may still reflect it).

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::tests::machine::{Event, Name, Node, Text};

#[derive(Debug)]
struct Counted {
    key: Text,
    by: Name,
    added: u64,
    /// The operations that removed this increment.
    removed: Vec<Name>,
}

/// Checks the values of some counters.
#[derive(Debug)]
pub(crate) struct CacheCounters {
    keys: Vec<Text>,
    counts: Vec<Counted>,
}

impl CacheCounters {
    /// Watches these counters.
    #[must_use]
    pub(crate) fn new(keys: Vec<Text>) -> Self {
        Self { keys, counts: Vec::new() }
    }

    fn check(&self, node: &Node, is_exact: bool) -> Result<(), String> {
        for key in &self.keys {
            let shares = node.held(key);
            let is_in = |(replica, number): &Name| {
                shares.keys().any(|(of, last)| of == replica && number <= last)
            };
            let (mut least, mut most) = (0, 0);
            let removals = self.counts.iter().flat_map(|count| &count.removed);
            let is_exact = is_exact && removals.into_iter().all(|by| node.knows(by));
            for count in self.counts.iter().filter(|count| count.key == *key) {
                if count.removed.is_empty() && node.knows(&count.by) {
                    least += count.added;
                }
                let is_there = node.knows(&count.by) || is_in(&count.by);
                if is_there && !count.removed.iter().any(|by| node.knows(by)) {
                    most += count.added;
                }
            }
            let value = node.get(key).map_or(Ok(0), |value| value.parse::<u64>());
            let value = value.map_err(|error| format!("{key}: {error}"))?;
            if value < least || value > most || is_exact && value != most {
                return Err(format!("{key} is {value}, and {least} to {most} was counted"));
            }
        }
        Ok(())
    }
}

impl Invariant<Node> for CacheCounters {
    fn name(&self) -> &'static str {
        "cache counters"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        for event in &step.events {
            let Event::Acted(act) = event else { continue };
            if let Some(added) = act.added {
                let (key, by, added) = (act.key.clone(), act.by.clone(), added.into());
                self.counts.push(Counted { key, by, added, removed: Vec::new() });
            }
            for (replica, last) in &act.removed {
                let is_it = |count: &&mut Counted| {
                    count.key == act.key && count.by.0 == *replica && count.by.1 <= *last
                };
                let seen = self.counts.iter_mut().filter(is_it);
                seen.for_each(|count| count.removed.push(act.by.clone()));
            }
        }
        world.machine(step.node).map_or(Ok(()), |node| self.check(node, false))
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let alive = world.alive();
        alive
            .into_iter()
            .filter_map(|node| world.machine(node))
            .try_for_each(|it| self.check(it, true))
    }
}
