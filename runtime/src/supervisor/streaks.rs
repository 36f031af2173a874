//! Keeps a [`Streak`] for each actor type and node, which all supervisors of a node share.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Supervisor;
use super::failures::instance_of;
use super::places::Places;
use crate::diagnostics::problems::Problem;
use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::proto::places::{Health, Streak};
use crate::proto::supervision::ChildKey;
use crate::reason::ExitReason;

/// How many of the nodes on which a child has failed are remembered.
const FAILED_NODES_MAX: usize = 16;

/// A node that has restarted has a clean record.
struct Streaks {
    clock_origin: Instant,
    by_type: Mutex<OrdMap<String, OrdMap<NodeInstance, Streak>>>,
}

impl Streaks {
    fn new() -> Self {
        Self { clock_origin: Instant::now(), by_type: Mutex::default() }
    }

    fn now(&self) -> Duration {
        self.clock_origin.elapsed()
    }
}

/// Returns the health of `host` for a type, and when it improves by itself. `None` means that no child has failed there lately.
pub(super) fn health_of(node: &Node, type_name: &str, host: &NodeId) -> Option<(Health, Instant)> {
    let streaks = node.find_extension::<Streaks>()?;
    let instance = instance_of(node, host)?;
    let streak = *streaks.by_type.lock().get(type_name)?.get(&instance)?;

    let now = streaks.now();
    Some((streak.health(now), streaks.clock_origin + streak.improves_at(now)))
}

impl Supervisor {
    /// Records how the instance of a child has ended on the node to which it is assigned.
    pub(super) fn note_end_of_attempt(&mut self, key: ChildKey, reason: &ExitReason, node: &Node) {
        if !self.records.get(&key).is_some_and(|record| record.spec.avoids_failures()) {
            return;
        }

        if *reason == ExitReason::Normal {
            self.note_success(key, node);
        } else if !matches!(reason, ExitReason::Shutdown | ExitReason::NoConnection) {
            self.note_failed_attempt(key, reason, node);
        }
    }

    /// Records that a child has crashed, or has failed to start, on the node to which it is assigned.
    pub(super) fn note_failed_attempt(&mut self, key: ChildKey, reason: &ExitReason, node: &Node) {
        let Some(record) = self.records.get_mut(&key) else { return };
        let Some(host) = record.assignment.as_ref().map(|assigned| &assigned.node) else { return };
        let is_first = record.failed_on.is_empty();
        if !record.failed_on.contains(host) && record.failed_on.len() < FAILED_NODES_MAX {
            record.failed_on.push(host.clone());
        }

        if !record.spec.avoids_failures() || Places::find(node).is_none() {
            return;
        }
        let Some(instance) = instance_of(node, host) else { return };
        let streaks = node.extension(Streaks::new);
        let now = streaks.now();
        let type_name = &*record.spec.type_name;

        let mut by_type = streaks.by_type.lock();
        let hosts = by_type.entry(type_name.to_owned()).or_default();
        hosts.retain(|_, streak| !streak.is_over(now));
        let has_paused = hosts.entry(instance).or_default().on_failure(now, is_first);
        drop(by_type);

        if has_paused {
            let what = "the children of a type keep failing on one node, so they wait for other nodes on which they do not";
            let about = format!("{type_name} on {host}");
            node.report_problem(
                Problem::error("ChildrenFailOnNode", &about, reason).described(what),
            );
        }
    }

    fn note_success(&self, key: ChildKey, node: &Node) {
        let Some(streaks) = node.find_extension::<Streaks>() else { return };
        let Some(record) = self.records.get(&key) else { return };
        let host = record.assignment.as_ref();
        let Some(instance) = host.and_then(|host| instance_of(node, &host.node)) else { return };

        let type_name = &*record.spec.type_name;
        let ended = streaks.by_type.lock().get_mut(type_name).and_then(|all| all.remove(&instance));
        if ended.is_some_and(|streak| streak.health(streaks.now()) == Health::Paused) {
            Places::of(node).on_nodes_changed(&|waiting| waiting == type_name);
        }
    }
}
