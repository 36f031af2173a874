//! Actors that are dead or on a disconnected node are not visible, and dead actors do not reappear.
//!
//! □ (p seen by n → n is connected to the incarnation of p's node)
//! □ (p dead ∧ n has seen p leave → n never sees p join again)
//!
//! The second rule applies only to a p that has joined once. If p left and rejoined while it was alive, other nodes may
//! receive those changes late, one after the other.

use std::collections::BTreeSet;

use starlings_runtime::{AnyPid, NodeInstance};
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Input, Step, World};

use crate::Key;
use crate::proto::groups::Change;
use crate::proto::tests::machine::{Event, Node};

/// Tracks which dead actors each node has seen disappear.
#[derive(Debug, Default)]
pub(crate) struct NoResurrection {
    dead: BTreeSet<AnyPid>,
    /// For each node, the dead pids that it has seen leave a group or lose a name.
    gone: BTreeSet<(NodeInstance, Key, AnyPid)>,
    /// The pids that have left a group or lost a name on their own node, and those that have returned since.
    left: BTreeSet<(Key, AnyPid)>,
    returned: BTreeSet<(Key, AnyPid)>,
}

impl NoResurrection {
    fn seen(
        &mut self,
        node: &Node,
        step: &Step<Node>,
        key: &Key,
        pid: &AnyPid,
    ) -> Result<(), String> {
        let one = (key.clone(), pid.clone());
        if *pid.instance() == step.instance && self.left.contains(&one) {
            self.returned.insert(one);
        }
        let up = node.up.contains(pid.instance());
        if !up && *pid.instance() != step.instance {
            return Err(format!("{pid:?} is seen, and its node is not up"));
        }
        if self.gone.contains(&(step.instance.clone(), key.clone(), pid.clone())) {
            return Err(format!("{pid:?} is dead, had gone from {key}, and is back"));
        }
        Ok(())
    }

    fn unseen(&mut self, world: &World<Node>, step: &Step<Node>, key: &Key, pid: &AnyPid) {
        let one = (key.clone(), pid.clone());
        if self.returned.contains(&one) {
            return;
        }
        if *pid.instance() == step.instance {
            self.left.insert(one);
        }
        let is_alive = world.alive().iter().any(|n| world.instance(*n) == Some(pid.instance()));
        if !is_alive || self.dead.contains(pid) {
            self.gone.insert((step.instance.clone(), key.clone(), pid.clone()));
        }
    }
}

/// Whether the node knows of a claim by `pid`, even one that has lost.
fn claims(node: &Node, name: &Key, pid: &AnyPid) -> bool {
    let fact = (pid.serial(), name.clone());
    node.names.facts().keys_of(pid.instance(), fact.clone()..=fact).next().is_some()
}

impl Invariant<Node> for NoResurrection {
    fn name(&self) -> &'static str {
        "no resurrection"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else {
            return Ok(());
        };
        for event in &step.events {
            if let Event::Exited(pid) = event {
                self.dead.insert(pid.clone());
            }
        }
        for event in &step.events {
            match event {
                Event::Group { group, pid, change, .. } => match change {
                    Change::Joined => self.seen(node, step, group, pid)?,
                    Change::Left => self.unseen(world, step, group, pid),
                },
                Event::Owner { name, before, after } => {
                    if let Some(before) = before.as_ref().filter(|pid| !claims(node, name, pid)) {
                        self.unseen(world, step, name, before);
                    }
                    if let Some(after) = after {
                        self.seen(node, step, name, after)?;
                    }
                }
                Event::Lost { .. }
                | Event::Spawned(_)
                | Event::Exited(_)
                | Event::Joined(..)
                | Event::LeftOnce(..)
                | Event::Registered(..)
                | Event::Refused(_)
                | Event::Unregistered(_)
                | Event::Monitored(..) => {}
            }
        }
        if let Input::NodeDown(peer) = &step.input {
            let mut members = node.all_groups().flat_map(|group| node.members(group));
            if let Some(pid) = members.find(|pid| pid.instance() == peer) {
                return Err(format!("{pid:?} outlives the session with its node"));
            }
        }
        Ok(())
    }
}
