//! Durable actors whose state is in a database.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::store::Store;
use starlings::supervision::SupervisorSpec;
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_redis::Redis;

use crate::common::{admin_of, listening, node_with, node_with_jobs};
use crate::servers::{PostgresServer, Process};

#[derive(Default, Serialize, Deserialize)]
struct Purse(i64);

#[actor(name = "test.purse", durable = Strict)]
impl Purse {
    #[call]
    fn pay(&mut self, to: Ref<Self>, cx: &mut Cx<Self>) {
        self.0 -= 1;
        cx.send(&to).receive();
    }

    #[cast]
    fn receive(&mut self) {
        self.0 += 1;
    }

    /// Sends a message that fails, one that changes no state, and one that is passed on to the first receiver.
    #[call]
    fn pay_in_three_ways(&self, cx: &mut Cx<Self>) {
        let late = cx.node().keyed::<Self>("late");
        cx.send(&late.get("b\0")).refuse();
        cx.send(&late.get("stateless")).ignore();
        cx.send(&late.get("relay")).pass_on(late.get("b\0"));
    }

    #[cast]
    fn refuse(&self) -> Result<(), String> {
        Err("refused".to_owned())
    }

    #[cast]
    fn ignore(&self) {}

    #[cast]
    fn pass_on(&mut self, to: Ref<Self>, cx: &mut Cx<Self>) {
        self.pay(to, cx);
    }

    /// Adds a coin, and passes it on when a reminder is due.
    #[call]
    fn pay_later(&mut self, to: String, cx: &mut Cx<Self>) {
        self.0 += 1;
        cx.enqueue(cx.remind("pay", Duration::from_millis(1), &to));
    }

