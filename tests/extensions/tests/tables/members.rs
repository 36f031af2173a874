//! Membership changes among nodes that keep their tables only in memory.

use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::tables::{HaltReason, NoQuorumCause, ReformError, VALUE_BYTES_MAX};
use starlings::until;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{LIST, numbers, until_all_voters_up};
use starlings_fixtures::world::{
    cut_off, heal, spawn_all, start_tables, three_voters, three_voters_with,
};
use starlings_fixtures::{DEADLINE, assert_fails, reconnect, simulate};
use starlings_testing::World;
use tokio::time::sleep;

#[test]
fn a_table_opens_before_the_other_voters_have_started() {
    simulate(async |world| {
        let b = start_tables(&world, "b", LIST).await;
        let table = numbers(&b).await;
        assert_fails!(table.get(&1), TableError::NoQuorum(NoQuorumCause::Missing(_)));
        let tables = b.tables();
        assert!(
            tables.voters().members.iter().map(|it| (it.votes, it.is_up)).eq([(true, false); 3])
        );
        let ready = world.spawn(async move { tables.ready().await });
        sleep(DEADLINE).await;
        start_tables(&world, "a", LIST).await;
        start_tables(&world, "c", LIST).await;
        ready.await.unwrap().unwrap();
        assert_eq!(table.get(&1).unwrap(), None);
    });
}

#[test]
fn a_rolling_restart_of_three_memories_loses_nothing() {
    simulate(async |world| {
        let [leader, ..] = three_voters(&world).await;
        put(&leader, 1, 1).await;
        for (at, name) in [(0, "a"), (1, "b"), (2, "c"), (2, "c"), (1, "b"), (0, "a")] {
            world.nodes()[at].shutdown().await;
            start_tables(&world, name, LIST).await;
        }
        until_all_voters_up(&world.nodes()).await;
        assert_eq!(committed_rows(&world.nodes()[0]).await, [(1, 1)]);
    });
}

#[test]
#[ignore = "slow"]
fn a_node_off_the_list_has_a_replica_and_no_vote() {
    simulate(async |world| {
        let [leader, ..] = three_voters(&world).await;
        let big = leader.open_table::<u8, String>("big").await.unwrap();
        // Write more than the log keeps, so that the new replica starts from a snapshot.
        for key in 0..20 {
            big.put(&key, &"x".repeat(VALUE_BYTES_MAX - 3)).await.unwrap();
        }
        let copy = start_tables(&world, "d", LIST).await;
        put(&copy, 1, 1).await;
        let there = copy.open_table::<u8, String>("big").await.unwrap();
        assert_eq!(there.snapshot().unwrap().stats(), big.snapshot().unwrap().stats());
        let votes: Vec<_> = copy.tables().voters().members.iter().map(|it| it.votes).collect();
        assert_eq!(votes, [true, true, true, false]);
    });
}

#[test]
fn a_new_list_replaces_a_voter_by_a_rolling_restart() {
    simulate(async |world| {
        let list = ["b@h", "c@h", "d@h"];
        three_voters(&world).await;
        let [a, b, c] = world.nodes().try_into().unwrap();
        put(&a, 1, 1).await;
        let d = start_tables(&world, "d", list).await;
        for (node, name) in [(b, "b"), (c, "c")] {
            node.shutdown().await;
            committed_rows(&start_tables(&world, name, list).await).await;
        }
        let votes = || d.tables().voters().members.into_iter().map(|member| member.votes);
        until(DEADLINE, async || votes().eq([false, true, true, true])).await.unwrap();
        a.shutdown().await;
        until_all_voters_up(&world.nodes()).await;
        assert_eq!(committed_rows(&d).await, [(1, 1)]);
    });
}

#[test]
fn a_survivor_reforms_a_group_whose_quorum_has_lost_its_rows() {
    simulate(async |world| {
        let [a, b, c] = three_voters(&world).await;
        put(&c, 1, 1).await;
        let lock = c.lock(["x"]).await.unwrap();
        assert_fails!(c.tables().reform().await, TableError::Reform(ReformError::NotLost));
        cut_off(&world, &c).await;
        world.kill(&a);
        world.kill(&b);
        world.heal();
        let a = world.restart(&a).await.unwrap();
        world.restart(&b).await.unwrap();
        sleep(Duration::from_secs(60)).await;
        assert_fails!(
            numbers(&c).await.put(&2, &2).await,
            TableError::NoQuorum(NoQuorumCause::MajorityLost)
        );
        assert_fails!(a.tables().reform().await, TableError::Reform(ReformError::NoRows));
        c.tables().reform().await.unwrap();
        until_all_voters_up(&world.nodes()).await;
        assert_eq!(committed_rows(&a).await, [(1, 1)]);
        assert!(a.lock(["x"]).await.unwrap().token() > lock.token() && !lock.is_held());
    });
}

