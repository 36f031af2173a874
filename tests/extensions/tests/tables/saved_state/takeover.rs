//! Saved state has one owner, and only that instance answers.

use std::time::Duration;

use starlings::names::OnConflict;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::voters::LIST;
use starlings_fixtures::world::{cut_off, heal, silence, three_voters, three_voters_with};
use starlings_fixtures::{DEADLINE, alone_with_tables, assert_fails, reconnect, simulate};
use starlings_testing::World;
use tokio::time::{sleep, timeout};

use super::ledger::{
    Ledger, LedgerMethods as _, SECOND, keyed, singleton, singleton_on, supervise,
};

/// Lets a second instance of the singleton add an entry and exit. The first instance keeps running, and gets its name
/// back.
async fn rival_adds(node: &Node, entry: u64) {
    let first = node.names().whereis("ledger").unwrap();
    node.names().unregister("ledger").await.unwrap();
    let rival = node.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap();
    rival.add(entry).await.unwrap().unwrap();
    node.stop_within(&rival, ExitReason::Normal, SECOND).await;
    node.names().claim("ledger", &first).without_waiting().unwrap();
}

async fn entries(node: &Node) -> Vec<u64> {
    node.names().via::<Ledger>("ledger").call(|it| it.entries()).await.unwrap()
}

#[derive(Debug, Clone, Copy)]
enum Outage {
    Partition,
    /// Nothing gets in or out and no connection is closed, as when a process is paused.
    Pause,
}

/// Sequence: one node's instances have the oldest claims, so they win the name and the keys back when that node returns.
/// Their successors have saved in the meantime.
// promise: state.owner: The reply to a call reflects every save of the actor's state that was acknowledged more than 2
// s before the call. An instance whose state a
// newer instance has taken over exits, and this exit does not count as a crash. The calls still in its mailbox fail
// with `NoProc`, and the casts still in its mailbox go to the newer instance.
#[test]
#[ignore = "slow"]
fn all_nodes_read_the_latest_state_after_a_partition_or_a_pause() {
    for outage in [Outage::Partition, Outage::Pause] {
        simulate(async |world| {
            let [main, other, old] = three_voters(&world).await;
            let mut supervisors = Vec::new();
            for node in [&old, &main, &other] {
                supervisors.push((node, supervise(node, singleton()).await));
                supervisors.push((node, supervise(node, keyed()).await));
                sleep(SECOND).await;
            }
            let keys = |node: &Node| {
                [1, 2, 3].map(|key| node.keyed::<Ledger>("ledgers").via(key.to_string()))
            };
            let add_to_all = async |entry| {
                let named = main.names().via::<Ledger>("ledger");
                named.call(|it| it.add(entry)).await.unwrap().unwrap();
                for key in keys(&main) {
                    key.call(|it| it.add(entry)).await.unwrap().unwrap();
                }
            };
            add_to_all(1).await;
            sleep(6 * SECOND).await;
            match outage {
                Outage::Partition => cut_off(&world, &old).await,
                Outage::Pause => silence(&world, &old),
            }
            sleep(10 * SECOND).await;
            add_to_all(2).await;
            heal(&world).await;
            sleep(2 * SECOND).await;
            for node in &world.nodes() {
                assert_eq!(entries(node).await, [1, 2], "{outage:?}");
                for key in keys(node) {
                    assert_eq!(key.call(|it| it.entries()).await.unwrap(), [1, 2], "{outage:?}");
                }
            }
            add_to_all(3).await;
            assert!(supervisors.iter().all(|(node, it)| node.is_alive(it.any())));
            let stats = main.kind_stats("ledgers").await;
            assert!(stats.into_iter().all(|(_, stats)| stats.unwrap().crashes == 0));
        });
    }
}

