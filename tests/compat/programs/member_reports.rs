//! The reports and the metrics of 0.1.6 about members of groups, residents and idempotency keys.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::inspection::{Cell, Query};
use starlings::keyed::KeyedError;
use starlings::prelude::*;
use starlings::until;
use starlings_observer::Observer;
use starlings_tables::durable::Control;

const DEADLINE: Duration = Duration::from_secs(60);

const COLUMNS: [(&str, &str); 3] = [
    ("group_members", "pid node"),
    ("residents", "kind id state pid failures last_error"),
    ("idempotency_keys", "bytes bytes_max"),
];

const METRICS: [&str; 2] =
    ["starlings_idempotency_keys_bytes", "starlings_idempotency_keys_limit_bytes"];

struct Import;

#[actor(name = "member_reports.import")]
impl Import {
    fn init(_file: String) -> Self {
        Self
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter(u64);

#[actor(name = "member_reports.counter", durable = Strict)]
impl Counter {
    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("a@localhost").listen("127.0.0.1:0").cookie("reports");
    let node = node.tables(["a@localhost"]).start().await?;
    Supervisor::one_for_one()
        .child(Keyed::<Import>::residents().into_child("imports"))
        .child(Keyed::<Counter>::default().into_child("counters"))
        .start(&node)
        .await?;

    node.spawn::<Import>("a.csv".to_owned()).group("importers").await?;
    let members = node.report(node.name(), Query::new("group_members").filter("importers")).await?;
    assert_eq!(members.rows.len(), 1);

    node.keyed::<Import>("imports").start("b", "b.csv".to_owned()).await?;
    let is_running = async || {
        let residents = node.report(node.name(), "residents").await;
        residents.is_ok_and(|residents| residents.cell(0, "state") == Some(&Cell::from("running")))
    };
    until(DEADLINE, is_running).await?;
    assert_eq!(KeyedError::BadArguments(String::new()).kind(), "BadArguments");

    let counter = node.keyed::<Counter>("counters").get("k");
    assert_eq!(counter.add().timeout(DEADLINE).idempotency_key("1").await?, 1);

    for (name, columns) in COLUMNS {
        let report = node.report(node.name(), name).await?;
        for column in columns.split(' ') {
            assert!(report.columns.iter().any(|found| found == column), "{name} lacks {column}");
        }
    }
    let metrics = Observer::new("127.0.0.1:0").start(&node).await?.metrics().await;
    assert!(METRICS.iter().all(|name| metrics.contains(&format!("\n{name}{{"))), "{metrics}");

    let forgotten = Control::forget_keys_on(&node, node.name(), "counters", 10, DEADLINE).await?;
    assert_eq!(forgotten, Ok(1));
    node.shutdown().await;
    Ok(())
}
