//! Lost messages, failed calls and errors are counted, become events, and appear in the metrics.

use std::time::Duration;

use starlings::prelude::*;
use starlings_observer::Observer;
use starlings_runtime::service::Topic;
use tokio::time::timeout;

use crate::diagnosed::{
    KIND, Till, TillMessage, TillMethods as _, host_tills, own_problems, problem, row_where, text,
    two_nodes,
};
use crate::prometheus::value;

// promise: observer.problems: The messages that were in the mailbox of an actor when it exited are counted, as are
// dropped messages, failed calls and logged errors.
#[tokio::test]
async fn the_messages_of_a_killed_actor_are_counted_wherever_they_waited() {
    let node = Node::builder("a@h").start().await.unwrap();
    let till = node.spawn::<Till>(()).await.unwrap();
    // 20 messages are postponed, 300 are in the batch that the actor has taken, and 4,000 in its mailbox.
    (0..20).for_each(|_| till.refund().unwrap());
    till.hang().unwrap();
    (0..300).for_each(|_| till.ring().unwrap());
    row_where(&node, "actors", |row| text(row, "method") == "hang").await;
    (0..4000).for_each(|_| till.ring().unwrap());
    node.kill(&till);

    let lost = problem(&node, "Discarded", 4320).await;
    assert_eq!([text(&lost, "about"), text(&lost, "why")], ["shop.till", "exit reason: Killed"]);
    assert_eq!(node.counters().read().discarded, 4320);
    row_where(&node, "events", |row| row["count"] == 4320_u64.into()).await;
    let failure = row_where(&node, "events", |row| text(row, "kind") == "Killed").await;
    assert_eq!(text(&failure, "method"), "hang");
    let metrics = Observer::new("127.0.0.1:0").start(&node).await.unwrap().metrics().await;
    assert_eq!(value(&metrics, "starlings_messages_lost_total", "Discarded"), 4320.0);
    assert_eq!(value(&metrics, "starlings_method_crashes_total", "\"hang\""), 1.0);
}

#[tokio::test]
async fn failed_calls_are_counted_once_on_the_node_of_the_caller() {
    let [a, b] = two_nodes().await;
    let till = b.spawn::<Till>(()).await.unwrap();
    let remote = a.pid::<Till>(till.any());
    till.hang().unwrap();
    let soon = Duration::from_millis(10);
    assert_eq!(remote.total().timeout(soon).await, Err(CallError::Timeout));
    assert_eq!(text(&problem(&a, "Timeout", 1).await, "about"), "shop.till::total");

    let waiting = till.total().send();
    b.kill(&till);
    assert!(matches!(waiting.await, Err(CallError::Down(_))));
    assert_eq!(till.total().await, Err(CallError::NoProc));
    problem(&b, "Down", 1).await;
    problem(&b, "NoProc", 1).await;
    assert_eq!(own_problems(&a).await.len(), 1);

    let nobody = a.names().get::<Till>("nobody").total().timeout(soon).await;
    assert!(matches!(nobody, Err(RefError::Unavailable(_))));
    assert!(text(&problem(&a, "Unavailable", 1).await, "why").starts_with("nobody: "));
}

#[tokio::test]
async fn casts_that_never_reach_their_actor_are_counted() {
    let [a, b] = two_nodes().await;
    let till = b.spawn::<Till>(()).await.unwrap();
    let remote = a.pid::<Till>(till.any());
    let exited = b.monitor(&till);
    b.kill(&till);
    exited.await;
    (0..3).for_each(|_| remote.ring().unwrap());
    assert_eq!(text(&problem(&b, "NoActor", 3).await, "about"), "shop.till");

    b.shutdown().await;
    row_where(&a, "node", |row| row["peers"] == 0_u64.into()).await;
    let accepted = (0..5).filter(|_| remote.ring().is_ok()).count();
    assert_eq!(text(&problem(&a, "NoConnection", accepted as u64).await, "about"), "b@h");
}

#[tokio::test]
async fn calls_that_follow_their_key_to_another_instance_are_no_problem() {
    let nodes = two_nodes().await;
    host_tills(&nodes).await;
    let [a, b] = nodes;
    let tills = a.keyed::<Till>(KIND);
    let call_all = async || {
        for key in (0..40).map(|number| number.to_string()) {
            tills.get(&key).total().await.unwrap();
            tills.passivate(&key).await.unwrap();
            tills.via(&key).call(Pid::total).await.unwrap();
            tills.get(&key).ring().unwrap();
        }
    };
    call_all().await;
    tokio::join!(b.shutdown(), call_all());
    assert_eq!(own_problems(&a).await, []);
}

#[tokio::test]
async fn a_file_that_cannot_be_saved_is_an_active_error_with_its_cause() {
    let folder = tempfile::tempdir().unwrap();
    let [rows, entries] = ["rows", "entries"].map(|name| folder.path().join(name));
    let tables = TablesConfig::alone().stored_in(&rows);
    let node = Node::builder("a@h").tables(tables).start().await.unwrap();
    let table = node.open_table::<u32, u32>("stock").await.unwrap();
    let cache = node.open_cache("prices").stored_in(&entries).await.unwrap();
    table.put(&1, &7).await.unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();

    std::fs::remove_file(&rows).unwrap();
    std::fs::remove_file(&entries).unwrap();
    std::fs::write(&entries, "another file").unwrap();
    cache.put("tea", &7).unwrap();
    node.task(async move { table.put(&1, &8).await });

    for (kind, cause) in [("TablesNotSaved", "moved or removed"), ("CacheNotSaved", "another file")]
    {
        let error = row_where(&node, "problems", |row| text(row, "kind") == kind).await;
        assert!(text(&error, "why").contains(cause), "{error:?}");
        let event = row_where(&node, "events", |row| text(row, "kind") == kind).await;
        assert!(text(&event, "why").contains(cause), "{event:?}");
    }
    let metrics = observing.metrics().await;
    assert_eq!(value(&metrics, "starlings_errors_active", "TablesNotSaved"), 1.0);
    assert_eq!(value(&metrics, "starlings_cache_unsaved_changes", "prices"), 1.0);
}

