//! A service reads the node's timings, and limits its own log lines, as in 0.1.7.

use std::time::Duration;

use starlings::prelude::*;
use starlings::runtime::service::{
    BUCKET_BOUNDS, LogLimit, LogLine, LogRate, TimingRow, TimingSummary,
};

/// Names every field, both in a pattern and in a literal.
fn without_failures(summary: TimingSummary) -> TimingSummary {
    let TimingSummary { operation, type_name, method, is_built_in, buckets, sum, failures: _ } =
        summary;
    let (operation, is_built_in, sum): (&'static str, bool, Duration) =
        (operation, is_built_in, sum);
    let [type_name, method]: [Option<&'static str>; 2] = [type_name, method];
    let buckets: [u64; 12] = buckets;
    TimingSummary { operation, type_name, method, is_built_in, buckets, sum, failures: 0 }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let timing = node.timing("export");
    timing.sample().ok_or("the first operation is sampled")?.finish();
    timing.note_failure();

    let summaries: Vec<TimingSummary> = node.read_timings();
    let export =
        summaries.iter().find(|summary| summary.operation == "export").ok_or("no summary")?;
    assert_eq!((export.type_name, export.method, export.failures), (None, None, 1));
    assert_eq!(export.buckets.len(), BUCKET_BOUNDS.len() + 1);
    assert_eq!(without_failures(export.clone()).buckets.iter().sum::<u64>(), 1);

    let rows: Vec<TimingRow> = node.read_timing_rows();
    let row = rows.iter().find(|row| row.summary.operation == "export").ok_or("no row")?;
    assert!(!row.is_for_events);

    let limit = LogLimit::default();
    for (rate, topic) in [(LogRate::INCIDENT, "incident"), (LogRate::CONDITION, "condition")] {
        assert!(matches!(limit.admit(rate, topic, "disk"), Some(LogLine { omitted: None })));
        assert!(limit.admit(rate, topic, "disk").is_none());
    }
    assert!((0..2).all(|_| node.admit_log_line(LogRate::BURST, "burst", "disk").is_some()));

    tokio::time::advance(Duration::from_secs(3600)).await;
    let line = limit.admit(LogRate::INCIDENT, "incident", "disk").ok_or("no line")?;
    assert_eq!(line.omitted.map(u64::from), Some(1));

    node.shutdown().await;
    Ok(())
}