/// Goal: after a `reform` on the minority side of a partition, only one group serves, and the operator can still choose the
/// majority's rows, although they are only in memory.
#[test]
fn a_quorum_halts_and_keeps_its_rows_beside_a_group_that_was_reformed_by_mistake() {
    simulate(async |world| {
        let [leader, follower, apart] = three_voters(&world).await;
        put(&apart, 1, 1).await;
        cut_off(&world, &apart).await;
        until(DEADLINE, async || apart.tables().reform().await.is_ok()).await.unwrap();
        put(&leader, 2, 2).await;
        let lock = leader.lock(["x"]).await.unwrap();
        heal(&world).await;
        for node in [&leader, &follower] {
            until(DEADLINE, async || node.tables().check_ready().is_err()).await.unwrap();
            assert_fails!(node.lock(["y"]).await, TableError::Halted(HaltReason::Superseded));
        }
        assert!(!lock.is_held());
        assert_eq!(committed_rows(&apart).await, [(1, 1)]);
        assert_fails!(leader.tables().reform().await, TableError::Reform(ReformError::NotLost));

        world.kill(&apart);
        until(DEADLINE, async || leader.tables().reform().await.is_ok()).await.unwrap();
        assert_eq!(committed_rows(&leader).await, [(1, 1), (2, 2)]);
        leader.tables().check_ready().unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn a_reform_of_a_replica_that_is_cut_off_from_all_voters_halts_none_of_them() {
    simulate(async |world| {
        let voters = three_voters(&world).await;
        let stray = start_tables(&world, "d", LIST).await;
        put(&stray, 1, 1).await;
        cut_off(&world, &stray).await;
        until(DEADLINE, async || stray.tables().reform().await.is_ok()).await.unwrap();
        heal(&world).await;
        sleep(DEADLINE).await;
        until_all_voters_up(&voters).await;

        stray.tables().set_voters(["d@h"]).await.unwrap();
        sleep(DEADLINE).await;
        assert!(voters[0].tables().voters().members.iter().all(|it| it.is_listed == it.votes));
    });
}

/// Starts five voters with files. One is reformed by mistake, halts the others, and is killed. Returns the four that have halted:
/// the first lacks the row 2, which the others have acknowledged.
async fn with_halted_voters(world: &World) -> Vec<Node> {
    let list = ["a@h", "b@h", "c@h", "d@h", "e@h"];
    let config = TablesConfig::voters(list).stored_in("tables");
    world.start(list, async move |it| it.tables(config.clone()).start().await).await.unwrap();
    let mut nodes = world.nodes();
    let stray = nodes.pop().unwrap();
    for node in [&nodes[0], &stray] {
        put(node, 1, 1).await;
        cut_off(world, node).await;
    }
    until(DEADLINE, async || stray.tables().reform().await.is_ok()).await.unwrap();
    put(&nodes[1], 2, 2).await;
    // The first voter meets the stray node before it can catch up.
    world.heal();
    world.partition(&[&nodes[0]], &[&nodes[1], &nodes[2], &nodes[3]]);
    for node in &nodes {
        reconnect(node, &stray).await;
        until(DEADLINE, async || is_superseded(node)).await.unwrap();
    }
    world.kill(&stray);
    heal(world).await;
    sleep(Duration::from_secs(10)).await;
    nodes
}

fn is_superseded(node: &Node) -> bool {
    matches!(node.tables().check_ready(), Err(TableError::Halted(HaltReason::Superseded)))
}

#[test]
fn halted_voters_compare_their_logs_and_only_one_of_them_reforms() {
    simulate(async |world| {
        let nodes = with_halted_voters(&world).await;
        assert_fails!(nodes[0].tables().reform().await, TableError::Reform(ReformError::Behind(_)));
        let reform = |node: Node| async move { node.tables().reform().await.ok().map(|()| node) };
        let outcomes = spawn_all(&world, nodes.into_iter().map(reform)).await;
        let [node] = outcomes.into_iter().flatten().collect::<Vec<_>>().try_into().unwrap();
        assert_eq!(committed_rows(&node).await, [(1, 1), (2, 2)]);
    });
}

/// Sequence: an old voter returns after a reform and halts, and the new group then loses its quorum.
#[test]
fn a_halted_voter_is_not_reformed_beside_a_survivor_of_the_later_group() {
    simulate(async |world| {
        let [stale, dead, survivor] = three_voters(&world).await;
        let new = start_tables(&world, "d", LIST).await;
        put(&new, 1, 1).await;
        committed_rows(&survivor).await;
        world.kill(&dead);
        cut_off(&world, &stale).await;
        until(DEADLINE, async || survivor.tables().reform().await.is_ok()).await.unwrap();
        let list = [survivor.name().as_str(), "d@h"];
        until(DEADLINE, async || survivor.tables().set_voters(list).await.is_ok()).await.unwrap();
        heal(&world).await;
        until(DEADLINE, async || is_superseded(&stale)).await.unwrap();
        world.kill(&new);
        sleep(DEADLINE).await;
        assert_fails!(stale.tables().reform().await, TableError::Reform(ReformError::Behind(_)));
        assert!(!is_superseded(&survivor));
    });
}

#[test]
#[ignore = "slow"]
fn a_superseded_quorum_stays_halted_across_restarts_until_it_is_reformed() {
    simulate(async |world| {
        let nodes = with_halted_voters(&world).await;
        nodes.iter().for_each(|node| world.power_off(node));
        for node in &nodes {
            world.restart(node).await.unwrap();
        }
        sleep(DEADLINE).await;
        assert!(world.nodes().iter().all(is_superseded));
        let is_reformed = async |node: &Node| node.tables().reform().await.is_ok();
        for node in world.nodes() {
            if is_reformed(&node).await {
                node.shutdown().await;
                let node = world.restart(&node).await.unwrap();
                return assert_eq!(committed_rows(&node).await, [(1, 1), (2, 2)]);
            }
        }
        panic!("no node can be reformed");
    });
}

#[test]
fn a_reform_does_not_reuse_the_versions_of_lost_writes() {
    simulate(async |world| {
        let [leader, follower, survivor] = three_voters(&world).await;
        let version =
            async |node| numbers(node).await.fetch_versioned(&1).await.unwrap().unwrap().version;
        put(&survivor, 1, 0).await;
        cut_off(&world, &survivor).await;
        for value in 1..20 {
            put(&leader, 1, value).await;
        }
        let lost = version(&leader).await;
        world.kill(&leader);
        world.kill(&follower);
        until(DEADLINE, async || survivor.tables().reform().await.is_ok()).await.unwrap();
        put(&survivor, 1, 20).await;
        assert!(version(&survivor).await > lost);
    });
}

#[test]
#[ignore = "very slow"]
fn a_new_copy_takes_the_place_of_one_that_has_left_a_full_group() {
    simulate(async |world| {
        let [leader, ..] = three_voters(&world).await;
        put(&leader, 1, 1).await;
        let oldest = start_tables(&world, "old0", LIST).await;
        committed_rows(&oldest).await;
        for number in 1..13 {
            committed_rows(&start_tables(&world, &format!("old{number}"), LIST).await).await;
        }
        oldest.shutdown().await;
        assert_eq!(
            numbers(&start_tables(&world, "new", LIST).await).await.get(&1).unwrap(),
            Some(1)
        );
    });
}

#[test]
fn a_voter_that_does_not_reach_the_leader_names_it() {
    simulate(async |world| {
        let [leader, node, _] = three_voters(&world).await;
        world.partition(&[&leader], &[&node]);
        world.reset(&leader, &node);
        sleep(Duration::from_secs(10)).await;
        let refused = numbers(&node).await.put(&1, &1).await;
        assert_fails!(refused, TableError::NoQuorum(NoQuorumCause::Missing(nodes)) if nodes == [leader.name().clone()]);
    });
}

#[test]
fn voters_that_retire_before_the_new_list_takes_effect_are_missing_and_not_lost() {
    simulate(async |world| {
        let config = |list: [&str; 3]| TablesConfig::voters(list).stored_in("tables");
        let nodes = three_voters_with(&world, config(LIST)).await;
        put(&nodes[0], 1, 1).await;
        nodes.iter().for_each(|node| world.kill(node));
        let list = ["a@h", "d@h", "e@h"];
        let a = start_tables(&world, "a", config(list)).await;
        start_tables(&world, "d", config(list)).await;
        start_tables(&world, "e", config(list)).await;
        sleep(Duration::from_secs(20)).await;
        assert_fails!(
            numbers(&a).await.put(&2, &2).await,
            TableError::NoQuorum(NoQuorumCause::EarlierVotersMissing)
        );
        start_tables(&world, "b", config(list)).await;
        assert_eq!(committed_rows(&a).await, [(1, 1)]);
    });
}

#[test]
fn a_node_does_not_reform_beside_a_group_that_was_already_reformed() {
    simulate(async |world| {
        let config = TablesConfig::voters(LIST).stored_in("tables");
        let [first, second, survivor] = three_voters_with(&world, config).await;
        put(&survivor, 1, 1).await;
        world.kill(&first);
        world.kill(&second);
        until(DEADLINE, async || survivor.tables().reform().await.is_ok()).await.unwrap();
        let first = world.restart(&first).await.unwrap();
        sleep(Duration::from_secs(30)).await;
        assert_fails!(first.tables().check_ready(), TableError::Halted(HaltReason::Superseded));
        assert_fails!(first.tables().reform().await, TableError::Reform(ReformError::NotLost));
        let report = first.report(first.name(), Query::new("raft")).await.unwrap();
        assert!(matches!(report.cell(0, "last_index"), Some(Cell::Count(2..))), "{report:?}");
    });
}

#[test]
fn nodes_whose_lists_share_no_name_report_an_error() {
    simulate(async |world| {
        let a = start_tables(&world, "a", ["a@h"]).await;
        start_tables(&world, "b", ["b@h"]).await;
        let is_reported = async || {
            let report = a.report(a.name(), Query::new("problems")).await.unwrap();
            report.cell(0, "kind") == Some(&"TablesNotShared".into())
        };
        until(DEADLINE, is_reported).await.unwrap();
    });
}
