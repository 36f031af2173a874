//! Replaying a node's events yields the entries that its readers see, and a node reads its own writes immediately.
//!
//! □ fold(events) = entries
//! □ (put(n, k, v) → get(n, k) = v); □ (removed(n, k) → get(n, k) = none)

use std::collections::BTreeMap;

use starlings_runtime::NodeInstance;
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::tests::machine::{Act, Event, Node, Text};

/// Replays the events of each node, and compares the result with its entries.
#[derive(Debug, Default)]
pub(crate) struct CacheEvents {
    views: BTreeMap<NodeInstance, BTreeMap<Text, Text>>,
}

impl Invariant<Node> for CacheEvents {
    fn name(&self) -> &'static str {
        "cache events"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else {
            return Ok(());
        };
        let view = self.views.entry(step.instance.clone()).or_default();
        for event in &step.events {
            match event {
                Event::Changed { key, before, after } => {
                    let known = match after.clone() {
                        Some(value) => view.insert(key.clone(), value),
                        None => view.remove(key),
                    };
                    if known != *before || before == after {
                        return Err(format!("{event:?} after {known:?}"));
                    }
                }
                Event::Acted(Act { key, put: Some((value, end)), .. }) => {
                    let is_over = end.is_some_and(|end| end <= step.at);
                    if !is_over && node.limit.is_none() && node.get(key).as_ref() != Some(value) {
                        return Err(format!("put {key:?} does not show"));
                    }
                    if node.held(key).len() > 1 {
                        return Err(format!("put {key:?} has left an older write"));
                    }
                }
                Event::Acted(Act { key, added: None, .. }) if node.get(key).is_some() => {
                    return Err(format!("removal of {key:?} does not show"));
                }
                Event::Acted(_) | Event::Counted(_) | Event::Kept(_) | Event::PutAnew(_) => {}
                Event::Reopened => view.clear(),
            }
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        for index in world.alive() {
            let (Some(node), Some(me)) = (world.machine(index), world.instance(index)) else {
                continue;
            };
            if node.entries() != self.views.get(me).cloned().unwrap_or_default() {
                return Err(format!("events of node {index} do not give what it reads"));
            }
        }
        Ok(())
    }
}
