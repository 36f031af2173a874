//! Many durable actors do each operation at the same time, on each store.

use std::time::Duration;

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_redis::Redis;

use crate::common::{node_with, node_with_jobs};
use crate::servers::{PostgresServer, Process};

const ACTORS: i64 = 30;

#[derive(Default, Serialize, Deserialize)]
struct Till(i64);

#[actor(name = "test.till", durable = Strict)]
impl Till {
    #[call]
    fn add(&mut self, amount: i64) -> i64 {
        self.0 += amount;
        self.0
    }

    #[cast]
    fn receive(&mut self, amount: i64) {
        self.0 += amount;
    }

    #[call]
    fn decline(&mut self, cx: &mut Cx<Self>) -> Result<(), String> {
        self.pay(cx);
        Err("declined".to_owned())
    }

    #[call]
    fn pay(&mut self, cx: &mut Cx<Self>) {
        self.0 -= 1;
        cx.send(&safe(cx.node())).receive(1);
    }

    #[call]
    fn close(&mut self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }

    #[cast]
    fn pay_and_close(&mut self, cx: &mut Cx<Self>) {
        self.pay(cx);
        cx.clear_state();
    }

    /// Lets a till that has never run pay and close.
    #[call]
    fn delegate(&self, cx: &mut Cx<Self>) {
        let deputy = till(cx.node(), &format!("deputy of {}", cx.key()));
        cx.send(&deputy).pay_and_close();
    }

    #[call]
    fn pay_later(&self, delay: Duration, cx: &mut Cx<Self>) {
        cx.enqueue(cx.remind("pay", delay, &()));
    }

    #[call]
    fn cancel(&self, cx: &mut Cx<Self>) {
        cx.dequeue(cx.cancel_reminder("pay"));
    }

    #[call]
    fn due(&mut self, _reminder: Reminder, cx: &mut Cx<Self>) {
        self.pay_and_close(cx);
    }

    #[call]
    fn total(&self) -> i64 {
        self.0
    }
}

fn till(node: &Node, key: &str) -> Ref<Till> {
    node.keyed("tills").get(key)
}

fn safe(node: &Node) -> Ref<Till> {
    till(node, "safe")
}

/// Runs an operation at once on all the tills whose keys begin with `prefix`.
async fn at_once(node: &Node, prefix: &str, operation: impl AsyncFn(Ref<Till>) -> Fallible) {
    let tills = (0..ACTORS).map(|number| till(node, &format!("{prefix} {number}")));
    try_join_all(tills.map(|till| operation(till))).await.unwrap();
}

/// Waits until the safe has had this many payments for each till, and empties it.
async fn collect(node: &Node, payments: i64) -> Fallible {
    let expected = payments * ACTORS;
    until(DEADLINE, async || safe(node).total().await.is_ok_and(|total| total >= expected)).await?;
    assert_eq!(safe(node).add(-expected).timeout(DEADLINE).await?, 0);
    Ok(())
}

async fn check_operations(node: &Node) -> Fallible {
    let tills = Keyed::<Till>::default().into_child("tills");
    Supervisor::one_for_one().child(tills).start(node).await?;
    node.tables().ready().await?;

    // Each operation is the first of a new actor, and then a later one of an actor that has a state.
    at_once(node, "close", async |till| Ok(till.close().timeout(DEADLINE).await?)).await;
    at_once(node, "pay", async |till| Ok(till.pay().timeout(DEADLINE).await?)).await;
    at_once(node, "cast", async |till| Ok(till.pay_and_close()?)).await;
    at_once(node, "delegate", async |till| Ok(till.delegate().timeout(DEADLINE).await?)).await;
    collect(node, 3).await?;

    at_once(node, "decline", async |till| {
        assert!(till.decline().timeout(DEADLINE).await?.is_err());
        Ok(())
    })
    .await;
    at_once(node, "all", async |till| {
        for _ in 0..2 {
            assert_eq!(till.add(5).timeout(DEADLINE).idempotency_key("first").await?, 5);
        }
        till.receive(2)?;
        till.pay().timeout(DEADLINE).await?;
        assert!(till.decline().timeout(DEADLINE).await?.is_err());
        assert_eq!(till.total().timeout(DEADLINE).await?, 6);
        till.pay_and_close()?;
        assert_eq!(till.add(1).timeout(DEADLINE).await?, 1);
        Ok(till.close().timeout(DEADLINE).await?)
    })
    .await;
    collect(node, 2).await
}

async fn check_reminders(node: &Node) -> Fallible {
    let reminders = Reminders::new().deliver(|till: Ref<Till>, due| till.due(due));
    Supervisor::one_for_one().child(reminders.into_child()).start(node).await?;

    at_once(node, "remind", async |till| {
        till.pay_later(10 * DEADLINE).timeout(DEADLINE).await?;
        till.cancel().timeout(DEADLINE).await?;
        Ok(till.pay_later(Duration::from_millis(1)).timeout(DEADLINE).await?)
    })
    .await;
    collect(node, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn on_the_tables_thirty_actors_do_each_operation_at_once() -> Fallible {
    let folder = tempfile::tempdir()?;
    let config = TablesConfig::voters(["a@test"]).stored_in(folder.path().join("tables"));
    let node = Node::builder("a@test").tables(config).start().await?;
    check_operations(&node).await?;
    check_reminders(&node).await
}

#[tokio::test(flavor = "multi_thread")]
async fn on_postgres_thirty_actors_do_each_operation_at_once() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = node_with_jobs("a@test", &server.store()).await;
    check_operations(&node).await?;
    check_reminders(&node).await
}

#[tokio::test(flavor = "multi_thread")]
async fn on_redis_thirty_actors_do_each_operation_at_once() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = Redis::new(&format!("redis://{}", server.address))?;
    check_operations(&node_with("a@test", store).await).await
}
