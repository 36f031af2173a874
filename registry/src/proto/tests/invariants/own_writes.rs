//! A node reads its own writes immediately.
//!
//! □ (registered(n, name, p) → whereis(n, name) = p), and likewise for joins, leaves and exits

use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::proto::tests::machine::{Event, Node};

/// Checks that each local change is visible in the same step.
#[derive(Debug)]
pub(crate) struct RegistryOwnWrites;

impl Invariant<Node> for RegistryOwnWrites {
    fn name(&self) -> &'static str {
        "own writes"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else {
            return Ok(());
        };
        let is_member = |group, pid| node.members(group).contains(pid);
        let wrong = step.events.iter().find(|event| match event {
            Event::Registered(name, pid) => node.whereis(name) != Some(pid),
            Event::Unregistered(name) => {
                node.whereis(name).is_some_and(|pid| *pid.instance() == step.instance)
            }
            Event::Joined(group, pid) => !is_member(group, pid),
            Event::LeftOnce(group, pid) => {
                let still = node.joins.contains_key(&(group.clone(), pid.serial()));
                is_member(group, pid) != still
            }
            Event::Exited(pid) => {
                node.all_groups().any(|group| is_member(group, pid))
                    || node.all_names().any(|(_, owner)| owner == pid)
            }
            Event::Group { .. }
            | Event::Owner { .. }
            | Event::Lost { .. }
            | Event::Spawned(_)
            | Event::Refused(_)
            | Event::Monitored(..) => false,
        });
        wrong.map_or(Ok(()), |event| Err(format!("{event:?} does not show")))
    }
}