#[tokio::test]
async fn calls_that_end_by_a_timeout_of_the_caller_are_counted_and_timed() {
    let node = Node::builder("a@h").start().await.unwrap();
    host_tills(std::slice::from_ref(&node)).await;
    let till = node.spawn::<Till>(()).await.unwrap();
    let soon = Duration::from_millis(10);
    timeout(soon, till.count(crate::DEADLINE)).await.unwrap_err();
    let by_key = node.keyed::<Till>(KIND).get("one").count(crate::DEADLINE);
    timeout(soon, by_key).await.unwrap_err();
    drop(till.count(soon).timeout(crate::DEADLINE).send());

    assert_eq!(text(&problem(&node, "Abandoned", 2).await, "about"), "shop.till::count");
    row_where(&node, "timings", |row| {
        text(row, "operation") == "call" && row["count"] == 2_u64.into()
    })
    .await;
}

#[tokio::test]
async fn casts_and_broadcasts_that_the_send_queue_refuses_are_counted() {
    let [a, b] = two_nodes().await;
    let till = b.spawn::<Till>(()).group("tills").await.unwrap();
    row_where(&a, "groups", |row| text(row, "group") == "tills").await;
    let long = || "x".repeat(500_000);
    // This thread does not yield, so the queue can only grow.
    let remote = a.pid::<Till>(till.any());
    let refused = (0..200).filter(|_| remote.print(long()).is_err()).count();
    let broadcast = || a.groups().cast_all::<Till>("tills", &TillMessage::Print { text: long() });
    let missed = (0..200).filter(|_| broadcast() == Ok(0)).count();
    problem(&a, "SendQueueFull", refused as u64).await;
    problem(&a, "BroadcastMissed", missed as u64).await;
}

#[tokio::test]
async fn a_broadcast_that_finds_no_member_is_counted() {
    let [a, b] = two_nodes().await;
    let till = b.spawn::<Till>(()).group("tills").await.unwrap();
    row_where(&a, "groups", |row| text(row, "group") == "tills").await;
    // This thread does not yield, so the member leaves before the broadcast arrives.
    let message = TillMessage::Print { text: String::new() };
    assert_eq!(a.groups().cast_all::<Till>("tills", &message), Ok(1));
    b.groups().leave("tills", &till).unwrap();
    problem(&b, "NoMember", 1).await;
}

#[remote(name = "shop.render")]
fn render() {}

#[tokio::test]
async fn failed_calls_of_functions_and_pools_and_to_invalid_keys_are_counted() {
    let [a, b] = two_nodes().await;
    a.on(b.name()).run(render, ()).await.unwrap_err();
    assert_eq!(text(&problem(&a, "NotRunnable", 1).await, "about"), "shop.render");
    let pool = starlings_jobs::Jobs::pool(&a, "nowhere");
    let error = pool.run(render, ()).timeout(Duration::from_millis(10)).await.unwrap_err();
    assert!(text(&problem(&a, error.kind(), 1).await, "why").starts_with("pool nowhere: "));
    a.keyed::<Till>(KIND).get("k".repeat(5000)).total().await.unwrap_err();
    problem(&a, "BadAddress", 1).await;
}

#[remote(name = "shop.wait")]
async fn wait() {
    std::future::pending::<()>().await;
}

#[tokio::test]
async fn dropped_function_pool_and_via_calls_are_counted_once() {
    let node = Node::builder("a@h").start().await.unwrap();
    host_tills(std::slice::from_ref(&node)).await;
    let soon = Duration::from_millis(10);
    timeout(soon, node.on(node.name()).run(wait, ())).await.unwrap_err();
    let pool = starlings_jobs::Jobs::pool(&node, "nowhere");
    timeout(soon, pool.run(render, ())).await.unwrap_err();
    // These two calls are dropped while they wait for an instance.
    let by_name = node.names().via::<Till>("nobody");
    timeout(soon, by_name.call(|till| till.total())).await.unwrap_err();
    let unhosted = node.keyed::<Till>("nowhere").via("one");
    timeout(soon, unhosted.call(|till| till.total())).await.unwrap_err();
    // This one is dropped after it was sent.
    let hosted = node.keyed::<Till>(KIND).via("one");
    hosted.call(|till| till.total()).await.unwrap();
    timeout(soon, hosted.call(|till| till.count(crate::DEADLINE))).await.unwrap_err();

    let problems = node.problems();
    let calls = problems.iter().filter(|problem| problem.topic == Topic::Calls);
    let counted = calls.map(|problem| (problem.kind, problem.about.as_str(), problem.count));
    let subjects = ["shop.wait", "shop.render", "nobody", "shop.till", "shop.till::count"];
    assert_eq!(Vec::from_iter(counted), subjects.map(|about| ("Abandoned", about, 1)));
}

struct Narrow(u64);

#[actor(capacity = 1, overflow = Wait)]
impl Narrow {
    fn init() -> Self {
        Self(0)
    }

    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_sent_and_never_awaited_still_waits_for_room() {
    let node = Node::builder("a@h").start().await.unwrap();
    let narrow = node.spawn::<Narrow>(()).await.unwrap();
    (0..3).for_each(|_| drop(narrow.add().send()));
    // The paused clock advances only when no task has work left.
    timeout(Duration::from_secs(1), std::future::pending::<()>()).await.unwrap_err();
    assert_eq!(narrow.add().await, Ok(4));
}
