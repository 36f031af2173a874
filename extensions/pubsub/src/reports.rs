//! The reports `topics` and `presence`.

use starlings_replication::{Reports, Rows};
use starlings_runtime::Node;
use starlings_runtime::internal::ordered::OrdMap;

use crate::hub::{Hub, Kind};
use crate::{presence, starting, topic};

/// Adds both reports to a node, unless it has them.
pub(crate) fn add(node: &Node) {
    let reports = Reports::of(node);
    reports.add_blocking("topics", &["topic", "subscribers", "nodes", "buffered", "bytes"], topics);
    reports.add_blocking("presence", &["topic", "entries", "local", "readers"], entries);
}

fn topics(node: &Node, rows: &mut Rows) {
    let Some(driver) = starting::find::<_, topic::Delivery>(node) else { return };
    let mut nodes = driver.read(crate::proto::topics::State::remote_subscriptions);
    let usage = Hub::of(node).usage(Kind::Events);
    for topic in usage.keys() {
        *nodes.entry(topic.clone()).or_default() += 1;
    }
    for (topic, nodes) in nodes {
        let usage = usage.get(&topic).copied().unwrap_or_default();
        let counts = [usage.readers, nodes, usage.len, usage.bytes];
        let [subscribers, nodes, buffered, bytes] = counts.map(Into::into);
        rows.push([topic.as_str().into(), subscribers, nodes, buffered, bytes]);
    }
}

fn entries(node: &Node, rows: &mut Rows) {
    let Some(driver) = starting::find::<_, presence::Delivery>(node) else { return };
    let usage = Hub::of(node).usage(Kind::Presence);
    let mut counts: OrdMap<_, _> = usage.keys().map(|topic| (topic.clone(), [0, 0])).collect();
    driver.read(|state| {
        state.visit_counts(|topic, all, local| {
            counts.insert(topic.clone(), [all, local]);
        });
    });
    for (topic, [all, local]) in counts {
        let readers = usage.get(&topic).map_or(0, |usage| usage.readers);
        rows.push([topic.as_str().into(), all.into(), local.into(), readers.into()]);
    }
}
