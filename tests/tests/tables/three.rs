//! Three voters: what transactions and reads promise, also in a partition.

use std::time::Duration;

use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings::tables::{Cause, Unsettled};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::group::{Group, add, agreed, assert_fails, numbers, put, short};

// promise: table.serial
#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_add_to_one_row_and_each_sum_is_given_once() {
    let (group, mut adders) = (Group::of_three().await, JoinSet::new());
    for node in [group.nodes.clone(), group.nodes.clone()].concat() {
        adders.spawn(async move {
            let (table, mut sums) = (numbers(&node).await, Vec::new());
            while sums.len() < 50 {
                match add(&node, &table, 0).await {
                    Err(TableError::Contended) => {}
                    sum => sums.push(sum.unwrap()),
                }
            }
            sums
        });
    }
    let mut sums = adders.join_all().await.concat();
    sums.sort_unstable();
    assert_eq!(sums, (1..=300).collect::<Vec<_>>());
}

/// Goal: no write skew, and no phantom. Each node adds a row of its own if a range is empty.
// promise: table.serial
#[tokio::test(start_paused = true)]
async fn a_row_that_comes_into_a_range_is_a_conflict() {
    let group = Group::of_three().await;
    for from in (0..200).step_by(10) {
        let mut claims = JoinSet::new();
        for (key, node) in (from..).zip(group.nodes.clone()) {
            let table = numbers(&node).await;
            claims.spawn(async move {
                let claim = node.transaction(|tx| match tx.range(&table, from..from + 10)?[..] {
                    [] => tx.put(&table, &key, &0).map(|()| 1),
                    _ => Ok(0),
                });
                claim.await.unwrap()
            });
        }
        assert_eq!(claims.join_all().await.iter().sum::<u32>(), 1);
    }
    assert_eq!(agreed(&group.nodes[0]).await.len(), 20);
}

// promise: table.fresh
#[tokio::test(start_paused = true)]
async fn a_copy_that_lags_answers_fresh_reads_only_when_it_has_caught_up() {
    let group = Group::of_three().await;
    let [leader, lagging, _] = group.by_role();
    let table = numbers(&lagging).await;
    group.silence(&lagging);
    put(&leader, 1, 1).await;
    assert_eq!(table.get(&1).unwrap(), None);
    let heal = async {
        sleep(Duration::from_secs(1)).await;
        group.heal(&lagging).await;
    };
    let (fresh, read, ()) =
        tokio::join!(table.fresh(), lagging.transaction(|tx| tx.get(&table, &1)), heal);
    assert_eq!((fresh.unwrap().get(&1).unwrap(), read.unwrap()), (Some(1), Some(1)));
}

// promise: table.minority
#[tokio::test(start_paused = true)]
async fn a_minority_reads_its_copy_and_refuses_all_else() {
    for role in 0..2 {
        let group = Group::of_three().await;
        let nodes = group.by_role();
        let (apart, table) = (&nodes[role], numbers(&nodes[role]).await);
        table.put(&1, &1).await.unwrap();
        group.cut_off(apart).await;
        let began = Instant::now();
        put(&nodes[2], 1, 2).await;
        assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
        let refused = table.put(&2, &2).await;
        assert_fails!(refused, TableError::NoQuorum(Cause::Missing(nodes)) if nodes.len() == 2);
        assert_fails!(table.fresh().await, TableError::NoQuorum(_));
        assert_fails!(apart.transaction(|tx| tx.get(&table, &1)).await, TableError::NoQuorum(_));
        assert_fails!(apart.lock(["door"]).await, TableError::NoQuorum(_));
        assert_eq!(table.get(&1).unwrap(), Some(1));
        group.heal(apart).await;
        assert_eq!(agreed(apart).await, [(1, 2)]);
    }
}

async fn unknown(node: &Node) -> Unsettled {
    match add(node, &numbers(node).await, 0).await {
        Err(TableError::Unknown(write)) => write,
        other => panic!("{other:?}"),
    }
}

