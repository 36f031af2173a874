//! Replaying group events yields the node's view. The node's own monitor starts empty, and others from their snapshot.
//!
//! □ snapshot ⊕ events = members, and no event is redundant

use std::collections::{BTreeMap, BTreeSet};

use starlings_runtime::{AnyPid, NodeInstance};
use starlings_simulator::invariant::Invariant;
use starlings_simulator::world::{Step, World};

use crate::Key;
use crate::proto::groups::{Change, MonitorId};
use crate::proto::tests::machine::{Event, Node};

type Members = BTreeSet<(Key, AnyPid)>;

/// The membership that one monitor has reconstructed from its events.
#[derive(Debug)]
struct Replay {
    /// The monitored group, or `None` for all groups.
    group: Option<Key>,
    members: Members,
}

/// Replays the events of each monitor.
#[derive(Debug, Default)]
pub(crate) struct MonitorReplay {
    replays: BTreeMap<(NodeInstance, MonitorId), Replay>,
}

impl Replay {
    fn play(&mut self, fact: (Key, AnyPid), change: Change) -> Result<(), String> {
        let text = format!("{change:?} {fact:?} says what was so already");
        let is_news = match change {
            Change::Joined => self.members.insert(fact),
            Change::Left => self.members.remove(&fact),
        };
        if is_news { Ok(()) } else { Err(text) }
    }

    fn compare(&self, node: &Node) -> Result<(), String> {
        let pids = |group: &Key| {
            let group = group.clone();
            node.members(&group).into_iter().map(|pid| (group.clone(), pid)).collect::<Vec<_>>()
        };
        let seen: Members = match &self.group {
            Some(group) => pids(group).into_iter().collect(),
            None => node.all_groups().flat_map(pids).collect(),
        };
        let wrong: Vec<_> = seen.symmetric_difference(&self.members).take(5).collect();
        if wrong.is_empty() { Ok(()) } else { Err(format!("view and events differ in {wrong:?}")) }
    }
}

impl MonitorReplay {
    fn on_event(&mut self, node: &Node, me: &NodeInstance, event: &Event) -> Result<(), String> {
        match event {
            Event::Monitored(id, group, snapshot) => {
                let members = snapshot.iter().cloned().collect();
                let replay = Replay { group: group.clone(), members };
                self.replays.insert((me.clone(), *id), replay);
            }
            Event::Group { group, pid, change, monitors } => {
                // The node's own monitor exists from the start, so it has no snapshot.
                let view = || Replay { group: None, members: Members::new() };
                self.replays.entry((me.clone(), node.view)).or_insert_with(view);
                for id in monitors {
                    let replay = self.replays.get_mut(&(me.clone(), *id));
                    let replay = replay.ok_or("an event for a monitor that is gone")?;
                    replay.play((group.clone(), pid.clone()), *change)?;
                }
            }
            Event::Owner { .. }
            | Event::Lost { .. }
            | Event::Spawned(_)
            | Event::Exited(_)
            | Event::Joined(..)
            | Event::LeftOnce(..)
            | Event::Registered(..)
            | Event::Refused(_)
            | Event::Unregistered(_) => {}
        }
        Ok(())
    }
}

impl Invariant<Node> for MonitorReplay {
    fn name(&self) -> &'static str {
        "monitor replay"
    }

    fn after_step(&mut self, world: &World<Node>, step: &Step<Node>) -> Result<(), String> {
        let Some(node) = world.machine(step.node) else {
            return Ok(());
        };
        for event in &step.events {
            self.on_event(node, &step.instance, event)?;
        }
        let mut last = BTreeMap::new();
        for event in &step.events {
            if let Event::Group { group, pid, change, .. } = event {
                last.insert((group, pid), *change);
            }
        }
        for ((group, pid), change) in last {
            if node.members(group).contains(pid) != (change == Change::Joined) {
                return Err(format!("{pid:?} {change:?} {group}, and the view says otherwise"));
            }
        }
        Ok(())
    }

    fn at_rest(&mut self, world: &World<Node>) -> Result<(), String> {
        for index in world.alive() {
            let (Some(node), Some(me)) = (world.machine(index), world.instance(index)) else {
                continue;
            };
            let mine = self.replays.iter().filter(|((incarnation, _), _)| incarnation == me);
            mine.map(|(_, replay)| replay).try_for_each(|replay| replay.compare(node))?;
        }
        Ok(())
    }
}