/// Sequence: a call returns `Replaced` in its reply, so no error stops the actor. No further message arrives.
// promise: state.saved
#[tokio::test(start_paused = true)]
async fn an_instance_whose_save_is_refused_exits_and_is_started_again() {
    let node = alone_with_tables().await;
    let supervisor = supervise(&node, singleton()).await;
    let old = singleton_on(&node, &node).await;
    let exit = node.monitor(&old);
    let refused = old.add_slowly(1).send();
    sleep(SECOND / 2).await;
    rival_adds(&node, 2).await;
    assert_eq!(refused.await.unwrap(), Err("Replaced".to_owned()));
    assert_eq!(timeout(DEADLINE, exit).await.unwrap().reason.kind(), ExitReason::REPLACED);
    assert_eq!(entries(&node).await, [2]);
    assert!(node.is_alive(supervisor.any()));
}

/// Sequence: a cast fails with `Replaced`. Casts and calls wait behind it in the current batch and in the mailbox, and
/// one cast waits for its guard.
// promise: state.owner
#[tokio::test(start_paused = true)]
async fn the_successor_gets_the_messages_that_a_replaced_instance_has_not_begun() {
    let node = alone_with_tables().await;
    let supervisor = supervise(&node, singleton()).await;
    let old = singleton_on(&node, &node).await;
    old.push_unless_empty(2).unwrap();
    old.push_slowly(0).unwrap();
    old.push(3).unwrap();
    let in_batch = old.entries().send();
    sleep(SECOND / 2).await;
    rival_adds(&node, 1).await;
    old.push(4).unwrap();
    let in_mailbox = old.entries().send();
    node.names().via::<Ledger>("ledger").call(|it| it.add(5)).await.unwrap().unwrap();
    assert_fails!(in_batch.await, CallError::NoProc);
    assert_fails!(in_mailbox.await, CallError::NoProc);
    assert_eq!(entries(&node).await, [1, 2, 3, 4, 5]);
    assert!(node.is_alive(supervisor.any()));
}

// promise: state.owner
#[test]
fn casts_follow_the_name_to_another_node() {
    for on_conflict in [OnConflict::Exit, OnConflict::Notify] {
        simulate(async |world| {
            let [main, _, apart] = three_voters(&world).await;
            let child = spec::<Ledger>(Some(Duration::ZERO)).cluster_name("ledger");
            supervise(&apart, child.on_conflict(on_conflict)).await;
            let old = singleton_on(&apart, &apart).await;
            cut_off(&world, &apart).await;
            for entry in 2..=4 {
                old.push(entry).unwrap();
            }
            sleep(SECOND).await;
            let new = main.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap();
            new.add(1).await.unwrap().unwrap();
            main.names().re_register("ledger", &new).unwrap();
            heal(&world).await;
            until(DEADLINE, async || !apart.is_alive(old.any())).await.unwrap();
            sleep(5 * SECOND).await;
            assert_eq!(entries(&main).await, [1, 2, 3, 4], "{on_conflict:?}");
        });
    }
}

/// Starts the singleton on `old`, cuts that node off, and lets a successor on `main` add the entry 1. The first instance
/// has the older claim, so it will win the name back.
async fn with_a_stale_senior(world: &World, old: &Node, main: &Node) -> [Pid<Ledger>; 2] {
    supervise(old, singleton()).await;
    let senior = singleton_on(old, main).await;
    sleep(6 * SECOND).await;
    supervise(main, singleton()).await;
    cut_off(world, old).await;
    let junior = singleton_on(main, main).await;
    junior.add(1).await.unwrap().unwrap();
    sleep(3 * SECOND).await;
    [senior, junior]
}

// promise: state.owner
#[test]
#[ignore = "slow"]
fn a_backlog_of_casts_is_not_lost_at_a_stale_instance_that_wins_the_name() {
    simulate(async |world| {
        let [main, _, old] = three_voters(&world).await;
        let [_, junior] = with_a_stale_senior(&world, &old, &main).await;
        junior.nap().unwrap();
        for entry in 2..=500 {
            junior.push(entry).unwrap();
        }
        heal(&world).await;
        sleep(10 * SECOND).await;
        assert_eq!(entries(&main).await, Vec::from_iter(1..=500));
    });
}

