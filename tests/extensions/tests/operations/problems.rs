//! Lost messages and failed calls are counted.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, alone, paused};
use starlings_runtime::internal::services::Topic;
use tokio::time::timeout;

use crate::diagnosed::{
    KIND, Till, TillMessage, TillMethods as _, host_tills, own_problems, problem, row_where, text,
};

#[tokio::test(start_paused = true)]
async fn failed_calls_are_counted_once_on_the_node_of_the_caller() {
    let [a, b] = paused::pair().await;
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

#[tokio::test(start_paused = true)]
async fn the_error_says_whether_a_name_is_absent_or_a_group_is_empty() {
    let node = Node::local().await.unwrap();
    let absent = node.names().get::<Till>("nobody");
    let empty = node.groups().get::<Till>("tills", starlings::groups::Pick::Random);

    for (till, cause) in [(absent, "no running actor has this name"), (empty, "group is empty")] {
        let error = till.total().await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
        assert_eq!(till.pid().await.unwrap_err(), error);
    }
}

#[tokio::test(start_paused = true)]
async fn casts_that_never_reach_their_actor_are_counted() {
    // A node accepts casts for a lost peer only if it knows the peer's address.
    let network = MemoryNetwork::default();
    let a = paused::builder(&network, "a").start().await.unwrap();
    let b = paused::builder(&network, "b").start().await.unwrap();
    a.connect_to("b@h").at("memory:b").await.unwrap();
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

#[tokio::test(start_paused = true)]
async fn calls_that_follow_their_key_to_another_instance_are_no_problem() {
    let nodes = paused::pair().await;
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

#[tokio::test(start_paused = true)]
async fn calls_that_end_by_a_timeout_of_the_caller_are_counted_and_timed() {
    let node = alone().await;
    host_tills(std::slice::from_ref(&node)).await;
    let till = node.spawn::<Till>(()).await.unwrap();
    let soon = Duration::from_millis(10);
    timeout(soon, till.count(DEADLINE)).await.unwrap_err();
    let by_key = node.keyed::<Till>(KIND).get("one").count(DEADLINE);
    timeout(soon, by_key).await.unwrap_err();
    drop(till.count(soon).timeout(DEADLINE).send());

    assert_eq!(text(&problem(&node, "Abandoned", 2).await, "about"), "shop.till::count");
    row_where(&node, "timings", |row| {
        text(row, "operation") == "call" && row["count"] == 2_u64.into()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn casts_and_broadcasts_that_the_send_queue_refuses_are_counted() {
    let [a, b] = paused::pair().await;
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

#[tokio::test(start_paused = true)]
async fn a_broadcast_that_finds_no_member_is_counted() {
    let [a, b] = paused::pair().await;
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

#[tokio::test(start_paused = true)]
async fn failed_calls_of_functions_and_pools_and_to_invalid_keys_are_counted() {
    let [a, b] = paused::pair().await;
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

#[tokio::test(start_paused = true)]
async fn dropped_function_pool_and_via_calls_are_counted_once() {
    let node = alone().await;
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
    timeout(soon, hosted.call(|till| till.count(DEADLINE))).await.unwrap_err();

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
    let node = alone().await;
    let narrow = node.spawn::<Narrow>(()).await.unwrap();
    (0..3).for_each(|_| drop(narrow.add().send()));
    // The paused clock advances only when no task has work left.
    timeout(Duration::from_secs(1), std::future::pending::<()>()).await.unwrap_err();
    assert_eq!(narrow.add().await, Ok(4));
}
