//! Changing the voters of a running cluster, and forgetting a node.

use std::cell::Cell;
use std::time::Duration;

use starlings::inspection::Query;
use starlings::nodes::ForgetError;
use starlings::prelude::*;
use starlings::tables::VotersError;
use starlings::until;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::{on_disk, start_tables, three_voters, three_voters_with};
use starlings_fixtures::{DEADLINE, assert_fails, paused, simulate};
use starlings_tables::internal::testing::TablesConfigForTests as _;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

const NEW_LIST: [&str; 3] = ["a@h", "b@h", "d@h"];
const SECOND: Duration = Duration::from_secs(1);

fn voting(node: &Node) -> Vec<String> {
    let voters = node.tables().voters().members.into_iter().filter(|it| it.votes);
    voters.map(|it| it.node.map(|name| name.to_string()).unwrap_or_default()).collect()
}

async fn has_event(node: &Node, kind: &str, text: &str) -> bool {
    let events = node.report(node.name(), Query::new("events")).await.unwrap();
    events.rows.iter().any(|row| row.contains(&kind.into()) && row.contains(&text.into()))
}

/// Starts the voters of [`LIST`] with one row, powers `c` off, and starts `d`. Returns `a`, `b`, `c` and `d`.
async fn with_dead_voter(world: &World, old: TablesConfig, new: TablesConfig) -> [Node; 4] {
    three_voters_with(world, old).await;
    let [a, b, c] = world.nodes().try_into().unwrap();
    put(&a, 1, 1).await;
    world.power_off(&c);
    let d = start_tables(world, "d", new).await;
    d.tables().ready().await.unwrap();
    [a, b, c, d]
}

/// Goal: the two healthy voters never lose their quorum, and a restart with the old list does not undo the change.
// promise: table.voters: `set_voters` loses no acknowledged write and no lock, and a node that restarts with a replaced list does
// not undo it.
#[test]
#[ignore = "slow"]
fn a_dead_voter_is_replaced_without_an_outage() {
    simulate(async |world| {
        let [a, b, _, d] = with_dead_voter(&world, on_disk(&LIST), on_disk(&NEW_LIST)).await;
        let (table, lock) = (numbers(&d).await, d.lock(["x"]).await.unwrap());
        a.tables().set_voters(NEW_LIST).await.unwrap();
        assert!(has_event(&a, "Voters", "a@h, b@h, d@h").await);
        for node in [a, b] {
            node.shutdown().await;
            let (written, ()) = tokio::join!(table.put(&2, &2), sleep(15 * SECOND));
            written.unwrap();
            let node = world.restart(&node).await.unwrap();
            until(DEADLINE, async || node.check_working().is_ok()).await.unwrap();
            node.tables().all_voters_ready().await.unwrap();
        }
        d.transaction(|tx| tx.holds(&lock)).await.unwrap();
        assert_eq!(voting(&d), NEW_LIST);
    });
}

/// Method: a node that is not a voter writes all the time. The clock is virtual, so a slow machine lengthens no pause.
#[test]
#[ignore = "slow"]
fn writes_pause_only_for_an_election_while_all_voters_are_killed_and_replaced() {
    simulate(async |world| {
        let mut voters = three_voters_with(&world, on_disk(&LIST)).await;
        let client = start_tables(&world, "client", on_disk(&LIST)).await;
        put(&client, 0, 0).await;
        let (table, is_done) = (numbers(&client).await, Cell::new(false));
        let replacements = async {
            for (at, name) in ["d", "e", "f"].into_iter().enumerate() {
                let gone = voters[at].clone();
                world.kill(&gone);
                voters[at] = start_tables(&world, name, on_disk(&LIST)).await;
                let (tables, list) = (voters[at].tables(), voters.each_ref().map(Node::name));
                tables.ready().await.unwrap();
                tables.set_voters(list).await.unwrap();
                until(DEADLINE, async || client.forget_node(gone.name()).await.is_ok())
                    .await
                    .unwrap();
            }
            is_done.set(true);
        };
        let writes = async {
            let mut count = 1;
            while !is_done.get() {
                let began = Instant::now();
                table.put(&count, &0).await.unwrap();
                assert!(began.elapsed() < SECOND, "a write took {:?}", began.elapsed());
                count += 1;
                sleep(SECOND / 100).await;
            }
            count
        };
        let ((), count) = tokio::join!(replacements, writes);
        assert_eq!(voting(&voters[2]), ["d@h", "e@h", "f@h"]);
        assert_eq!(committed_rows(&voters[2]).await.len() as u64, count);
    });
}