/// Sequence: the stale instance waits for its ownership check. A caller reaches it again 100 ms before the
/// leader does.
// promise: state.owner
#[test]
fn an_instance_still_waits_for_its_check_when_a_partition_heals() {
    simulate(async |world| {
        let [main, other, old] = three_voters(&world).await;
        let [senior, _] = with_a_stale_senior(&world, &old, &main).await;
        let stale = old.pid::<Ledger>(senior.any()).entries().timeout(SECOND / 2);
        assert_fails!(stale.await, CallError::Timeout);
        world.heal();
        world.partition(&[&old], &[&main]);
        reconnect(&old, &other).await;
        let answer = other.pid::<Ledger>(senior.any()).entries().send();
        sleep(SECOND / 10).await;
        heal(&world).await;
        assert_fails!(answer.await, CallError::NoProc);
    });
}

// promise: state.owner
#[test]
fn an_instance_with_a_slow_disk_waits_for_its_check_when_a_partition_heals() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).stored_in("tables");
        let [main, _, old] = three_voters_with(&world, config).await;
        let [senior, _] = with_a_stale_senior(&world, &old, &main).await;
        let senior = old.pid::<Ledger>(senior.any());
        assert_fails!(senior.entries().timeout(SECOND / 2).await, CallError::Timeout);
        world.heal();
        world.slow_disk(&old, SECOND..=SECOND);
        reconnect(&old, &main).await;
        sleep(SECOND / 2).await;
        assert_fails!(senior.entries().timeout(DEADLINE).await, CallError::NoProc);
    });
}

/// Sequence: the node returns over a slow link, and must copy many rows before it learns of the successor.
// promise: state.owner
#[test]
#[ignore = "slow"]
fn an_instance_waits_while_its_replica_catches_up_even_if_it_is_cut_off_again() {
    for is_cut_off_again in [false, true] {
        simulate(async |world| {
            let [main, _, old] = three_voters(&world).await;
            // With a policy of its own, the senior keeps the name by its age, so only its state can end it.
            let child = spec::<Ledger>(None).cluster_name("ledger").temporary();
            supervise(&old, child.on_conflict(OnConflict::Notify)).await;
            let senior = singleton_on(&old, &old).await;
            sleep(6 * SECOND).await;
            cut_off(&world, &old).await;
            write_bulk(&main).await;
            let junior = main.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap();
            junior.add(1).await.unwrap().unwrap();
            sleep(3 * SECOND).await;
            world.heal();
            reconnect(&old, &main).await;
            world.delay(&old, &main, SECOND / 2..=SECOND / 2);
            sleep(5 * SECOND).await;
            let mut waiting = senior.entries().timeout(DEADLINE).send();
            assert!(timeout(2 * SECOND, &mut waiting).await.is_err());
            if is_cut_off_again {
                cut_off(&world, &old).await;
                assert!(timeout(10 * SECOND, waiting).await.is_err());
            } else {
                assert_fails!(waiting.await, CallError::NoProc);
            }
        });
    }
}

/// Commits 6 MB, which take long to reach a distant node.
async fn write_bulk(leader: &Node) {
    let table = leader.open_table::<u64, String>("bulk").await.unwrap();
    let text = "x".repeat(30_000);
    for key in 0..200 {
        table.put(&key, &text).await.unwrap();
    }
}

