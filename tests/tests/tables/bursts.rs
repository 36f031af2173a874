//! More writers than a node has room for.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::VALUE_BYTES_MAX;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::group::{Group, agreed, numbers, put};

async fn put_all(node: &Node, count: u64) -> JoinSet<Result<(), TableError>> {
    let table = numbers(node).await;
    let write = |key| {
        let table = table.clone();
        async move { table.put(&key, &0).await }
    };
    (0..count).map(write).collect()
}

// promise: table.burst
#[tokio::test(start_paused = true)]
async fn a_burst_of_ten_times_the_window_waits_and_is_committed() {
    let group = Group::of_three().await;
    let [_, node, _] = group.by_role();
    put(&node, 0, 0).await;
    group.silence(&node);
    let writes = put_all(&node, 10_240).await;
    sleep(Duration::from_secs(2)).await;
    group.heal(&node).await;
    writes.join_all().await.into_iter().for_each(Result::unwrap);
    assert_eq!(agreed(&node).await.len(), 10_240);
}

#[tokio::test(start_paused = true)]
async fn small_writes_do_not_overtake_a_large_one_that_waits_for_room() {
    let group = Group::of_three().await;
    let [_, node, _] = group.by_role();
    let texts = node.open_table::<u64, String>("texts").await.unwrap();
    texts.put(&0, &String::new()).await.unwrap();
    group.silence(&node);
    // Leaves room for some small writes, and not for the large one.
    let earlier = put_all(&node, 1000).await;
    let mut writes = JoinSet::new();
    for text in ["x".repeat(VALUE_BYTES_MAX - 100), "last".to_owned()] {
        let texts = texts.clone();
        sleep(Duration::from_millis(100)).await;
        writes.spawn(async move { texts.put(&0, &text).await });
    }
    sleep(Duration::from_millis(100)).await;
    group.heal(&node).await;
    for outcome in earlier.join_all().await.into_iter().chain(writes.join_all().await) {
        outcome.unwrap();
    }
    assert!(texts.get(&0).unwrap().is_some_and(|text| text == "last"));
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_a_long_queue_fails_as_a_whole_and_frees_its_room() {
    let group = Group::of_three().await;
    let [_, node, _] = group.by_role();
    put(&node, 0, 0).await;
    group.cut_off(&node).await;
    let began = Instant::now();
    for outcome in put_all(&node, 10_240).await.join_all().await {
        assert!(
            matches!(outcome, Err(TableError::NoQuorum(_) | TableError::Overloaded)),
            "{outcome:?}"
        );
    }
    assert!(began.elapsed() < Duration::from_secs(12));
    group.heal(&node).await;
    assert_eq!(agreed(&node).await, [(0, 0)]);
    put_all(&node, 2048).await.join_all().await.into_iter().for_each(Result::unwrap);
}
