//! At rest, every node sees exactly the group memberships and names that the actors of all nodes hold.
//!
//! ∀ n: members(n) = { (g, p) | p alive, p has joined g more often than left }

use std::collections::BTreeSet;

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::World;

use crate::proto::tests::machine::Node;

/// Checks that the registries converge.
#[derive(Debug)]
pub(crate) struct RegistryAgreement;

impl Invariant<Node> for RegistryAgreement {
    fn name(&self) -> &'static str {
        "registry agreement"
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        let nodes = || world.alive().into_iter().filter_map(|node| world.machine(node));
        let joined: BTreeSet<_> = nodes()
            .flat_map(|node| node.joins.keys().map(|(group, serial)| (group, node.pid(*serial))))
            .collect();
        let owned: BTreeSet<_> = nodes()
            .flat_map(|node| node.claims().map(|(name, serial)| (name, node.pid(serial))))
            .collect();
        for node in nodes() {
            let members = |group| node.members(group).into_iter().map(move |pid| (group, pid));
            let seen: BTreeSet<_> = node.all_groups().flat_map(members).collect();
            if seen != joined {
                let wrong: Vec<_> = seen.symmetric_difference(&joined).take(5).collect();
                return Err(format!("members differ from what was joined: {wrong:?}"));
            }
            let seen: BTreeSet<_> =
                node.all_names().map(|(name, pid)| (name, pid.clone())).collect();
            if seen != owned {
                let wrong: Vec<_> = seen.symmetric_difference(&owned).collect();
                return Err(format!("names differ from what is owned: {wrong:?}"));
            }
        }
        Ok(())
    }
}
