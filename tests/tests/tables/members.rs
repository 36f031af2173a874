//! Nodes without files that come and go.

use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::{Cause, ReformError, VALUE_BYTES_MAX};
use starlings::until;
use tokio::time::sleep;

use crate::group::{DEADLINE, Group, LIST, agreed, assert_fails, numbers, put, short};

#[tokio::test(start_paused = true)]
async fn a_table_opens_before_the_other_voters_have_started() {
    let mut group = Group::default();
    let table = numbers(&group.start("b", LIST).await).await;
    assert_fails!(table.get(&1), TableError::NoQuorum(Cause::Missing(_)));
    let tables = group.nodes[0].tables();
    assert!(tables.voters().members.iter().map(|it| (it.votes, it.is_up)).eq([(true, false); 3]));
    let ready = tokio::spawn(async move { tables.ready().await });
    sleep(DEADLINE).await;
    group.start("a", LIST).await;
    group.start("c", LIST).await;
    ready.await.unwrap().unwrap();
    assert_eq!(table.get(&1).unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_of_three_memories_loses_nothing() {
    let mut group = Group::of_three().await;
    put(&group.nodes[0], 1, 1).await;
    for name in ["a", "b", "c", "c", "b", "a"] {
        group.stop(name).await;
        group.start(name, LIST).await;
    }
    group.is_whole().await;
    assert_eq!(agreed(&group.nodes[0]).await, [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_node_off_the_list_has_a_copy_and_no_vote() {
    let mut group = Group::of_three().await;
    let big = group.nodes[0].open_table::<u8, String>("big").await.unwrap();
    // More than the log keeps, so that the copy begins with a snapshot.
    for key in 0..20 {
        big.put(&key, &"x".repeat(VALUE_BYTES_MAX - 3)).await.unwrap();
    }
    let copy = group.start("d", LIST).await;
    put(&copy, 1, 1).await;
    let there = copy.open_table::<u8, String>("big").await.unwrap();
    assert_eq!(there.snapshot().unwrap().stats(), big.snapshot().unwrap().stats());
    let votes: Vec<_> = copy.tables().voters().members.iter().map(|it| it.votes).collect();
    assert_eq!(votes, [true, true, true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_new_list_replaces_a_voter_by_a_rolling_restart() {
    let (mut group, list) = (Group::of_three().await, ["b@h", "c@h", "d@h"]);
    put(&group.nodes[0], 1, 1).await;
    group.start("d", list).await;
    for name in ["b", "c"] {
        group.stop(name).await;
        agreed(&group.start(name, list).await).await;
    }
    let d = group.nodes[3].tables();
    let votes = || d.voters().members.into_iter().map(|member| member.votes);
    until(DEADLINE, async || votes().eq([false, true, true, true])).await.unwrap();
    group.stop("a").await;
    group.is_whole().await;
    assert_eq!(agreed(&group.nodes[2]).await, [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_survivor_reforms_a_group_whose_majority_has_lost_its_rows() {
    let mut group = Group::of_three().await;
    let c = group.nodes[2].clone();
    put(&c, 1, 1).await;
    let lock = c.lock(["x"]).await.unwrap();
    assert_fails!(c.tables().reform().await, TableError::Reform(ReformError::NotLost));
    group.cut_off(&c).await;
    for name in ["a", "b"] {
        group.crash(name).await;
    }
    let a = group.start("a", LIST).await;
    group.start("b", LIST).await;
    sleep(Duration::from_secs(60)).await;
    assert_fails!(numbers(&c).await.put(&2, &2).await, TableError::NoQuorum(Cause::MajorityLost));
    assert_fails!(a.tables().reform().await, TableError::Reform(ReformError::NoRows));
    c.tables().reform().await.unwrap();
    group.is_whole().await;
    assert_eq!(agreed(&a).await, [(1, 1)]);
    assert!(a.lock(["x"]).await.unwrap().token() > lock.token() && !lock.is_held());
}

/// Goal: `reform` beyond a partition costs the majority nothing, also when that later loses its leader.
#[tokio::test(start_paused = true)]
async fn a_majority_keeps_its_rows_beside_a_group_that_was_reformed_by_mistake() {
    let group = Group::of_three().await;
    let [leader, follower, apart] = group.by_role();
    put(&apart, 1, 1).await;
    group.cut_off(&apart).await;
    until(DEADLINE, async || apart.tables().reform().await.is_ok()).await.unwrap();
    group.heal(&apart).await;
    put(&leader, 2, 2).await;

    group.silence(&leader);
    until(DEADLINE, async || follower.connected_instance(leader.name()).is_none()).await.unwrap();
    assert!(numbers(&follower).await.fresh().await.is_err());
    group.heal(&leader).await;
    assert_eq!(agreed(&leader).await, [(1, 1), (2, 2)]);
    assert_eq!(agreed(&follower).await, [(1, 1), (2, 2)]);
    assert_eq!(agreed(&apart).await, [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_copy_takes_the_place_of_one_that_has_left_a_full_group() {
    let mut group = Group::of_three().await;
    put(&group.nodes[0], 1, 1).await;
    for number in 0..13 {
        agreed(&group.start(&format!("old{number}"), LIST).await).await;
    }
    group.stop("old0").await;
    assert_eq!(numbers(&group.start("new", LIST).await).await.get(&1).unwrap(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_does_not_reach_the_leader_names_it() {
    let group = Group::of_three().await;
    let [leader, node, _] = group.by_role();
    group.network.part(short(&leader), short(&node));
    sleep(Duration::from_secs(10)).await;
    let refused = numbers(&node).await.put(&1, &1).await;
    assert_fails!(refused, TableError::NoQuorum(Cause::Missing(nodes)) if nodes == [leader.name().clone()]);
}
