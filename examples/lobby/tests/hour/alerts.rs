//! The conditions of `examples/monitoring/alerts.yaml`, on the reports from which the metrics are read.
//!
//! Each check is stricter than its rule, since it allows no increase and no duration. The other rules are about the process, a
//! store or jobs, which a simulated lobby does not have.

use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;

use crate::Fallible;

pub fn problems(node: &Node) -> Vec<String> {
    node.problems().iter().map(|problem| format!("{}: {}", problem.kind, problem.why)).collect()
}

pub async fn assert_none(node: &Node, nodes_len: usize) -> Fallible {
    let report = async |name| node.report(node.name(), Query::new(name).limit(1000)).await;
    assert_eq!(problems(node), [""; 0], "on {}", node.name());

    // The alerts on lost messages, failed calls, errors, crashes and restarts.
    let totals = report("totals").await?;
    for (topic, kind) in totals.column("topic").zip(totals.column("kind")) {
        let (topic, kind) = (topic.to_string(), kind.to_string());
        let is_alarming = ["losses", "calls", "errors", "failures"].contains(&&*topic)
            || ["Restarted", "NotStarted", "GaveUp"].contains(&&*kind);
        assert!(!is_alarming, "{} has counted {topic} {kind}", node.name());
    }

    let own = report("node").await?;
    assert_eq!(own.cell(0, "peers"), Some(&Cell::from(nodes_len - 1)));
    for counter in ["refused", "overflows", "given_up"] {
        assert_eq!(own.cell(0, counter), Some(&Cell::Count(0)), "{counter}");
    }

    // The alerts on actors that fall behind or are stuck.
    let types = report("types").await?;
    assert!(["oldest", "busy"].iter().all(|name| types.cell(0, name).is_some()));
    for time in types.column("oldest").chain(types.column("busy")) {
        assert!(*time <= Cell::Time(Duration::from_secs(3)), "{time}");
    }
    Ok(())
}