/// Sequence: a leader takes a write that reaches nobody, and the others go on without it.
// promise: table.once
#[tokio::test(start_paused = true)]
async fn a_write_of_a_deposed_leader_is_settled_as_what_became_of_it() {
    let group = Group::of_three().await;
    let [leader, other, _] = group.by_role();
    put(&leader, 1, 0).await;
    group.silence(&leader);
    let write = unknown(&leader).await;
    group.cut_off(&leader).await;
    let Err(TableError::Unknown(write)) = write.settle().await else { panic!("it is known") };
    put(&other, 1, 1).await;
    group.heal(&leader).await;
    assert!(!write.settle().await.unwrap());
    assert_eq!(agreed(&leader).await, [(1, 1)]);
}

/// Method: the link of a follower is silenced after ever more turns of the scheduler, so before and after its write.
// promise: table.once
#[tokio::test(start_paused = true)]
async fn a_write_whose_answer_is_lost_is_applied_once_or_never() {
    let (group, mut sum, mut settled) = (Group::of_three().await, 0, [0; 2]);
    for turns in 0..16 {
        let [_, writer, _] = group.by_role();
        let table = numbers(&writer).await;
        // The first write of a node waits for its session, and is not sent without one.
        put(&writer, 1, 0).await;
        let silence = async {
            for _ in 0..turns {
                tokio::task::yield_now().await;
            }
            group.silence(&writer);
        };
        let (added, ()) = tokio::join!(add(&writer, &table, 0), silence);
        group.cut_off(&writer).await;
        group.heal(&writer).await;
        let is_committed = match added {
            Err(TableError::Unknown(write)) => {
                let is_committed = write.settle().await.unwrap();
                settled[usize::from(is_committed)] += 1;
                is_committed
            }
            added => added.map(|_| true).unwrap(),
        };
        sum += i64::from(is_committed);
        group.is_whole().await;
        assert_eq!(table.get(&0).unwrap().unwrap_or(0), sum, "after {turns} turns");
    }
    assert_ne!(settled, [0; 2]);
}

// promise: table.once
#[tokio::test(start_paused = true)]
async fn writes_are_applied_once_while_leaders_are_lost() {
    let (group, mut adders) = (Group::of_three().await, JoinSet::new());
    for (key, node) in (0..).zip(group.nodes.clone()) {
        adders.spawn(async move {
            let table = numbers(&node).await;
            for sum in 1..=300 {
                assert_eq!(add(&node, &table, key).await.unwrap(), sum);
            }
        });
    }
    for _ in 0..5 {
        let [leader, ..] = group.by_role();
        group.nodes.iter().for_each(|node| group.network.cut(short(&leader), short(node)));
        group.cut_off(&leader).await;
        group.heal(&leader).await;
        group.is_whole().await;
    }
    adders.join_all().await;
    assert_eq!(agreed(&group.nodes[0]).await, [(0, 300), (1, 300), (2, 300)]);
}

#[tokio::test(start_paused = true)]
async fn reports_show_voters_and_tables() {
    let group = Group::of_three().await;
    let [leader, asker, gone] = group.by_role();
    put(&leader, 1, 1).await;
    group.cut_off(&gone).await;
    put(&leader, 2, 2).await;
    let voters = asker.report(leader.name(), "voters").await.unwrap();
    assert_eq!(voters.columns, ["node", "votes", "is_up", "leads", "is_listed"]);
    for (node, is_up, leads) in
        [(&leader, true, true), (&asker, true, false), (&gone, false, false)]
    {
        let row = vec![
            Cell::Text(node.name().to_string()),
            true.into(),
            is_up.into(),
            leads.into(),
            true.into(),
        ];
        assert!(voters.rows.contains(&row), "{voters:?}");
    }
    let tables = asker.report(leader.name(), "tables").await.unwrap();
    let row = tables.column("table").position(|it| *it == Cell::Text("numbers".to_owned()));
    assert_eq!(tables.cell(row.unwrap(), "rows"), Some(&Cell::Count(2)));
}
