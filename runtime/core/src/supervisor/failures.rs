//! The nodes on which an actor type has lately failed to start, which placements avoid.
//!
//! All supervisors of a node share this record, so it outlives the restart of a branch.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::identity::{NodeId, NodeInstance};
use crate::node::Node;

/// How long a failed start is held against a node. A node that is still broken costs one attempt in this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

/// When each actor type last failed to start on each node. A node that has restarted has a clean record.
#[derive(Debug, Default)]
struct Failures(Mutex<BTreeMap<String, BTreeMap<NodeInstance, Instant>>>);

fn instance_of(node: &Node, target: &NodeId) -> Option<NodeInstance> {
    if target == node.name() {
        Some(node.instance().clone())
    } else {
        node.connected_instance(target)
    }
}

pub(super) fn note_failed(node: &Node, type_name: &str, target: &NodeId) {
    let Some(instance) = instance_of(node, target) else { return };
    let failures = node.extension(Failures::default);
    let mut types = failures.0.lock();
    types.retain(|_, nodes| {
        nodes.retain(|_, at| at.elapsed() < REMEMBERED_FOR);
        !nodes.is_empty()
    });
    types.entry(type_name.to_owned()).or_default().insert(instance, Instant::now());
}

/// A success on a node that had failed shows that the cause has passed, and it was probably shared by the other nodes.
/// Their failures are forgotten too, or all waiting children would gather on the first node that recovers.
pub(super) fn note_started(node: &Node, type_name: &str, target: &NodeId) {
    if failed_at(node, type_name, target).is_some() {
        node.extension(Failures::default).0.lock().remove(type_name);
    }
}

/// Returns when the type last failed to start on `target`, if that was recent.
pub(super) fn failed_at(node: &Node, type_name: &str, target: &NodeId) -> Option<Instant> {
    let failures = node.find_extension::<Failures>()?;
    let instance = instance_of(node, target)?;
    let at = *failures.0.lock().get(type_name)?.get(&instance)?;
    (at.elapsed() < REMEMBERED_FOR).then_some(at)
}
