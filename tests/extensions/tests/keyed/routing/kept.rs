//! The tables' record of kept keys survives a restart of all nodes, and does not bring released keys back.

use starlings::inspection::{Cell, Query};
use starlings::keyed::KeyedError;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{DEADLINE, ms, secs, simulate, supervise};
use starlings_tables::internal::testing::TablesConfigForTests as _;
use starlings_testing::World;
use tokio::time::sleep;

use super::cluster::{
    KIND, Load, host, host_all, keys, rebalance, start, start_patient, start_voters, stats, workers,
};
use super::worker::{Setup, Worker};

const KEYS: usize = 12;

/// Workers that are soon passivated unless they are kept.
fn short_lived() -> Keyed<Worker> {
    Setup::default().keyed().idle(secs(1))
}

/// Starts three voters that host the workers, and keeps the keys.
async fn voters_with_kept_keys(world: &World) -> [Node; 3] {
    let nodes = start_voters(world, ["a", "b", "c"]).await;
    host_all(world, &nodes.each_ref(), short_lived()).await;
    keep_all(&nodes[0]).await;
    // The followers learn of the last commit.
    sleep(secs(1)).await;
    nodes
}

async fn restart_host(world: &World, node: &Node) -> Node {
    let node = world.restart(node).await.unwrap();
    supervise(&node, short_lived().into_child(KIND)).await;
    node
}

async fn keep_all(node: &Node) {
    for key in keys(KEYS) {
        workers(node).keep(&key).await.unwrap();
    }
}

async fn release_all(node: &Node) {
    for key in keys(KEYS) {
        workers(node).release(&key).await.unwrap();
    }
}

/// Asserts that the hosts together reach this many running actors, and keep them for longer than the idle time.
async fn expect_running(node: &Node, count: usize) {
    let running = async || {
        let all = node.kind_stats(KIND).await.into_iter();
        all.map(|(_, stats)| stats.unwrap().actors).sum::<u64>()
    };
    let _ = until(DEADLINE, async || running().await == count as u64).await;
    for _ in 0..5 {
        assert_eq!(running().await, count as u64);
        sleep(secs(1)).await;
    }
}

#[test]
fn a_former_host_does_not_confirm_a_keep() {
    simulate(async |world| {
        let [a, b, former] = start_patient(&world, ["a", "b", "c"]).await;
        host_all(&world, &[&a, &b], short_lived()).await;
        let supervisor = Supervisor::one_for_one().child(short_lived().into_child(KIND));
        let supervisor = supervisor.start(&former).await.unwrap();
        sleep(secs(1)).await;
        supervisor.terminate_child(KIND.into()).await.unwrap().unwrap();
        sleep(secs(1)).await;

        workers(&a).keep("0").await.unwrap();
        world.pause(&b);
        assert_eq!(workers(&a).keep("1").await, Err(KeyedError::Unconfirmed));
    });
}

#[test]
fn a_keep_succeeds_while_the_second_host_leaves() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host_all(&world, &[&a, &b], short_lived()).await;
        world.delay(&a, &b, ms(10)..=ms(10));

        let mut load = Load::default();
        load.add(&world, async move |key| {
            workers(&a).keep(&key.to_string()).await.unwrap();
            sleep(ms(1)).await;
        });
        sleep(ms(105)).await;
        b.shutdown().await;
        load.stop().await;
    });
}

// promise: keyed.keep
#[test]
fn kept_keys_survive_a_restart_of_all_nodes() {
    simulate(async |world| {
        let [a, b, c] = voters_with_kept_keys(&world).await;
        workers(&a).release("0").await.unwrap();
        world.nodes().iter().for_each(|node| world.kill(node));
        let restart = |node| restart_host(&world, node);
        let (a, ..) = tokio::join!(restart(&a), restart(&b), restart(&c));
        expect_running(&a, KEYS - 1).await;
    });
}

/// Starts the only voter, and two nodes without a replica.
async fn start_voter_and_guests(world: &World) -> [Node; 3] {
    mesh(world, ["a", "g", "h"], |it| {
        it.tables(TablesConfig::voters(["a@test"]).stored_in("t").replicas_max(1))
    })
    .await
}

