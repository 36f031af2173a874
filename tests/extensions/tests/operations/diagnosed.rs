//! An actor whose methods cause the faults that reports must explain. The observer's tests use this file too.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;

pub(crate) const KIND: &str = "tills";

/// One row of a report, by the names of its columns.
pub(crate) type Row = BTreeMap<String, Cell>;

pub(crate) struct Till {
    is_open: bool,
}

#[actor(name = "shop.till")]
impl Till {
    fn init() -> Self {
        Self { is_open: false }
    }

    #[call]
    fn total(&self) -> u64 {
        7
    }

    #[cast]
    fn ring(&self) {}

    #[cast]
    fn print(&self, text: String) {
        drop(text);
    }

    #[cast(when = is_open)]
    fn refund(&self) {}

    #[cast]
    async fn hang(&self) {
        std::future::pending::<()>().await;
    }

    #[call]
    async fn count(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    #[cast]
    fn jam(&self, why: String) -> Result<(), String> {
        Err(why)
    }

    /// Awaits a call to another till.
    #[call]
    async fn ask(&self, other: Pid<Self>) -> Result<u64, CallError> {
        other.total().timeout(DEADLINE).await
    }

    /// Awaits a call to the first key, whose till does the same with the remaining keys.
    #[call]
    async fn settle(&self, mut keys: Vec<String>, cx: &mut Cx<Self>) -> Result<(), RefError> {
        if keys.is_empty() {
            return Ok(());
        }
        let next = cx.node().keyed::<Self>(KIND).get(keys.remove(0));
        next.settle(keys).timeout(DEADLINE).await?
    }

    /// Awaits a call to itself in a task.
    #[call]
    fn ask_in_task(&self, reply: Reply<Result<u64, CallError>>, cx: &mut Cx<Self>) {
        let call = cx.pid().total().into_future();
        cx.task(async move { reply.send(call.await) });
    }
}

impl Till {
    const fn is_open(&self) -> bool {
        self.is_open
    }
}

/// Lets each node host tills, and waits until they own equally many shards.
pub(crate) async fn host_tills(nodes: &[Node]) {
    for node in nodes {
        let tills = Keyed::<Till>::by(|_| ()).shards(8).into_child(KIND);
        Supervisor::one_for_one().child(tills).start(node).await.unwrap();
    }
    let share = Cell::from(8 / nodes.len());
    for node in nodes {
        row_where(node, "keyed", |row| row["shards"] == share && row["moving"] == 0_u64.into())
            .await;
    }
}

/// Returns a key whose till runs on this node.
pub(crate) async fn key_on(node: &Node) -> String {
    for key in (0..).map(|number| format!("k{number}")) {
        if node.keyed::<Till>(KIND).get(&key).pid().await.unwrap().any().node() == node.name() {
            return key;
        }
    }
    unreachable!("the keys do not run out")
}

pub(crate) async fn rows(node: &Node, report: impl Into<Query>) -> Vec<Row> {
    let report = node.report(node.name(), report.into().limit(10_000)).await.unwrap();
    let columns = || report.columns.iter().cloned();
    report.rows.iter().map(|row| columns().zip(row.iter().cloned()).collect()).collect()
}

/// Waits until a report has a row that fits, and returns it.
pub(crate) async fn row_where(node: &Node, report: &str, fits: impl Fn(&Row) -> bool) -> Row {
    let deadline = tokio::time::Instant::now() + DEADLINE;
    let mut polls = tokio::time::interval(Duration::from_millis(20));
    loop {
        let all = rows(node, report).await;
        if let Some(row) = all.iter().find(|row| fits(row)) {
            return row.clone();
        }
        assert!(polls.tick().await < deadline, "no row of {report} fits: {all:#?}");
    }
}

/// Waits until a node has counted a kind of problem this often, and returns its row.
pub(crate) async fn problem(node: &Node, kind: &str, count: u64) -> Row {
    row_where(node, "problems", |row| row["kind"] == kind.into() && row["count"] == count.into())
        .await
}

/// Returns the problems of a node that the page shows as findings.
pub(crate) async fn own_problems(node: &Node) -> Vec<Row> {
    let mut all = rows(node, "problems").await;
    all.retain(|row| row["topic"] != "internal".into());
    all
}

pub(crate) fn text<'a>(row: &'a Row, column: &str) -> &'a str {
    if let Cell::Text(text) = &row[column] { text } else { "" }
}
