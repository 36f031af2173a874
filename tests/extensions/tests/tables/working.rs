//! Strict readiness (`check_working`) in rollouts, with right and wrong stores.

use std::time::Duration;

use starlings::inspection::Query;
use starlings::nodes::{NodeBuilder, NotWorkingKind};
use starlings::prelude::*;
use starlings::store::SESSION_TIME;
use starlings::until;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{LIST, numbers};
use starlings_fixtures::world::{
    cut_off, heal, on_disk, start_at_once, start_tables, three_voters, three_voters_with,
};
use starlings_fixtures::{DEADLINE, simulate};
use starlings_tables::internal::shell::TablesForShell as _;
use starlings_tables::internal::testing::TablesConfigForTests as _;
use starlings_testing::{DatabaseFault, SimulatedDatabase, World};
use tokio::time::{Instant, sleep};

async fn until_working(node: &Node) {
    let waited = until(DEADLINE, async || node.check_working().is_ok()).await;
    waited.unwrap_or_else(|_| panic!("{}: {:?}", node.name(), node.check_working()));
}

/// Checks that a node does not work at any time within the deadline, and that it then names this cause.
async fn assert_held_back(node: &Node, cause: &str) {
    assert!(until(DEADLINE, async || node.check_working().is_ok()).await.is_err(), "{cause}");
    let why = node.check_working().unwrap_err().to_string();
    assert!(why.contains(cause), "{why}");
}

async fn start_on(world: &World, name: &str, store: SimulatedDatabase) -> Node {
    let started = world.start([name], async move |it| it.store(store.clone()).start().await);
    let [node] = started.await.unwrap();
    node
}