    #[call]
    fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) {
        self.pay(purse(cx.node(), &reminder.read::<String>().unwrap()), cx);
        if self.0 == -5 {
            cx.dequeue(cx.cancel_reminder("pay"));
        }
    }

    /// Pays a coin at each occurrence, up to a debt of five.
    #[call]
    fn pay_regularly(&self, to: String, cx: &mut Cx<Self>) {
        cx.enqueue(cx.remind_every("pay", Duration::ZERO, Duration::from_millis(20), &to));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Diary(u32);

#[actor(name = "test.diary", durable = Strict)]
impl Diary {
    #[call]
    fn plan(&mut self, name: String, cx: &mut Cx<Self>) {
        self.0 += 1;
        cx.enqueue(cx.remind(&name, 10 * DEADLINE, &()));
    }

    #[call]
    fn due(&mut self, _reminder: Reminder) {
        self.0 -= 1;
    }

    #[call]
    fn close(&mut self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }

    #[call]
    fn close_between_plans(&mut self, cx: &mut Cx<Self>) {
        self.plan("before".to_owned(), cx);
        cx.clear_state();
        self.plan("after".to_owned(), cx);
    }
}

fn purse(node: &Node, key: &str) -> Ref<Purse> {
    node.keyed("purses").get(key)
}

fn purses() -> SupervisorSpec {
    Supervisor::one_for_one().child(Keyed::<Purse>::default().into_child("purses"))
}

fn reminders() -> SupervisorSpec {
    let reminders = Reminders::new().deliver(|purse: Ref<Purse>, it| purse.due(it));
    Supervisor::one_for_one().child(reminders.into_child())
}

async fn until_stored(node: &Node, key: &str, balance: i64) -> Fallible {
    let states = node.keyed::<Purse>("purses").saved::<Purse>();
    let is_stored = async || matches!(states.get(key).await, Ok(Some(it)) if it.0 == balance);
    Ok(until(DEADLINE, is_stored).await?)
}

/// Pays a coin to a purse of the kind `late`, always with the same request ID.
async fn pay_late_purse(node: &Node) -> Fallible {
    let to = || node.keyed::<Purse>("late").get("b");
    let attempt = async || purse(node, "a").pay(to()).idempotency_key("1").await.is_ok();
    Ok(until(DEADLINE, attempt).await?)
}

/// Leaves a message and a request ID in the store.
pub(crate) async fn begin_payment(store: impl Store) -> Fallible {
    let node = node_with("first@test", store).await;
    purses().start(&node).await?;
    pay_late_purse(&node).await?;
    node.shutdown().await;
    Ok(())
}

/// Checks that the message of `begin_payment` arrives before its sender is asked to start, and that the request ID is known.
pub(crate) async fn complete_payment(store: impl Store) -> Fallible {
    complete_payment_on(node_with("second@test", store).await).await
}

pub(crate) async fn complete_payment_on(node: Node) -> Fallible {
    purses().child(Keyed::<Purse>::default().into_child("late")).start(&node).await?;
    let late = node.keyed::<Purse>("late").saved::<Purse>();
    until(DEADLINE, async || matches!(late.get("b").await, Ok(Some(Purse(1))))).await?;
    pay_late_purse(&node).await?;
    until_stored(&node, "a", -1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn on_redis_a_send_and_a_request_id_outlast_the_node_and_the_server() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = Redis::new(&format!("redis://{}", server.address))?;
    begin_payment(store.clone()).await?;
    server.restart().await;
    complete_payment(store).await
}

/// Sequence: Redis fills up before the receivers' node has joined, and before any of them has a record.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_redis_delivers_its_backlog_and_lets_keys_be_deleted() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = Redis::new(&format!("redis://{}", server.address))?;
    let sender = node_with("sender@test", store.clone()).await;
    purses().start(&sender).await?;
    purse(&sender, "a").pay_in_three_ways().timeout(DEADLINE).idempotency_key("1").await?;
    sender.shutdown().await;
    let mut admin = admin_of(&server).await;
    redis::cmd("CONFIG").arg(("SET", "maxmemory", 1)).exec_async(&mut admin).await?;

    let node = listening("receiver@test").store(store.clone()).start().await?;
    purses().child(Keyed::<Purse>::default().into_child("late")).start(&node).await?;
    let (tables, late) = (node.tables(), node.keyed::<Purse>("late").saved::<Purse>());
    until(DEADLINE, async || matches!(late.get("b\0").await, Ok(Some(Purse(1))))).await?;
    let waiting = async || tables.waiting_messages(9, |_| true).await.unwrap();
    until(DEADLINE, async || matches!(&*waiting().await, [last] if last.attempts > 1)).await?;

    assert!(waiting().await[0].discard().await?);
    assert_eq!(tables.forget_idempotency_keys("purses", 9).await?, 1);
    assert!(store.gauges().await?.contains(&("max_memory_bytes".to_owned(), 1)));
    Ok(())
}

/// Sequence: a call's send is refused for lack of room, and its actor then consumes a message.
#[tokio::test(flavor = "multi_thread")]
async fn on_a_full_redis_a_refused_commit_passes_with_a_later_delivery() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = Redis::new(&format!("redis://{}", server.address))?;
    begin_payment(store.clone()).await?;
    let mut admin = admin_of(&server).await;
    redis::cmd("CONFIG").arg(("SET", "maxmemory", 1)).exec_async(&mut admin).await?;

    let node = node_with("second@test", store).await;
    purses().child(Keyed::<Purse>::default().into_child("late")).start(&node).await?;
    node.keyed::<Purse>("late").get("b").pay(purse(&node, "a")).timeout(DEADLINE).await?;
    until_stored(&node, "a", 0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn on_postgres_a_deleted_idempotency_key_lets_its_call_run_again() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = node_with("a@test", server.store()).await;
    purses().start(&node).await?;
    pay_late_purse(&node).await?;
    let gauges = server.store().gauges().await?;
    assert!(gauges.iter().any(|(name, bytes)| name == "durable_rows_bytes" && *bytes > 0));

    assert_eq!(node.tables().forget_idempotency_keys("purses", 9).await?, 1);
    pay_late_purse(&node).await?;
    until_stored(&node, "a", -2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn on_postgres_a_strict_clear_state_cancels_only_the_actors_own_reminders() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = node_with_jobs("a@test", &server.store()).await;
    let reminders = Reminders::new().deliver(|diary: Ref<Diary>, due| diary.due(due));
    let diaries = Keyed::<Diary>::default().into_child("diaries");
    Supervisor::one_for_one().child(reminders.into_child()).child(diaries).start(&node).await?;

    let diaries = node.keyed::<Diary>("diaries");
    for key in ["a", "a\0", "b"] {
        for name in ["x".to_owned(), "y".repeat(128)] {
            diaries.get(key).plan(name).timeout(DEADLINE).await?;
        }
    }
    diaries.get("a").close().timeout(DEADLINE).await?;
    assert_eq!(server.number("select count(*) from starlings.jobs").await, 4);

    diaries.get("b").close_between_plans().timeout(DEADLINE).await?;
    assert_eq!(server.number("select count(*) from starlings.jobs").await, 3);
    assert_eq!(
        server.number("select count(*) from starlings.jobs where key like '%after'").await,
        1
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn on_postgres_a_reminder_commits_with_the_state() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = node_with_jobs("a@test", &server.store()).await;
    purses().start(&node).await?;
    reminders().start(&node).await?;
    let pay = async || purse(&node, "a").pay_later("b".into()).idempotency_key("1").await.is_ok();
    until(DEADLINE, pay).await?;
    until_stored(&node, "b", 1).await?;
    until_stored(&node, "a", 0).await?;

    purse(&node, "a").pay_regularly("b".into()).await?;
    let queue = node.queue(Reminders::QUEUE);
    let has_ended =
        async || queue.jobs(starlings_jobs::JobFilter::All).await.is_ok_and(|jobs| jobs.is_empty());
    until(DEADLINE, has_ended).await?;
    until_stored(&node, "b", 6).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reminders_in_postgres_refuse_to_start_for_a_state_in_redis() -> Fallible {
    let Some(postgres) = PostgresServer::start().await else { return Ok(()) };
    let Some(redis) = Process::durable_redis().await else { return Ok(()) };
    let builder = Node::builder("a@test").store(Redis::new(&format!("redis://{}", redis.address))?);
    let node = builder.jobs_in(postgres.store()).start().await?;
    let error = reminders().start(&node).await.unwrap_err();
    assert!(error.to_string().contains("cannot span two stores"), "{error}");
    Ok(())
}

/// Starts a node whose tables have what `begin_payment` stores.
async fn begin_payment_in_tables(config: TablesConfig) -> Fallible<Node> {
    let node = Node::builder("a@test").tables(config).start().await?;
    purses().start(&node).await?;
    pay_late_purse(&node).await?;
    Ok(node)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_and_a_request_id_outlast_a_backup_and_its_restore() -> Fallible {
    let folder = tempfile::tempdir()?;
    let backup = folder.path().join("backup");
    let config = TablesConfig::voters(["a@test"]).in_memory();
    let node = begin_payment_in_tables(config.clone()).await?;
    node.tables().backup(&backup).await?;
    node.shutdown().await;
    assert!(std::fs::read(&backup)?.starts_with(b"starlings-backup\x02"), "0.1.4 must refuse it");

    let config = config.stored_in(folder.path().join("tables"));
    config.restore("a@test", &backup).await?;
    complete_payment_on(Node::builder("a@test").tables(config).start().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_all_to_carries_a_send_and_a_request_id_to_postgres() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = begin_payment_in_tables(TablesConfig::alone().in_memory()).await?;
    node.tables().copy_all_to(server.store()).await?;
    node.shutdown().await;
    complete_payment(server.store()).await
}