#[test]
fn a_dead_voter_in_memory_is_replaced() {
    for later_list in [LIST, NEW_LIST] {
        simulate(async move |world| {
            let [a, b, _, d] = with_dead_voter(
                &world,
                TablesConfig::voters(LIST).in_memory(),
                TablesConfig::voters(NEW_LIST).in_memory(),
            )
            .await;
            d.tables().set_voters(NEW_LIST).await.unwrap();
            for (node, name) in [(a, "a"), (b, "b")] {
                node.shutdown().await;
                let node = start_tables(&world, name, later_list).await;
                node.tables().all_voters_ready().await.unwrap();
                assert_eq!(committed_rows(&node).await, [(1, 1)]);
            }
        });
    }
}

/// Sequence: all voters are replaced at once, and all nodes, which have only the first list, then restart.
#[test]
#[ignore = "slow"]
fn the_old_list_does_not_undo_a_change_even_if_its_nodes_are_back() {
    simulate(async |world| {
        let [leader, ..] = three_voters_with(&world, on_disk(&LIST)).await;
        put(&leader, 1, 1).await;
        let list = ["d@h", "e@h", "f@h"];
        for name in ["d", "e", "f"] {
            committed_rows(&start_tables(&world, name, on_disk(&LIST)).await).await;
        }
        leader.tables().set_voters(list).await.unwrap();
        let nodes = world.nodes();
        nodes.iter().for_each(|node| world.power_off(node));
        for node in &nodes {
            world.restart(node).await.unwrap();
        }
        let newcomer = start_tables(&world, "g", on_disk(&LIST)).await;
        sleep(DEADLINE).await;
        assert_eq!(committed_rows(&newcomer).await, [(1, 1)]);
        assert!(world.nodes().iter().all(|node| voting(node) == list));

        newcomer.tables().set_voters(LIST).await.unwrap();
        assert_eq!(voting(&newcomer), LIST);
    });
}

#[test]
fn a_new_list_takes_effect_through_restarts_after_a_call() {
    simulate(async |world| {
        let [a, b, _, d] = with_dead_voter(&world, on_disk(&LIST), on_disk(&LIST)).await;
        a.tables().set_voters(NEW_LIST).await.unwrap();
        let list = ["a@h", "b@h", "e@h"];
        let e = start_tables(&world, "e", on_disk(&list)).await;
        for (node, name) in [(a, "a"), (b, "b")] {
            node.shutdown().await;
            committed_rows(&start_tables(&world, name, on_disk(&list)).await).await;
        }
        e.tables().all_voters_ready().await.unwrap();
        until(DEADLINE, async || voting(&d) == list).await.unwrap();

        // This node still has a list that the first call has replaced.
        d.tables().set_voters(["a@h", "d@h", "e@h"]).await.unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn one_voter_grows_to_three_and_writes_pause_only_for_the_handover() {
    simulate(async |world| {
        let a = start_tables(&world, "a", on_disk(&["a@h"])).await;
        put(&a, 1, 1).await;
        let b = start_tables(&world, "b", on_disk(&["a@h"])).await;
        for node in [&b, &start_tables(&world, "c", on_disk(&LIST)).await] {
            node.tables().ready().await.unwrap();
        }
        for node in world.nodes() {
            assert_fails!(node.tables().set_voters(LIST).await,
                TableError::BadList(why) if why.starts_with("a@h lists only itself"));
        }
        a.shutdown().await;
        let a = start_tables(&world, "a", on_disk(&["a@h"]).bootstrap(false)).await;
        put(&b, 1, 1).await;
        b.tables().set_voters(LIST).await.unwrap();
        let table = numbers(&b).await;
        let writes = async {
            while voting(&b).len() != 2 {
                let began = Instant::now();
                table.put(&1, &1).await.unwrap();
                assert!(began.elapsed() < 2 * SECOND);
            }
        };
        let tables = a.tables();
        tokio::join!(tables.set_voters(["b@h", "c@h"]), writes).0.unwrap();
    });
}

#[test]
fn a_node_without_a_replica_makes_itself_a_voter() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).replicas_max(3).in_memory();
        let [_, _, c] = three_voters_with(&world, config.clone()).await;
        put(&c, 1, 1).await;
        let d = start_tables(&world, "d", config).await;
        d.tables().ready().await.unwrap();
        assert!(!d.tables().has_replica());
        d.tables().set_voters(NEW_LIST).await.unwrap();
        assert_eq!(committed_rows(&d).await, [(1, 1)]);
    });
}