// promise: node.working: A rolling restart that waits for `check_working` keeps the quorum and every row.
#[test]
#[ignore = "slow"]
fn voters_that_are_killed_as_soon_as_the_previous_one_works_keep_their_rows() {
    for config in [TablesConfig::voters(LIST).in_memory(), on_disk(&LIST)] {
        simulate(async |world| {
            let mut nodes = three_voters_with(&world, config.clone()).await;
            put(&nodes[0], 1, 1).await;
            for index in (0..3).cycle().take(9) {
                world.kill(&nodes[index]);
                nodes[index] = world.restart(&nodes[index]).await.unwrap();
                until_working(&nodes[index]).await;
                assert_eq!(numbers(&nodes[index]).await.get(&1).unwrap(), Some(1));
            }
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_voter_works_only_after_it_has_had_a_quorum_and_then_without_one() {
    simulate(async |world| {
        let a = start_tables(&world, "a", LIST).await;
        assert_held_back(&a, "b@h, c@h").await;
        start_tables(&world, "b", LIST).await;
        start_tables(&world, "c", LIST).await;
        until_working(&a).await;
        cut_off(&world, &a).await;
        assert!(until(DEADLINE, async || a.check_working().is_err()).await.is_err());
    });
}

#[test]
fn a_restarted_voter_that_reaches_no_peer_does_not_work() {
    simulate(async |world| {
        let [node, others @ ..] = three_voters(&world).await;
        node.shutdown().await;
        others.iter().for_each(|other| world.pause(other));
        let node = world.restart(&node).await.unwrap();
        assert_held_back(&node, "has joined no peer").await;
        assert_held_back(&node, "if that peer is gone for good, remove its address").await;
        others.iter().for_each(|other| world.resume(other));
        heal(&world).await;
        while node.nodes().is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        assert_ne!(node.check_working().err().map(|why| why.kind()), Some(NotWorkingKind::Alone));
        until_working(&node).await;
    });
}

#[test]
#[ignore = "very slow"]
fn the_first_voter_with_a_wrong_list_or_store_does_not_work() {
    simulate(async |world| {
        let [a, ..] = three_voters_with(&world, on_disk(&LIST)).await;
        put(&a, 1, 1).await;
        let mut c = world.nodes().into_iter().find(|it| it.name().as_str() == "c@h").unwrap();
        for (config, cause) in [
            (on_disk(&["a@h", "b@h", "x@h"]), "x@h has never joined"),
            (on_disk(&["x@h", "y@h", "z@h"]), "other tables"),
            (TablesConfig::alone().in_memory(), "other tables"),
        ] {
            c.shutdown().await;
            c = start_tables(&world, "c", config).await;
            assert_held_back(&c, cause).await;
        }
        c.shutdown().await;
        c = start_on(&world, "c@h", world.database()).await;
        assert_held_back(&c, "other tables").await;
        c.shutdown().await;
        c = start_tables(&world, "c", on_disk(&LIST)).await;
        until_working(&c).await;
        assert_eq!(committed_rows(&c).await, [(1, 1)]);
    });
}

#[test]
#[ignore = "slow"]
fn a_rollout_of_a_longer_list_of_voters_is_not_held_back() {
    simulate(async |world| {
        let old = three_voters_with(&world, on_disk(&LIST)).await;
        put(&old[0], 1, 1).await;
        let config = || on_disk(&["a@h", "b@h", "c@h", "d@h", "e@h"]);
        let d = start_tables(&world, "d", config()).await;
        until_working(&start_tables(&world, "e", config()).await).await;
        until_working(&d).await;
        for node in old {
            node.shutdown().await;
            let name = node.name().as_str().trim_end_matches("@h");
            until_working(&start_tables(&world, name, config()).await).await;
        }
        d.tables().all_voters_ready().await.unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn a_node_works_only_on_the_database_of_its_peers_and_then_throughout_an_outage() {
    simulate(async |world| {
        let a = start_on(&world, "a@h", world.database()).await;
        until_working(&a).await;
        let b = start_on(&world, "b@h", world.new_database()).await;
        assert_held_back(&b, "another database").await;
        b.shutdown().await;
        let b = start_tables(&world, "b", on_disk(&["b@h"])).await;
        assert_held_back(&b, "another database").await;
        b.shutdown().await;
        let b = start_on(&world, "b@h", world.database()).await;
        until_working(&b).await;

        world.break_database(&[&a, &b], DatabaseFault::Unreachable);
        let has_failed = async || a.check_working().is_err() || b.check_working().is_err();
        assert!(until(DEADLINE, has_failed).await.is_err());
        b.shutdown().await;
        let b = world.restart(&b).await.unwrap();
        assert_held_back(&b, "the database is not available").await;
        assert!(b.tables().check_ready().is_err());
        world.heal();
        until_working(&b).await;
    });
}

// promise: node.working
#[test]
#[ignore = "slow"]
fn voters_that_have_lost_their_volumes_never_work_with_empty_tables_beside_one_that_has_not() {
    simulate(async |world| {
        let nodes = three_voters_with(&world, on_disk(&LIST)).await;
        put(&nodes[0], 1, 1).await;
        sleep(Duration::from_secs(1)).await;
        nodes.iter().for_each(|node| world.kill(node));
        let [first, second, survivor] = nodes;
        world.wipe_disk(&first);
        world.wipe_disk(&second);
        let first = world.restart(&first).await.unwrap();
        world.restart(&second).await.unwrap();
        assert_held_back(&first, survivor.name().as_str()).await;
        let survivor = world.restart(&survivor).await.unwrap();
        assert_held_back(&first, "reform").await;
        survivor.tables().reform().await.unwrap();
        until_working(&first).await;
        assert_eq!(numbers(&first).await.get(&1).unwrap(), Some(1));
    });
}

#[test]
#[ignore = "very slow"]
fn a_node_works_only_once_it_has_a_replica() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).replicas_max(4).in_memory();
        let [leader, ..] = three_voters_with(&world, config.clone()).await;
        put(&leader, 1, 1).await;
        let old = start_tables(&world, "old", config.clone()).await;
        until_working(&old).await;
        let new = start_tables(&world, "new", config).await;
        assert_held_back(&new, "no room").await;
        assert_eq!(new.check_working().unwrap_err().kind(), NotWorkingKind::NoReplica);
        old.shutdown().await;
        until_working(&new).await;
        assert_eq!(numbers(&new).await.get(&1).unwrap(), Some(1));
    });
}

/// Sequence: the node with the wrong database has run longest once the other node with a database has restarted.
#[test]
#[ignore = "very slow"]
fn a_node_with_the_wrong_database_stays_held_back_while_its_peer_restarts() {
    simulate(async |world| {
        let a = start_on(&world, "a@h", world.database()).await;
        until_working(&a).await;
        // With this peer, which has no store, `b` is never alone.
        world.start(["plain@h"], async |it| it.start().await).await.unwrap();
        let b = start_on(&world, "b@h", world.new_database()).await;
        assert_held_back(&b, "another database").await;
        a.shutdown().await;
        assert_held_back(&b, "another database").await;
        let a = world.restart(&a).await.unwrap();
        assert_held_back(&a, "another database").await;
        let c = start_on(&world, "c@h", world.database()).await;
        until_working(&a).await;
        until_working(&c).await;
        assert_held_back(&b, "another database").await;
        a.check_working().unwrap();
    });
}

/// Sequence: all nodes restart, and the one with a database, which needs no quorum, could pass before the others.
#[test]
#[ignore = "slow"]
fn after_a_restart_of_all_two_voters_outvote_the_node_that_has_a_database_instead() {
    simulate(async |world| {
        for node in three_voters_with(&world, on_disk(&LIST)).await {
            node.shutdown().await;
        }
        let a = start_tables(&world, "a", on_disk(&LIST)).await;
        assert!(a.check_working().is_err());
        let wrong = start_on(&world, "c@h", world.database()).await;
        assert_held_back(&wrong, "other tables").await;
        let b = start_tables(&world, "b", on_disk(&LIST)).await;
        until_working(&a).await;
        until_working(&b).await;
        assert_held_back(&wrong, "other tables").await;
    });
}

/// Sequence: all pods are replaced to change the cookie, and the old ones still listen when the new ones start.
#[test]
#[ignore = "slow"]
fn refusals_end_with_the_peers_that_have_refused() {
    simulate(async |world| {
        let is_old = |peer: &NodeId| peer.as_str().starts_with("old");
        let refusing = async move |it: NodeBuilder| it.allow_peers(is_old).start().await;
        let old = world.start(["old0", "old1", "old2"], refusing).await.unwrap();
        let new = world.start(["a", "b", "c"], start_at_once).await.unwrap();
        for node in &new {
            assert!(node.check_working().is_err());
            node.ready().await;
        }
        assert_held_back(&new[0], "has refused this node").await;
        for node in old {
            node.shutdown().await;
        }
        for node in &new {
            until_working(node).await;
        }
    });
}

#[test]
#[ignore = "very slow"]
fn the_database_and_the_raft_group_are_compared_separately() {
    simulate(async |world| {
        let start = async |name, tables: Option<TablesConfig>| {
            let store = world.database();
            let started = world.start([name], async move |it| {
                tables
                    .iter()
                    .cloned()
                    .fold(it, NodeBuilder::tables)
                    .store(store.clone())
                    .start()
                    .await
            });
            let [node] = started.await.unwrap();
            node
        };
        let own_tables = || Some(TablesConfig::alone().in_memory());
        for node in [start("a@h", own_tables()).await, start("b@h", own_tables()).await] {
            until_working(&node).await;
        }
        for node in world.nodes() {
            node.shutdown().await;
        }
        let list = || Some(on_disk(&LIST));
        start("a@h", list()).await;
        start("b@h", list()).await;
        let mut c = start("c@h", list()).await;
        until_working(&c).await;
        for tables in [None, own_tables(), Some(on_disk(&["x@h"]))] {
            c.shutdown().await;
            c = start("c@h", tables).await;
            assert_held_back(&c, "other tables").await;
        }
        c.shutdown().await;
        until_working(&start("c@h", list()).await).await;
    });
}

#[test]
fn after_a_reform_a_listed_node_that_stays_dead_holds_no_restart_back() {
    simulate(async |world| {
        let [survivor, second, third] = three_voters_with(&world, on_disk(&LIST)).await;
        put(&survivor, 1, 1).await;
        for node in [&second, &third] {
            world.kill(node);
            world.wipe_disk(node);
        }
        until(DEADLINE, async || survivor.tables().reform().await.is_ok()).await.unwrap();
        until_working(&world.restart(&second).await.unwrap()).await;
        survivor.shutdown().await;
        until_working(&world.restart(&survivor).await.unwrap()).await;
    });
}

#[test]
#[ignore = "slow"]
fn old_voters_that_return_after_a_reform_neither_work_nor_hold_the_new_group_back() {
    simulate(async |world| {
        let [survivor, second, third] = three_voters_with(&world, on_disk(&LIST)).await;
        put(&second, 1, 1).await;
        put(&third, 1, 1).await;
        put(&survivor, 2, 2).await;
        world.kill(&second);
        world.kill(&third);
        until(DEADLINE, async || survivor.tables().reform().await.is_ok()).await.unwrap();
        for node in [&second, &third] {
            assert_held_back(&world.restart(node).await.unwrap(), "was replaced by `reform`").await;
        }
        until_working(&survivor).await;
    });
}

#[test]
fn one_node_grows_to_three_voters_if_each_starts_once_the_previous_one_works() {
    simulate(async |world| {
        let a = start_tables(&world, "a", TablesConfig::alone().stored_in("tables")).await;
        put(&a, 1, 1).await;
        a.shutdown().await;
        for name in ["a", "b", "c"] {
            let node = start_tables(&world, name, on_disk(&LIST)).await;
            until_working(&node).await;
            assert_eq!(committed_rows(&node).await, [(1, 1)]);
        }
    });
}

#[test]
fn a_node_with_a_database_waits_only_for_the_registration_of_a_peer_that_has_crashed() {
    simulate(async |world| {
        let mut a = start_on(&world, "a@h", world.database()).await;
        let b = start_on(&world, "b@h", world.database()).await;
        until_working(&a).await;
        until_working(&b).await;
        b.shutdown().await;
        a.shutdown().await;

        for seconds in [0..2, 3..6] {
            a = world.restart(&a).await.unwrap();
            a.ready().await;
            let began = Instant::now();
            until_working(&a).await;
            assert!(seconds.contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
            world.kill(&a);
        }

        let began = Instant::now();
        until_working(&world.restart(&b).await.unwrap()).await;
        assert!(began.elapsed() >= SESSION_TIME);
    });
}

#[test]
#[ignore = "slow"]
fn a_second_cluster_on_a_database_is_held_back_even_after_an_outage() {
    simulate(async |world| {
        let live = start_on(&world, "live@h", world.database()).await;
        until_working(&live).await;
        let x = start_on(&world, "x@h", world.database()).await;
        let y = start_on(&world, "y@h", world.database()).await;
        cut_off(&world, &live).await;
        assert!(y.check_working().is_err());
        assert_held_back(&x, "another cluster").await;

        world.break_database(&[&live, &x, &y], DatabaseFault::Unreachable);
        sleep(2 * SESSION_TIME).await;
        world.restart_database();
        world.heal();
        world.partition(&[&live], &[&x, &y]);
        assert_held_back(&y, "another cluster").await;

        live.shutdown().await;
        sleep(SESSION_TIME / 2).await;
        assert!(x.check_working().is_err(), "the first cluster may be restarting");
        until_working(&x).await;
        until_working(&y).await;
    });
}

#[test]
fn of_two_strangers_that_start_at_once_one_works_and_a_later_split_is_only_reported() {
    simulate(async |world| {
        let a = start_on(&world, "a@h", world.database()).await;
        let b = start_on(&world, "b@h", world.database()).await;
        cut_off(&world, &a).await;
        sleep(SESSION_TIME).await;
        assert!(a.check_working().is_err() && b.check_working().is_err());
        sleep(SESSION_TIME).await;
        assert_ne!(a.check_working().is_ok(), b.check_working().is_ok());

        heal(&world).await;
        until_working(&a).await;
        until_working(&b).await;
        let is_reported = async || {
            let report = a.report(a.name(), Query::new("problems")).await.unwrap();
            report.column("kind").any(|kind| *kind == "StoreShared".into())
        };
        cut_off(&world, &a).await;
        until(DEADLINE, is_reported).await.unwrap();
        a.check_working().unwrap();
    });
}

#[test]
fn init_creates_the_tables_once_and_never_beside_a_voter_with_data() {
    simulate(async |world| {
        let config = || on_disk(&LIST).bootstrap(false);
        let init = async |node: &Node| node.tables().create_on(node.name()).await;
        let a = start_tables(&world, "a", config()).await;
        let b = start_tables(&world, "b", config()).await;
        assert!(init(&b).await.unwrap_err().message.contains("c@h"));
        let c = start_tables(&world, "c", config()).await;
        let advises = async || c.check_working().unwrap_err().to_string().contains("PORT init");
        until(DEADLINE, advises).await.unwrap();

        let (first, second) = tokio::join!(init(&b), init(&c));
        assert_ne!(first.is_ok(), second.is_ok());
        assert_eq!(first.and(second).unwrap_err().kind, "Exists");
        for node in [&a, &b, &c] {
            until_working(node).await;
        }
        put(&c, 1, 1).await;

        for node in [&a, &b] {
            world.kill(node);
            world.wipe_disk(node);
        }
        let a = world.restart(&a).await.unwrap();
        let b = world.restart(&b).await.unwrap();
        assert!(init(&a).await.unwrap_err().message.contains("`reform` on c@h"));

        // The survivor needs neither of the others, even after a restart.
        world.kill(&a);
        world.kill(&b);
        until(DEADLINE, async || c.tables().reform().await.is_ok()).await.unwrap();
        c.shutdown().await;
        let c = world.restart(&c).await.unwrap();
        until_working(&c).await;
        assert_eq!(committed_rows(&c).await, [(1, 1)]);
    });
}
