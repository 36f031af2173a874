//! The nodes on which an actor type has lately failed to start, which placements avoid.
//!
//! All supervisors of a node share this record, so it outlives the restart of a branch.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;
use crate::ordered::OrdMap;

/// The longest time for which a failed start is held against a node. A node that is still broken costs one attempt in this
/// time.
const HELD_MAX: Duration = Duration::from_secs(30);

/// The last failed start of each actor type on each node. A node that has restarted has a clean record.
#[derive(Debug, Default)]
struct Failures(Mutex<OrdMap<String, OrdMap<NodeInstance, Failure>>>);

#[derive(Debug, Clone, Copy)]
struct Failure {
    at: Instant,
    held_for: Duration,
}

impl Failure {
    fn is_held(self) -> bool {
        self.at.elapsed() < self.held_for
    }
}

pub(super) fn instance_of(node: &Node, target: &NodeId) -> Option<NodeInstance> {
    if target == node.name() {
        Some(node.instance().clone())
    } else {
        node.connected_instance(target)
    }
}

/// A start that a caller has requested may fail because of its arguments, so it is held against the node only if the
/// previous start there failed too, and for longer each time.
pub(super) fn note_failed(node: &Node, type_name: &str, target: &NodeId, is_requested: bool) {
    let Some(instance) = instance_of(node, target) else { return };
    let failures = node.extension(Failures::default);
    let mut types = failures.0.lock();
    types.retain(|_, nodes| {
        nodes.retain(|_, failure| failure.at.elapsed() < failure.held_for + HELD_MAX);
        !nodes.is_empty()
    });

    let nodes = types.entry(type_name.to_owned()).or_default();
    let held_for = match nodes.get(&instance) {
        _ if !is_requested => HELD_MAX,
        Some(previous) => (previous.held_for * 2).clamp(HELD_MAX / 32, HELD_MAX),
        None => Duration::ZERO,
    };
    nodes.insert(instance, Failure { at: Instant::now(), held_for });
}

/// A success on a node that was being avoided shows that the cause has passed, and it was probably shared by the other
/// nodes. Their failures are forgotten too, or all waiting children would gather on the first node that recovers.
pub(super) fn note_started(node: &Node, type_name: &str, target: &NodeId) {
    let Some(failures) = node.find_extension::<Failures>() else { return };
    let Some(instance) = instance_of(node, target) else { return };
    if let Some(nodes) = failures.0.lock().get_mut(type_name)
        && nodes.remove(&instance).is_some_and(Failure::is_held)
    {
        nodes.clear();
    }
}

/// Returns when the type last failed to start on `target`, if that is still held against the node.
pub(super) fn failed_at(node: &Node, type_name: &str, target: &NodeId) -> Option<Instant> {
    held_failure(node, type_name, target).map(|failure| failure.at)
}

/// Returns until when a failed start of the type is held against `target`, if one is.
pub(super) fn held_until(node: &Node, type_name: &str, target: &NodeId) -> Option<Instant> {
    held_failure(node, type_name, target).map(|failure| failure.at + failure.held_for)
}

fn held_failure(node: &Node, type_name: &str, target: &NodeId) -> Option<Failure> {
    let failures = node.find_extension::<Failures>()?;
    let instance = instance_of(node, target)?;
    let failure = *failures.0.lock().get(type_name)?.get(&instance)?;
    if failure.is_held() { Some(failure) } else { None }
}
