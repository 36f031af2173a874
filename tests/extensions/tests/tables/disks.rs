//! Tables that are stored on simulated disks.

use starlings::prelude::*;
use starlings::tables::{NoQuorumCause, ReformError, VALUE_BYTES_MAX};
use starlings::until;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{LIST, numbers, until_all_voters_up};
use starlings_fixtures::world::{start_tables, three_voters_with};
use starlings_fixtures::{DEADLINE, assert_fails, simulate};

/// A voter of [`LIST`] with a file on its simulated disk.
fn voter_in(file: &str) -> TablesConfig {
    TablesConfig::voters(LIST).stored_in(file)
}

// promise: table.stored
#[test]
fn two_of_three_files_have_all_that_was_acknowledged() {
    simulate(async |world| {
        let [a, b, c] = three_voters_with(&world, voter_in("tables")).await;
        world.crash(&c);
        put(&a, 1, 1).await;
        world.crash(&a);
        world.crash(&b);
        let c = world.restart(&c).await.unwrap();
        world.restart(&b).await.unwrap();
        assert_eq!(committed_rows(&c).await, [(1, 1)]);
    });
}

// promise: table.stored
#[test]
#[ignore = "slow"]
fn one_node_grows_to_three_which_save_its_snapshot() {
    simulate(async |world| {
        let b = start_tables(&world, "b", TablesConfig::alone().stored_in("tables")).await;
        let big = b.open_table::<u8, String>("big").await.unwrap();
        for key in 0..3 {
            big.put(&key, &"x".repeat(VALUE_BYTES_MAX - 3)).await.unwrap();
        }
        b.shutdown().await;
        let b = start_tables(&world, "b", voter_in("tables")).await;
        put(&b, 1, 1).await;
        let a = start_tables(&world, "a", voter_in("tables")).await;
        let c = start_tables(&world, "c", voter_in("tables")).await;
        until_all_voters_up(&world.nodes()).await;
        for node in [&b, &a, &c] {
            node.shutdown().await;
        }
        world.restart(&a).await.unwrap();
        let c = world.restart(&c).await.unwrap();
        assert_eq!(committed_rows(&c).await, [(1, 1)]);
        let there = c.open_table::<u8, String>("big").await.unwrap();
        assert_eq!(there.snapshot().unwrap().stats(), big.snapshot().unwrap().stats());
    });
}

#[test]
fn a_reformed_group_is_saved() {
    simulate(async |world| {
        let [a, b, c] = three_voters_with(&world, voter_in("tables")).await;
        put(&c, 1, 1).await;
        for node in [&a, &b] {
            world.crash(node);
            world.wipe_disk(node);
        }
        until(DEADLINE, async || c.tables().reform().await.is_ok()).await.unwrap();
        c.shutdown().await;
        for node in [&c, &b, &a] {
            world.restart(node).await.unwrap();
        }
        until_all_voters_up(&world.nodes()).await;
        assert_eq!(committed_rows(&world.nodes()[0]).await, [(1, 1)]);
    });
}

#[test]
fn a_file_of_another_group_is_named() {
    simulate(async |world| {
        let theirs = three_voters_with(&world, voter_in("theirs")).await;
        put(&world.nodes()[2], 7, 7).await;
        world.nodes()[2].shutdown().await;
        theirs.iter().for_each(|node| world.kill(node));
        let ours = three_voters_with(&world, voter_in("ours")).await;
        put(&world.nodes()[0], 1, 1).await;
        world.nodes()[2].shutdown().await;
        let c = start_tables(&world, "c", voter_in("theirs")).await;
        let table = numbers(&c).await;
        assert_fails!(table.get(&7), TableError::NoQuorum(NoQuorumCause::OtherGroup(_)));
        assert_eq!(committed_rows(&world.nodes()[0]).await, [(1, 1)]);
        c.shutdown().await;
        ours.iter().for_each(|node| world.kill(node));
        three_voters_with(&world, voter_in("theirs")).await;
        assert_eq!(committed_rows(&world.nodes()[2]).await, [(7, 7)]);
    });
}

#[test]
fn a_voter_that_is_started_without_its_list_is_told_so_and_cannot_reform() {
    simulate(async |world| {
        three_voters_with(&world, voter_in("tables")).await;
        put(&world.nodes()[2], 1, 1).await;
        world.nodes()[2].shutdown().await;
        let c = start_tables(&world, "c", TablesConfig::alone().stored_in("tables")).await;
        assert_fails!(
            numbers(&c).await.put(&2, &2).await,
            TableError::NoQuorum(NoQuorumCause::ListsDiffer(_))
        );
        assert_fails!(c.tables().reform().await, TableError::Reform(ReformError::NotLost));
    });
}
