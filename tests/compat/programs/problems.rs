//! The reports and metrics of 0.1.3 about problems, timings and waits.

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_observer::Observer;

struct Till;

#[actor(name = "compat.till")]
impl Till {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn jam(&self) -> Result<(), &'static str> {
        Err("out of paper")
    }

    #[call]
    fn total(&self) -> u64 {
        7
    }

    #[call]
    async fn ask_self(&self, cx: &mut Cx<Self>) -> bool {
        matches!(cx.pid().total().await, Err(CallError::BadMessage(_)))
    }
}

const COLUMNS: [(&str, &str); 6] = [
    ("problems", "topic kind about count is_active is_recent ago since pid why description"),
    ("timings", "operation type method count failures sum le_0.0001 le_10"),
    ("waits", "pid type key method waits_for waits_for_key called waited"),
    ("keys", "pid key method rate"),
    ("events", "count key method is_supervised"),
    ("raft", "leader term version file_bytes"),
];

const METRICS: [&str; 7] = [
    "starlings_messages_lost_total",
    "starlings_calls_failed_total",
    "starlings_handler_duration_seconds_bucket",
    "starlings_call_duration_seconds_bucket",
    "starlings_method_crashes_total",
    "starlings_method_calls_failed_total",
    "starlings_tables_term",
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("shop@compat").start().await?;
    node.open_table::<u64, u64>("orders").await?;
    let till = node.spawn::<Till>(()).await?;
    assert!(till.ask_self().await?);
    till.jam()?;
    assert!(till.total().await.is_err());
    assert_eq!(node.counters().read().discarded, 1);
    assert!(node.tables().voters().members.iter().all(|member| member.lag.is_none()));
    assert_eq!(starlings_jobs::PoolError::Timeout.kind(), "Timeout");

    let lost = node.report(node.name(), Query::new("problems").filter("Discarded")).await?;
    assert_eq!(lost.cell(0, "about"), Some(&Cell::from("compat.till")));
    for (name, columns) in COLUMNS {
        let report = node.report(node.name(), name).await?;
        assert!(
            columns.split(' ').all(|column| report.columns.iter().any(|it| it == column)),
            "{name}"
        );
    }
    let metrics = Observer::new("127.0.0.1:0").start(&node).await?.metrics().await;
    assert!(METRICS.iter().all(|name| metrics.contains(&format!("\n{name}{{"))), "{metrics}");
    node.shutdown().await;
    Ok(())
}
