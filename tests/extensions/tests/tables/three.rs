//! The guarantees of transactions and reads with three voters, including during a partition.

use std::time::Duration;

use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings::tables::{NoQuorumCause, PendingWrite};
use starlings_fixtures::rows::{add, committed_rows, put};
use starlings_fixtures::voters::numbers;
use starlings_fixtures::world::{
    by_role, cut_off, fix_delay, heal, silence, spawn_all, three_voters,
};
use starlings_fixtures::{assert_fails, simulate};
use tokio::time::{Instant, sleep};

/// Goal: there is no write skew and no phantom read. Each node inserts its own row if a range is empty.
// promise: table.serial
#[test]
fn a_row_that_comes_into_a_range_is_a_conflict() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        for from in (0..200).step_by(10) {
            let mut claims = Vec::new();
            for (key, node) in (from..).zip(nodes.clone()) {
                let table = numbers(&node).await;
                claims.push(async move {
                    let claim =
                        node.transaction(|tx| match tx.range(&table, from..from + 10)?[..] {
                            [] => tx.put(&table, &key, &0).map(|()| 1),
                            _ => Ok(0),
                        });
                    claim.await.unwrap()
                });
            }
            assert_eq!(spawn_all(&world, claims).await.iter().sum::<u32>(), 1);
        }
        assert_eq!(committed_rows(&nodes[0]).await.len(), 20);
    });
}

// promise: table.fresh
#[test]
fn a_replica_that_lags_answers_linearizable_reads_only_when_it_has_caught_up() {
    simulate(async |world| {
        let [leader, lagging, _] = three_voters(&world).await;
        let table = numbers(&lagging).await;
        silence(&world, &lagging);
        put(&leader, 1, 1).await;
        assert_eq!(table.get(&1).unwrap(), None);
        let healing = async {
            sleep(Duration::from_secs(1)).await;
            heal(&world).await;
        };
        let (fresh, read, ()) =
            tokio::join!(table.fresh(), lagging.transaction(|tx| tx.get(&table, &1)), healing);
        assert_eq!((fresh.unwrap().get(&1).unwrap(), read.unwrap()), (Some(1), Some(1)));
    });
}

// promise: table.minority
#[test]
fn a_minority_reads_its_replica_and_refuses_all_else() {
    for role in 0..2 {
        simulate(async |world| {
            let nodes = three_voters(&world).await;
            let (apart, table) = (&nodes[role], numbers(&nodes[role]).await);
            table.put(&1, &1).await.unwrap();
            cut_off(&world, apart).await;
            let began = Instant::now();
            put(&nodes[2], 1, 2).await;
            assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
            let refused = table.put(&2, &2).await;
            assert_fails!(refused, TableError::NoQuorum(NoQuorumCause::Missing(nodes)) if nodes.len() == 2);
            assert_fails!(table.fresh().await, TableError::NoQuorum(_));
            assert_fails!(
                apart.transaction(|tx| tx.get(&table, &1)).await,
                TableError::NoQuorum(_)
            );
            assert_fails!(apart.lock(["door"]).await, TableError::NoQuorum(_));
            assert_eq!(table.get(&1).unwrap(), Some(1));
            heal(&world).await;
            assert_eq!(committed_rows(apart).await, [(1, 2)]);
        });
    }
}

async fn unknown(node: &Node) -> PendingWrite {
    match add(node, &numbers(node).await, 0).await {
        Err(TableError::Unknown(write)) => write,
        other => panic!("{other:?}"),
    }
}

/// Sequence: a leader accepts a write that reaches no other node, and the others continue without that leader.
// promise: table.once
#[test]
fn a_write_of_a_deposed_leader_is_settled_as_what_became_of_it() {
    simulate(async |world| {
        let [leader, other, _] = three_voters(&world).await;
        put(&leader, 1, 0).await;
        silence(&world, &leader);
        let write = unknown(&leader).await;
        cut_off(&world, &leader).await;
        let Err(TableError::Unknown(write)) = write.settle().await else {
            panic!("expected `TableError::Unknown`")
        };
        put(&other, 1, 1).await;
        heal(&world).await;
        assert!(!write.settle().await.unwrap());
        assert_eq!(committed_rows(&leader).await, [(1, 1)]);
    });
}

/// Method: a follower's link is silenced a little later in each round, so before and after each message of its write.
// promise: table.once
#[test]
#[ignore = "slow"]
fn a_write_whose_answer_is_lost_is_applied_once_or_never() {
    simulate(async |world| {
        let (mut nodes, mut sum, mut settled) = (three_voters(&world).await, 0, [0; 2]);
        for wait_ms in 0..16 {
            let [_, writer, _] = nodes;
            let table = numbers(&writer).await;
            // The first write of a node waits for its session, and is not sent without one.
            put(&writer, 1, 0).await;
            fix_delay(&world, Duration::from_millis(2));
            let silencing = async {
                sleep(Duration::from_millis(wait_ms)).await;
                silence(&world, &writer);
            };
            let (added, ()) = tokio::join!(add(&writer, &table, 0), silencing);
            cut_off(&world, &writer).await;
            heal(&world).await;
            let is_committed = match added {
                Err(TableError::Unknown(write)) => {
                    let is_committed = write.settle().await.unwrap();
                    settled[usize::from(is_committed)] += 1;
                    is_committed
                }
                added => added.map(|_| true).unwrap(),
            };
            sum += i64::from(is_committed);
            nodes = by_role(&world).await;
            assert_eq!(table.get(&0).unwrap().unwrap_or(0), sum, "after {wait_ms} ms");
        }
        assert!(!settled.contains(&0), "{settled:?}");
    });
}

// promise: table.once
#[test]
#[ignore = "slow"]
fn writes_are_applied_once_while_leaders_are_lost() {
    simulate(async |world| {
        let mut nodes = three_voters(&world).await;
        let adders = (0..).zip(nodes.clone()).map(|(key, node)| async move {
            let table = numbers(&node).await;
            for sum in 1..=300 {
                assert_eq!(add(&node, &table, key).await.unwrap(), sum);
            }
        });
        let adders = spawn_all(&world, adders);
        for _ in 0..5 {
            sleep(Duration::from_millis(world.random(0..20))).await;
            cut_off(&world, &nodes[0]).await;
            heal(&world).await;
            nodes = by_role(&world).await;
        }
        adders.await;
        assert_eq!(committed_rows(&nodes[0]).await, [(0, 300), (1, 300), (2, 300)]);
    });
}

#[test]
fn reports_show_voters_and_tables() {
    simulate(async |world| {
        let [leader, asker, gone] = three_voters(&world).await;
        put(&leader, 1, 1).await;
        cut_off(&world, &gone).await;
        put(&leader, 2, 2).await;
        let voters = asker.report(leader.name(), "voters").await.unwrap();
        assert_eq!(voters.columns, ["node", "votes", "is_up", "leads", "is_listed", "lag"]);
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
            assert!(voters.rows.iter().any(|it| it.starts_with(&row)), "{voters:?}");
        }
        let tables = asker.report(leader.name(), "tables").await.unwrap();
        let row = tables.column("table").position(|it| *it == Cell::Text("numbers".to_owned()));
        assert_eq!(tables.cell(row.unwrap(), "rows"), Some(&Cell::Count(2)));
    });
}
