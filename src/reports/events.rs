//! The reports `events` and `totals`, which show the node's journal.

use starlings_replication::{Reports, home};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{Details, Entry, NodeForServices, PidForServices};

use super::text_cell;

const EVENTS: &[&str] =
    &["ago", "topic", "kind", "about", "pid", "why", "count", "key", "method", "is_supervised"];
const TOTALS: &[&str] = &["topic", "kind", "count"];

pub(super) fn add(reports: &Reports) {
    reports.add("events", EVENTS, async |node, mut rows| {
        let home = home(&node);
        for (topic, Entry { at, kind, about, serial, why, details }) in node.journal().entries() {
            let Details { count, key, method, is_supervised } = details;
            rows.push([
                at.elapsed().into(),
                topic.name().into(),
                kind.into(),
                text_cell(about),
                serial.map(|serial| home.sibling(serial)).into(),
                text_cell(why),
                (count > 0).then_some(count).into(),
                key.into(),
                method.into(),
                is_supervised.into(),
            ]);
        }
        rows
    });
    reports.add("totals", TOTALS, async |node, mut rows| {
        let counts = node.journal().counts().into_iter();
        let mut totals: OrdMap<_, _> =
            counts.map(|(topic, kind, count)| ((topic, kind), count)).collect();
        for problem in node.problems() {
            *totals.entry((problem.topic, problem.kind)).or_default() += problem.count;
        }
        for ((topic, kind), count) in totals {
            rows.push([topic.name().into(), kind.into(), count.into()]);
        }
        rows
    });
}
