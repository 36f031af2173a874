//! Voters without files that shut down and start again, and what operators can see of it.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::Cause;
use starlings::until;
use tokio::time::{Instant, sleep, timeout};
use tracing::subscriber::DefaultGuard;

use crate::group::{DEADLINE, Group, LIST, agreed, assert_fails, connect, numbers, put, short};

/// The log of all nodes on this thread.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn capture(&self) -> DefaultGuard {
        let log = self.clone();
        tracing::subscriber::set_default(
            tracing_subscriber::fmt().with_writer(move || log.clone()).finish(),
        )
    }

    fn has(&self, level: &str, text: &str) -> bool {
        let log = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        log.lines().any(|line| line.contains(level) && line.contains(text))
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

// promise: table.rolling
#[tokio::test(start_paused = true)]
async fn a_voter_waits_for_a_restarted_one_that_has_not_connected_yet() {
    let mut group = Group::of_three().await;
    put(&group.nodes[0], 1, 1).await;
    group.stop("a").await;
    for (late, next) in [("a", "b"), ("b", "c"), ("c", "a")] {
        let restarted = group.builder(late).tables(LIST).start().await.unwrap();
        restarted.ready().await;
        let leaving = group.nodes.iter().find(|node| short(node) == next).unwrap().clone();
        assert!(timeout(Duration::from_secs(10), leaving.shutdown()).await.is_err());
        // The node that waits must still accept the connection.
        group.nodes.retain(|node| short(node) != next);
        connect(&restarted, &leaving).await;
        group.add(restarted).await;
        timeout(Duration::from_secs(5), leaving.shutdown()).await.unwrap();
    }
    assert_eq!(agreed(&group.nodes[0]).await, [(1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_runs_out_of_time_logs_that_the_quorum_is_lost() {
    for time in [Duration::from_secs(1), Duration::from_secs(10)] {
        let log = Log::default();
        let _capturing = log.capture();
        let mut group = Group::of_three().await;
        assert!(log.has("INFO", "created a new Raft group"));
        put(&group.nodes[0], 1, 1).await;
        group.stop("a").await;
        assert!(!log.has("ERROR", ""));
        group.nodes[0].shutdown_within(time).await;
        assert!(log.has("ERROR", "leaves the tables without a quorum"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_voter_logs_an_error_if_it_leaves_a_replica_behind() {
    let log = Log::default();
    let _capturing = log.capture();
    let mut group = Group::default();
    put(&group.start("a", ["a@h"]).await, 1, 1).await;
    agreed(&group.start("b", ["a@h"]).await).await;
    group.stop("a").await;
    assert!(log.has("ERROR", "leaves the tables without a quorum"));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_shuts_down_together_neither_waits_nor_logs_an_error() {
    let log = Log::default();
    let _capturing = log.capture();
    let group = Group::of_three().await;
    put(&group.nodes[0], 1, 1).await;
    let [a, b, c] = group.by_role();
    let began = Instant::now();
    tokio::join!(a.shutdown(), b.shutdown(), c.shutdown());
    assert!(began.elapsed() < Duration::from_secs(2));
    assert!(!log.has("ERROR", ""));
}

#[tokio::test(start_paused = true)]
async fn readiness_waits_until_a_restarted_voter_votes_again() {
    let mut group = Group::of_three().await;
    let [leader, node, other] = group.by_role();
    put(&node, 1, 1).await;
    group.stop(short(&node)).await;
    // The leader needs the answer of this voter to admit a new member.
    group.network.silence(short(&leader), short(&other));
    let restarted = group.start(short(&node), LIST).await;
    until(DEADLINE, async || restarted.tables().check_ready().is_err()).await.unwrap();
    assert_fails!(restarted.tables().check_ready(), TableError::NoQuorum(Cause::CatchingUp));
    assert!(timeout(Duration::from_secs(2), restarted.ready()).await.is_err());
    assert!(timeout(Duration::ZERO, leader.tables().whole()).await.is_err());
    group.heal(&other).await;
    restarted.ready().await;
    restarted.tables().check_ready().unwrap();
    restarted.tables().whole().await.unwrap();
    assert!(restarted.tables().voters().members.iter().all(|member| member.votes && member.is_up));
}

#[tokio::test(start_paused = true)]
async fn a_listed_node_that_has_not_joined_is_shown_and_awaited() {
    let mut group = Group::default();
    let a = group.start("a", ["a@h"]).await;
    put(&a, 1, 1).await;
    let b = group.start("b", LIST).await;
    agreed(&b).await;
    let members = b.tables().voters().members;
    let shown = members.iter().map(|it| (it.node.as_ref().unwrap().as_str(), it.votes, it.is_up));
    assert!(shown.eq([("a@h", true, true), ("b@h", false, true), ("c@h", false, false)]));
    b.tables().check_ready().unwrap();
    assert!(timeout(DEADLINE, b.tables().whole()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn voters_that_may_not_bootstrap_do_not_start_empty() {
    let mut group = Group::default();
    for name in ["a", "b", "c"] {
        group.start(name, TablesConfig::voters(LIST).bootstrap(false)).await;
    }
    sleep(DEADLINE).await;
    for node in &group.nodes {
        assert_fails!(numbers(node).await.put(&1, &1).await, TableError::NoQuorum(Cause::NoGroup));
    }
    group.stop("a").await;
    put(&group.start("a", LIST).await, 1, 1).await;
}

#[tokio::test(start_paused = true)]
async fn reform_waits_until_a_group_counts_as_lost_and_can_be_asked_for_by_another_node() {
    let mut group = Group::of_three().await;
    let [leader, one, other] = group.by_role();
    put(&leader, 1, 1).await;
    let outside = group.builder("ops").start().await.unwrap();
    connect(&outside, &leader).await;
    assert_eq!(outside.tables().reform_on(leader.name()).await.unwrap_err().kind, "NotLost");
    group.cut_off(&leader).await;
    for node in [one, other] {
        group.crash(short(&node)).await;
    }
    outside.tables().reform_on(leader.name()).await.unwrap();
    put(&leader, 2, 2).await;
    assert_eq!(agreed(&leader).await, [(1, 1), (2, 2)]);
}

#[tokio::test(start_paused = true)]
async fn of_two_survivors_that_wait_to_reform_only_one_succeeds() {
    let mut group = Group::of_three().await;
    let [leader, one, other] = group.by_role();
    let learner = group.start("d", LIST).await;
    put(&learner, 1, 1).await;
    sleep(Duration::from_secs(2)).await;
    for node in [one, other] {
        group.crash(short(&node)).await;
    }
    // The learner still follows the leader, and must wait for it to step down.
    let (first, second) = (learner.tables(), leader.tables());
    let (first, second) = tokio::join!(first.reform(), second.reform());
    let loser = match (first, second) {
        (Ok(()), Err(error)) | (Err(error), Ok(())) => error,
        outcomes => panic!("{outcomes:?}"),
    };
    assert!(["Preempted", "Behind"].contains(&loser.kind()), "{loser:?}");
    put(&learner, 2, 2).await;
    assert_eq!(agreed(&leader).await, [(1, 1), (2, 2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_voter_needs_no_bootstrap_when_it_has_its_file() {
    let folder = tempfile::tempdir().unwrap();
    let config = TablesConfig::voters(["a@h"]).stored_in(folder.path().join("a.tables"));
    let mut group = Group::default();
    group.start("a", config.clone()).await.tables().ready().await.unwrap();
    group.stop("a").await;
    put(&group.start("a", config.bootstrap(false)).await, 1, 1).await;
}