// promise: keyed.keep
#[test]
#[ignore = "slow"]
fn hosts_without_a_replica_record_kept_keys_and_start_them_after_a_restart_of_all_nodes() {
    simulate(async |world| {
        let [_, g, h] = start_voter_and_guests(&world).await;
        host_all(&world, &[&g, &h], short_lived()).await;
        rebalance(&g).await;
        keep_all(&g).await;
        workers(&g).release("0").await.unwrap();
        assert!(!g.tables().has_replica() && !h.tables().has_replica());
        for (running, released) in [(KEYS - 1, "1"), (KEYS - 2, "2")] {
            world.nodes().iter().for_each(|node| world.kill(node));
            let [_, g, h] = start_voter_and_guests(&world).await;
            host_all(&world, &[&g, &h], short_lived()).await;
            rebalance(&g).await;
            expect_running(&g, running).await;
            workers(&g).release(released).await.unwrap();
        }
    });
}

/// Only the cache of `h` has the keys from before the restart of `g`.
#[test]
#[ignore = "slow"]
fn released_keys_do_not_return_with_a_host_without_a_replica_that_was_cut_off() {
    simulate(async |world| {
        let [a, g, h] = start_voter_and_guests(&world).await;
        host_all(&world, &[&g, &h], short_lived()).await;
        rebalance(&g).await;
        keep_all(&g).await;
        world.partition(&[&h], &[&a, &g]);
        world.kill(&g);
        let g = restart_host(&world, &g).await;
        expect_running(&g, KEYS).await;
        release_all(&g).await;
        world.heal();
        until(DEADLINE, async || g.kinds()[0].nodes.len() == 2).await.unwrap();
        rebalance(&g).await;
        expect_running(&g, 0).await;
    });
}

/// The number of rows in the table of kept keys.
async fn record_count(node: &Node) -> u64 {
    let tables = node.report(node.name(), Query::new("tables").filter("starlings.kept")).await;
    let Some(&Cell::Count(count)) = tables.unwrap().cell(0, "rows") else { return 0 };
    count
}

/// The first host has one write in flight and the others queued when it is paused.
#[test]
#[ignore = "slow"]
fn a_paused_host_does_not_undo_the_releases_of_the_next_host_whose_records_are_later_removed() {
    simulate(async |world| {
        let [a, g, h] = start_voter_and_guests(&world).await;
        host_all(&world, &[&g, &h], short_lived()).await;
        sleep(secs(1)).await;
        world.delay(&g, &a, ms(200)..=ms(200));
        let keep = |key: String| {
            let workers = workers(&h);
            world.spawn(async move { workers.keep(&key).await })
        };
        let keeps: Vec<_> = keys(KEYS).map(keep).collect();
        sleep(ms(100)).await;
        world.pause(&g);
        for keeping in keeps {
            keeping.await.unwrap().unwrap();
        }
        release_all(&h).await;
        world.resume(&g);
        sleep(secs(10)).await;
        expect_running(&h, 0).await;

        assert_eq!(record_count(&a).await, KEYS as u64);
        for node in [&g, &h] {
            world.set_clock(node, world.now() + secs(600));
        }
        until(DEADLINE, async || record_count(&a).await == 0).await.unwrap();
        expect_running(&h, 0).await;
    });
}

#[test]
#[ignore = "slow"]
fn a_keep_follows_a_release_by_a_previous_host_whose_clock_is_ahead() {
    simulate(async |world| {
        let [a, g, h] = start_voter_and_guests(&world).await;
        host_all(&world, &[&g, &h], short_lived()).await;
        world.set_clock(&g, world.now() + secs(300));
        keep_all(&g).await;
        release_all(&g).await;
        world.delay(&h, &a, secs(1)..=secs(1));
        g.evacuate_keys().await.unwrap();
        keep_all(&h).await;
        sleep(secs(10)).await;
        expect_running(&h, KEYS).await;
    });
}

#[test]
#[ignore = "slow"]
fn a_release_right_after_a_restart_of_all_nodes_follows_a_keep_whose_clock_was_ahead() {
    simulate(async |world| {
        let [_, g, _] = start_voter_and_guests(&world).await;
        host(&world, &g, short_lived()).await;
        world.set_clock(&g, world.now() + secs(300));
        keep_all(&g).await;
        world.set_clock(&g, world.now());
        world.nodes().iter().for_each(|node| world.kill(node));

        let [a, g, _] = start_voter_and_guests(&world).await;
        world.delay(&a, &g, ms(200)..=ms(200));
        host(&world, &g, short_lived()).await;
        release_all(&g).await;
        sleep(secs(10)).await;
        expect_running(&g, 0).await;
    });
}

