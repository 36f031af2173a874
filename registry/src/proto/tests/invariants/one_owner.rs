//! At rest, each name has one live owner, on which all nodes agree.
//!
//! ∀ n, m, name: whereis(n, name) = whereis(m, name) ∈ alive, and one node alone claims it

use std::collections::BTreeMap;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::World;

use crate::proto::tests::machine::Node;

/// Checks the owners of all names at rest.
#[derive(Debug)]
pub(crate) struct OneOwner;

impl Invariant<Node> for OneOwner {
    fn name(&self) -> &'static str {
        "one owner"
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let nodes = || world.alive().into_iter().filter_map(|node| world.machine(node));
        let mut owners = BTreeMap::new();
        for node in nodes() {
            for (name, serial) in node.claims() {
                let pid = node.pid(serial);
                if !node.actors.contains(&serial) {
                    return Err(format!("{name} is held by {pid:?}, which is dead"));
                }
                if let Some(other) = owners.insert(name.clone(), pid.clone()) {
                    return Err(format!("{name} is held by {other:?} and by {pid:?}"));
                }
            }
        }
        for node in nodes() {
            for (name, owner) in &owners {
                let seen = node.whereis(name);
                if seen != Some(owner) {
                    return Err(format!("{name} belongs to {owner:?}, not to {seen:?}"));
                }
            }
        }
        Ok(())
    }
}