#[test]
fn a_bad_change_is_refused_with_its_cause() {
    simulate(async |world| {
        let [a, b, ..] = with_dead_voter(
            &world,
            TablesConfig::voters(LIST).in_memory(),
            TablesConfig::voters(LIST).in_memory(),
        )
        .await;
        sleep(10 * SECOND).await;
        for list in [&[][..], &["a"], &["a@h", "a@h"]] {
            assert_fails!(a.tables().set_voters(list).await, TableError::BadList(_));
        }
        for missing in ["c@h", "typo@h"] {
            assert_fails!(a.tables().set_voters(["a@h", missing]).await,
                TableError::Voters(VotersError::NotConnected(node)) if node.as_str() == missing);
        }
        let lone = start_tables(&world, "lone", TablesConfig::alone().in_memory()).await;
        assert_fails!(lone.tables().set_voters(["lone@h"]).await, TableError::BadList(_));
        let sole = start_tables(&world, "sole", ["sole@h"]).await;
        assert_fails!(sole.tables().set_voters(["sole@h"]).await, TableError::BadList(_));
        assert_fails!(
            a.tables().set_voters(["a@h", "lone@h"]).await,
            TableError::Voters(VotersError::NotConnected(_))
        );
        assert_eq!(voting(&a), LIST);
        world.kill(&b);
        sleep(10 * SECOND).await;
        assert_fails!(a.tables().set_voters(["a@h"]).await, TableError::NoQuorum(_));
    });
}

/// Method: the disk of the new voter is so slow that it stays behind.
#[test]
#[ignore = "slow"]
fn a_second_change_is_refused_until_the_first_has_lost_a_node() {
    simulate(async |world| {
        let [a, b, _, d] = with_dead_voter(&world, on_disk(&LIST), on_disk(&LIST)).await;
        d.shutdown().await;
        let big = a.open_table::<u8, String>("big").await.unwrap();
        for key in 0..20 {
            big.put(&key, &"x".repeat(500_000)).await.unwrap();
        }
        let e = start_tables(&world, "e", on_disk(&LIST)).await;
        world.slow_disk(&e, 3 * SECOND..=3 * SECOND);
        let is_up = |it: &starlings::tables::Member| it.node.as_ref() == Some(e.name()) && it.is_up;
        for node in [&a, &b] {
            until(DEADLINE, async || node.tables().voters().members.iter().any(is_up))
                .await
                .unwrap();
        }
        let tables = a.tables();
        let first = world.spawn(async move { tables.set_voters(["a@h", "b@h", "e@h"]).await });
        sleep(SECOND).await;
        assert_fails!(
            b.tables().set_voters(["b@h"]).await,
            TableError::Voters(VotersError::InProgress)
        );
        world.kill(&e);
        assert_fails!(first.await.unwrap(), TableError::Voters(VotersError::Interrupted(_)));
        sleep(SECOND).await;
        b.tables().set_voters(["b@h"]).await.unwrap();
    });
}

#[test]
fn a_voter_is_forgotten_only_once_it_is_dead_and_replaced() {
    simulate(async |world| {
        three_voters(&world).await;
        let [a, b, c] = world.nodes().try_into().unwrap();
        for alive in [&a, &c] {
            assert_eq!(
                a.forget_node(alive.name()).await,
                Err(ForgetError::Alive(a.name().clone()))
            );
        }
        world.partition(&[&a], &[&c]);
        sleep(10 * SECOND).await;
        assert_fails!(a.forget_node(c.name()).await, ForgetError::Voter);
        a.tables().set_voters(["a@h", "b@h"]).await.unwrap();
        assert_eq!(a.forget_node(c.name()).await, Err(ForgetError::Alive(b.name().clone())));
        world.kill(&c);
        until(DEADLINE, async || a.forget_node(c.name()).await == Ok(true)).await.unwrap();
        assert!(has_event(&b, "Forgotten", "c@h").await);
        assert_eq!(a.forget_node(&"typo@h".parse().unwrap()).await, Ok(false));

        world.heal();
        let c = world.restart(&c).await.unwrap();
        until(DEADLINE, async || c.nodes().len() == 2).await.unwrap();
        put(&c, 1, 1).await;
    });
}

/// Method: the node returns at its address, but dials nobody.
#[tokio::test(start_paused = true)]
async fn a_forgotten_node_is_not_redialled() {
    let network = starlings::pipe::MemoryNetwork::default();
    let builder = |name| paused::builder(&network, name).full_mesh(false);
    let a = builder("a").keep_connected("b@h", "memory:b").start().await.unwrap();
    let b = builder("b").start().await.unwrap();
    until(DEADLINE, async || a.nodes().len() == 1).await.unwrap();
    b.shutdown().await;
    until(DEADLINE, async || a.forget_node(b.name()).await == Ok(true)).await.unwrap();
    let b = builder("b").start().await.unwrap();
    assert!(until(DEADLINE, async || !b.nodes().is_empty()).await.is_err());
}