#[test]
fn hosts_without_a_replica_record_the_releases_of_a_host_without_tables() {
    simulate(async |world| {
        let [a, g, _] = start_voter_and_guests(&world).await;
        host(&world, &g, short_lived()).await;
        keep_all(&g).await;
        let [plain] = start(&world, ["plain"]).await;
        host(&world, &plain, short_lived()).await;
        g.evacuate_keys().await.unwrap();
        release_all(&g).await;
        sleep(secs(1)).await;
        world.kill(&plain);
        world.kill(&g);
        host(&world, &a, short_lived()).await;
        expect_running(&a, 0).await;
    });
}

#[test]
fn a_node_that_keeps_reconnecting_does_not_prevent_a_host_without_a_replica_from_recording_keys() {
    simulate(async |world| {
        let [a, g, h] = start_voter_and_guests(&world).await;
        host(&world, &g, short_lived()).await;
        world.delay(&g, &a, secs(1)..=secs(1));
        let flap = async {
            loop {
                let _ = h.disconnect(g.name());
                sleep(ms(100)).await;
                let _ = h.connect(g.name(), None).await;
                sleep(ms(500)).await;
            }
        };
        let record = async {
            sleep(secs(3)).await;
            workers(&g).keep("0").await.unwrap();
            until(DEADLINE, async || record_count(&a).await == 1).await.unwrap();
        };
        tokio::select! {
            biased;
            () = record => {}
            () = flap => {}
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_release_is_recorded_once_the_tables_have_recovered_from_a_full_restart() {
    simulate(async |world| {
        let [a, b, _] = voters_with_kept_keys(&world).await;
        world.nodes().iter().for_each(|node| world.kill(node));
        let a = restart_host(&world, &a).await;
        workers(&a).get("0").count().timeout(DEADLINE).await.unwrap();
        release_all(&a).await;

        restart_host(&world, &b).await;
        a.tables().ready().await.unwrap();
        sleep(secs(15)).await;
        expect_running(&a, 0).await;
    });
}

/// Only the cache of `c` has the keys from before the restart of `a` and `b`.
#[test]
#[ignore = "slow"]
fn released_keys_do_not_return_with_a_node_that_was_cut_off() {
    simulate(async |world| {
        let [a, b, c] = voters_with_kept_keys(&world).await;
        world.partition(&[&c], &[&a, &b]);
        world.kill(&a);
        world.kill(&b);
        let (a, _) = tokio::join!(restart_host(&world, &a), restart_host(&world, &b));
        expect_running(&a, KEYS).await;
        release_all(&a).await;
        world.heal();
        until(DEADLINE, async || a.kinds()[0].nodes.len() == 3).await.unwrap();
        expect_running(&a, 0).await;
    });
}

#[test]
fn released_keys_do_not_return_with_a_host_that_has_its_own_tables() {
    simulate(async |world| {
        let [a, b] =
            mesh(&world, ["a", "b"], |it| it.tables(TablesConfig::alone().stored_in("t"))).await;
        a.tables().ready().await.unwrap();
        host(&world, &a, short_lived()).await;
        keep_all(&a).await;
        host(&world, &b, short_lived()).await;
        a.evacuate_keys().await.unwrap();
        release_all(&a).await;
        a.resume_keys();
        b.shutdown().await;
        expect_running(&a, 0).await;
    });
}

#[test]
fn recorded_keys_run_and_can_be_released_on_a_host_without_tables() {
    simulate(async |world| {
        let [a] =
            mesh(&world, ["a"], |it| it.tables(TablesConfig::voters(["a@test"]).stored_in("t")))
                .await;
        a.tables().ready().await.unwrap();
        host(&world, &a, short_lived()).await;
        keep_all(&a).await;
        a.shutdown().await;
        let a = restart_host(&world, &a).await;
        expect_running(&a, KEYS).await;

        let [b] = start(&world, ["b"]).await;
        host(&world, &b, short_lived()).await;
        rebalance(&b).await;
        expect_running(&a, KEYS).await;
        assert!(stats(&b).await.actors > 0);

        release_all(&a).await;
        b.shutdown().await;
        expect_running(&a, 0).await;
    });
}

#[test]
fn kept_keys_run_on_a_second_host_that_has_its_own_tables() {
    simulate(async |world| {
        let [a, b] =
            mesh(&world, ["a", "b"], |it| it.tables(TablesConfig::alone().in_memory())).await;
        host(&world, &a, short_lived()).await;
        keep_all(&a).await;
        host(&world, &b, short_lived()).await;
        rebalance(&b).await;
        expect_running(&a, KEYS).await;
    });
}

#[test]
#[ignore = "slow"]
fn keys_that_are_released_and_kept_again_without_a_quorum_stay_kept() {
    simulate(async |world| {
        let [a, b, c] = start_voters(&world, ["a", "b", "c"]).await;
        host(&world, &a, short_lived()).await;
        keep_all(&a).await;
        world.partition(&[&a], &[&b, &c]);
        sleep(secs(10)).await;
        release_all(&a).await;
        expect_running(&a, 0).await;
        keep_all(&a).await;
        world.heal();
        sleep(secs(20)).await;
        expect_running(&a, KEYS).await;
    });
}

#[test]
#[ignore = "slow"]
fn the_next_host_completes_a_release_that_was_accepted_without_a_quorum() {
    simulate(async |world| {
        let [a, b, c, first, next] = start_voters(&world, ["a", "b", "c", "first", "next"]).await;
        host_all(&world, &[&first, &next], short_lived()).await;
        keep_all(&first).await;
        sleep(secs(1)).await;
        world.partition(&[&a, &b, &c], &[&first, &next]);
        sleep(secs(10)).await;
        release_all(&first).await;
        first.shutdown().await;
        world.heal();
        sleep(secs(40)).await;
        expect_running(&next, 0).await;

        // The cache is gone with its last host, so only the tables' record is left.
        next.shutdown().await;
        host(&world, &a, short_lived()).await;
        expect_running(&a, 0).await;
    });
}

#[test]
#[ignore = "very slow"]
fn a_host_that_was_cut_off_with_an_unrecorded_release_does_not_undo_a_later_keep() {
    simulate(async |world| {
        let [a, b, c, cut_off, other] = start_voters(&world, ["a", "b", "c", "cut", "other"]).await;
        host_all(&world, &[&cut_off, &other], short_lived()).await;
        rebalance(&other).await;
        keep_all(&other).await;
        sleep(secs(1)).await;
        world.partition(&[&a, &b, &c], &[&cut_off, &other]);
        sleep(secs(10)).await;
        release_all(&other).await;
        world.heal();
        world.partition(&[&cut_off], &[&a, &b, &c, &other]);
        sleep(secs(30)).await;
        keep_all(&other).await;
        sleep(secs(5)).await;
        world.heal();
        sleep(secs(40)).await;
        assert_eq!(stats(&cut_off).await.actors + stats(&other).await.actors, KEYS as u64);
    });
}

/// The tombstones reach the other side only after it has recorded the `keep`.
#[test]
#[ignore = "very slow"]
fn a_release_on_one_side_of_a_partition_does_not_undo_a_later_keep_on_the_other() {
    simulate(async |world| {
        let [a, b, c] = voters_with_kept_keys(&world).await;
        world.partition(&[&c], &[&a, &b]);
        sleep(secs(20)).await;
        release_all(&c).await;
        sleep(secs(1)).await;
        keep_all(&a).await;
        sleep(secs(5)).await;
        world.heal();
        sleep(secs(30)).await;
        expect_running(&a, KEYS).await;

        world.nodes().iter().for_each(|node| world.kill(node));
        let (a, _) = tokio::join!(restart_host(&world, &a), restart_host(&world, &b));
        expect_running(&a, KEYS).await;
    });
}

#[test]
#[ignore = "slow"]
fn a_release_on_the_minority_side_of_a_partition_undoes_an_earlier_repeated_keep() {
    simulate(async |world| {
        let [a, b, c] = voters_with_kept_keys(&world).await;
        world.partition(&[&c], &[&a, &b]);
        sleep(secs(20)).await;
        keep_all(&a).await;
        sleep(secs(1)).await;
        release_all(&c).await;
        world.heal();
        sleep(secs(30)).await;
        expect_running(&a, 0).await;
    });
}