/// Sequence: the leader commits more than it can send to a distant follower, on which the instance runs.
#[test]
fn an_instance_on_a_lagging_replica_answers_once_that_has_caught_up() {
    simulate(async |world| {
        let [leader, _, distant] = three_voters(&world).await;
        let ledger = distant.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap();
        distant.tables().ready().await.unwrap();
        world.delay(&leader, &distant, SECOND / 5..=SECOND / 5);
        write_bulk(&leader).await;
        sleep(2 * SECOND).await;
        let version = leader.tables().voters().version;
        assert!(distant.tables().voters().version < version);
        ledger.entries().timeout(DEADLINE).await.unwrap();
        assert!(distant.tables().voters().version >= version);
    });
}

/// Sequence: only casts are sent, so nothing else starts the next instance of the key.
// promise: state.owner
#[test]
#[ignore = "slow"]
fn casts_to_a_replaced_keyed_actor_start_its_successor() {
    simulate(async |world| {
        let [main, _, apart] = three_voters(&world).await;
        let strict = || Keyed::<Ledger>::by(|_| Some(Duration::ZERO)).into_child("ledgers");
        let key = |node: &Node| node.keyed::<Ledger>("ledgers").via("key");
        supervise(&apart, strict()).await;
        let old = key(&apart).pid().await.unwrap();
        cut_off(&world, &apart).await;
        for entry in 2..=4 {
            old.push(entry).unwrap();
        }
        supervise(&main, strict()).await;
        key(&main).call(|it| it.add(1)).await.unwrap().unwrap();
        heal(&world).await;
        sleep(DEADLINE).await;
        assert_eq!(key(&main).call(|it| it.entries()).await.unwrap(), [1, 2, 3, 4]);
    });
}

/// Sequence: the sender loses the node that holds its casts, and continues with a new instance. Then that node returns.
// promise: state.owner
#[test]
#[ignore = "slow"]
fn the_casts_of_a_replaced_instance_do_not_follow_later_messages_of_their_sender() {
    for is_keyed in [true, false] {
        simulate(async |world| {
            let [main, sender, old] = three_voters(&world).await;
            let (child, ledger) = if is_keyed {
                let strict = Keyed::<Ledger>::by(|_| Some(Duration::ZERO)).into_child("ledgers");
                (strict, sender.keyed::<Ledger>("ledgers").get("key"))
            } else {
                let strict = spec::<Ledger>(Some(Duration::ZERO)).cluster_name("ledger");
                (strict, sender.names().get("ledger"))
            };
            supervise(&old, child.clone()).await;
            ledger.add(1).await.unwrap().unwrap();
            supervise(&main, child).await;
            sleep(SECOND).await;
            let mut letters = old.dead_letters();
            ledger.nap().unwrap();
            ledger.push(2).unwrap();
            sleep(SECOND / 2).await;
            world.pause(&old);
            sleep(30 * SECOND).await;
            ledger.add(3).await.unwrap().unwrap();
            world.resume(&old);
            sleep(30 * SECOND).await;
            assert_eq!(ledger.entries().await.unwrap(), [1, 3]);
            assert_eq!(letters.try_recv().unwrap().method, "push");
        });
    }
}

#[tokio::test(start_paused = true)]
async fn casts_without_a_successor_are_counted() {
    let node = alone_with_tables().await;
    let old = node.spawn::<Ledger>(None).cluster_name("ledger").await.unwrap();
    old.nap().unwrap();
    old.push(2).unwrap();
    old.push(3).unwrap();
    sleep(SECOND / 2).await;
    rival_adds(&node, 1).await;
    sleep(DEADLINE).await;
    assert_eq!(node.counters().read().undeliverable, 2);
}

// promise: state.staleness
#[test]
fn by_default_an_instance_stops_answering_two_seconds_after_it_has_lost_its_quorum() {
    simulate(async |world| {
        let [_, _, apart] = three_voters(&world).await;
        supervise(&apart, singleton()).await;
        let ledger = singleton_on(&apart, &apart).await;
        ledger.add(1).await.unwrap().unwrap();
        silence(&world, &apart);
        assert_eq!(ledger.entries().await.unwrap(), [1]);

        sleep(2 * SECOND).await;
        assert_fails!(ledger.entries().timeout(DEADLINE).await, CallError::Timeout);
        heal(&world).await;
        assert_eq!(ledger.entries().await.unwrap(), [1]);
    });
}

