//! The reports `tree` and `events` describe what has happened to children.

use starlings::NodeBuilder;
use starlings::inspection::Query;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs, seeds};
use tokio::time::sleep;

struct Match;

#[actor(name = "match")]
impl Match {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn fail(&self) -> Fallible<()> {
        Err("no players".into())
    }
}

struct Scheduler;

#[actor(name = "scheduler")]
impl Scheduler {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn begin(&self, cx: &mut Cx<Self>) -> Option<AnyPid> {
        cx.start_child(spec_on::<Match>(Placement::Spread, ()).id("match")).await.ok()
    }
}

async fn start(builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.spawnable::<Match>().start().await?;
    node.ready().await;
    let scheduler = spec::<Scheduler>(()).cluster_name("scheduler");
    Supervisor::one_for_one().child(scheduler).start(&node).await?;
    Ok(node)
}

/// Returns a column of those rows of a report whose column `by` is `wanted`.
async fn cells(
    node: &Node,
    report: &str,
    [by, wanted, column]: [&str; 3],
) -> Fallible<Vec<String>> {
    let report = node.report(node.name(), Query::new(report)).await?;
    let rows = report.column(by).zip(report.column(column));
    Ok(rows.filter(|(it, _)| it.to_string() == wanted).map(|(_, it)| it.to_string()).collect())
}

#[test]
fn the_tree_has_owned_children_and_a_standby_has_no_restarts() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], start).await?;
        let [b] = world.start(["b"], start).await?;
        let alone = b.spawn::<Scheduler>(()).await?;
        for _ in 0..3 {
            a.names().get::<Scheduler>("scheduler").begin().await?;
            alone.begin().await?;
        }
        sleep(secs(60)).await;

        assert_eq!(cells(&a, "tree", ["type", "match", "depth"]).await?, ["3"; 3]);
        assert_eq!(cells(&b, "tree", ["type", "match", "depth"]).await?, ["2"; 3]);
        assert_eq!(cells(&b, "tree", ["type", "scheduler", "restarts"]).await?, ["0"; 2]);
        Ok(())
    });
}

#[test]
fn a_remote_failure_names_its_node_and_a_planned_move_is_no_failure() {
    seeds(2).run(async |world| {
        let [a] = world.start(["a"], start).await?;
        let [b] = world.start(["b"], start).await?;
        let mut matches = Vec::new();
        for _ in 0..4 {
            matches.extend(a.names().get::<Scheduler>("scheduler").begin().await?);
        }

        let remote = matches.iter().find(|pid| pid.node() == b.name()).unwrap();
        a.pid::<Match>(remote).fail()?;
        sleep(secs(1)).await;
        b.shutdown().await;
        sleep(secs(5)).await;

        let failures = cells(&a, "events", ["kind", "Failed", "why"]).await?;
        assert_eq!(failures, [format!("on {}: Error: no players", b.name())]);
        Ok(())
    });
}
