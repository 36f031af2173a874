//! What the unit tests share: a node that runs only tables, and rows that are made by hand.

use std::time::Duration;

use starlings_replication::Services;
use starlings_runtime::internal::builder::{NodeForBuilder, NodeParts};
use starlings_runtime::{Incarnation, NodeInstance, Supervisor, SupervisorSpec};

use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::start::children;
use crate::{Tables, TablesConfig};

/// How long anything may take before a test fails.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Starts a node without a network, and returns its tables.
pub(crate) async fn start(name: &str, config: TablesConfig) -> Tables {
    let instance = NodeInstance { node: name.parse().unwrap(), incarnation: Incarnation(1) };
    let node = NodeParts::new(instance).start();
    let system = Supervisor::one_for_one().child(Services::child());
    let children = children(&node, config).await.unwrap();
    let system = children.into_iter().fold(system, SupervisorSpec::child);
    node.set_system(&system.start(&node).await.unwrap());
    Tables::of(&node)
}

/// Puts rows of version 1 into a table, each with a value of `value_bytes`.
pub(crate) fn fill(rows: &mut Rows, table: &str, keys: std::ops::Range<u32>, value_bytes: usize) {
    let value = vec![7; value_bytes];
    for key in keys.map(u32::to_be_bytes) {
        rows.set(1, table, &key, Row::new(1, &key, (0, &value), None));
    }
}
