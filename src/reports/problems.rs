//! The report `problems`: the node's lost messages, failed calls and errors, by kind and subject.

use std::cmp::Reverse;
use std::time::Duration;

use starlings_replication::{Reports, home};
use starlings_runtime::internal::ordered;
use starlings_runtime::internal::services::PidForServices;

use super::text_cell;

/// How long after its latest occurrence a problem counts as active. The parts of a node that keep failing report that at
/// least every 10 s.
const ACTIVE_FOR: Duration = Duration::from_secs(30);

/// How long after its latest occurrence a problem counts as recent. Even a slow scraper of metrics sees it in that time.
const RECENT_FOR: Duration = Duration::from_secs(10 * 60);

const PROBLEMS: &[&str] = &[
    "topic",
    "kind",
    "about",
    "count",
    "is_active",
    "is_recent",
    "ago",
    "since",
    "pid",
    "why",
    "description",
];

pub(super) fn add(reports: &Reports) {
    reports.add("problems", PROBLEMS, async |node, mut rows| {
        let home = home(&node);
        let mut problems = node.problems();
        ordered::sort_by_key(&mut problems, |problem| {
            Reverse((problem.is_lasting, problem.last_at))
        });
        for problem in problems {
            let ago = problem.last_at.elapsed();
            rows.push([
                problem.topic.name().into(),
                problem.kind.into(),
                problem.about.into(),
                problem.count.into(),
                (problem.is_lasting || ago < ACTIVE_FOR).into(),
                (problem.is_lasting || ago < RECENT_FOR).into(),
                ago.into(),
                problem.first_at.elapsed().into(),
                problem.serial.map(|serial| home.sibling(serial)).into(),
                text_cell(problem.why),
                text_cell(problem.description),
            ]);
        }
        rows
    });
}