// promise: state.staleness
#[test]
fn with_max_staleness_an_instance_answers_only_while_it_is_confirmed() {
    for bound in [Duration::ZERO, 3 * SECOND] {
        simulate(async |world| {
            let [_, _, apart] = three_voters(&world).await;
            supervise(&apart, spec::<Ledger>(Some(bound)).cluster_name("ledger")).await;
            let ledger = singleton_on(&apart, &apart).await;
            ledger.add(1).await.unwrap().unwrap();
            silence(&world, &apart);
            assert_eq!(ledger.entries().timeout(SECOND).await.is_ok(), !bound.is_zero());
            sleep(bound).await;
            assert_fails!(ledger.entries().timeout(DEADLINE).await, CallError::Timeout);
            heal(&world).await;
            assert_eq!(ledger.entries().await.unwrap(), [1]);

            cut_off(&world, &apart).await;
            sleep(bound).await;
            ledger.nap().unwrap();
            sleep(SECOND).await;
            let reason = apart.stop_within(&ledger, ExitReason::Shutdown, SECOND).await;
            assert_eq!(reason, ExitReason::Shutdown, "the actor must be stoppable while it waits");
        });
    }
}

#[test]
fn calls_that_expired_in_an_outage_do_not_each_wait_for_a_confirmation() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        let node = &nodes[2];
        supervise(node, spec::<Ledger>(Some(Duration::ZERO)).cluster_name("ledger")).await;
        let ledger = singleton_on(node, node).await;
        silence(&world, node);
        for _ in 0..400 {
            assert_fails!(ledger.entries().timeout(SECOND / 100).await, CallError::Timeout);
        }
        world.heal();
        for other in &nodes[..2] {
            world.delay(node, other, SECOND / 10..=SECOND / 10);
        }
        ledger.entries().timeout(15 * SECOND).await.unwrap();
    });
}

/// Sequence: keys are rebalanced to a node that joins, and a placed child fails over from a node that is cut off, all
/// between writes.
// promise: state.owner
#[test]
#[ignore = "slow"]
fn state_follows_actors_wherever_they_are_placed() {
    simulate(async |world| {
        let [main, other, _] = three_voters(&world).await;
        let started = world.start(["d@h"], async |it| {
            it.tables(TablesConfig::voters(LIST).in_memory()).spawnable::<Ledger>().start().await
        });
        let [worker] = started.await.unwrap();
        worker.ready().await;
        worker.tables().ready().await.unwrap();
        let placement = Placement::FirstOf(vec![worker.name().clone(), main.name().clone()]);
        let placed = spec_on::<Ledger>(placement, None).cluster_name("ledger");
        Supervisor::one_for_one().child(placed).child(keyed()).start(&main).await.unwrap();
        singleton_on(&worker, &main).await;
        let keys = (0..20).map(|key| other.keyed::<Ledger>("ledgers").via(key.to_string()));
        let named = other.names().via::<Ledger>("ledger");
        for round in 0..4 {
            named.call(|it| it.add(round)).await.unwrap().unwrap();
            for key in keys.clone() {
                key.call(|it| it.add(round)).await.unwrap().unwrap();
            }
            match round {
                0 => drop(supervise(&worker, keyed()).await),
                1 => cut_off(&world, &worker).await,
                _ => heal(&world).await,
            }
            sleep(DEADLINE).await;
        }
        assert_eq!(entries(&worker).await, [0, 1, 2, 3]);
        let mut is_any_moved = false;
        for key in keys {
            assert_eq!(key.call(|it| it.entries()).await.unwrap(), [0, 1, 2, 3]);
            is_any_moved |= key.pid().await.unwrap().any().node() == worker.name();
        }
        assert!(is_any_moved);
    });
}
