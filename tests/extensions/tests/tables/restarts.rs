//! Voters without files that shut down and start again, and what operators can see of it.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::NoQuorumCause;
use starlings::until;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{LIST, numbers, until_all_voters_up};
use starlings_fixtures::world::{cut_off, heal, silence, start_tables, three_voters};
use starlings_fixtures::{DEADLINE, assert_fails, reconnect, simulate};
use starlings_tables::internal::shell::TablesForShell as _;
use starlings_testing::World;
use tokio::time::{Instant, sleep, timeout};
use tracing::subscriber::DefaultGuard;

/// The log of all nodes on this thread.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn capture(&self) -> DefaultGuard {
        let log = self.clone();
        starlings_fixtures::log_to(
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

// promise: table.rolling: Tables that are kept only in memory survive a graceful restart of one voter after another.
// Each restarted voter must reconnect before the next voter's time for shutting down runs out; otherwise the voter that
// is shutting down logs an error.
#[test]
fn a_voter_waits_for_a_restarted_one_that_has_not_connected_yet() {
    simulate(async |world| {
        // A node dials only nodes that started before it, so in the first two rounds the waiting node must accept the
        // connection.
        for name in ["c", "b", "a"] {
            start_tables(&world, name, LIST).await;
        }
        until_all_voters_up(&world.nodes()).await;
        let mut late = world.nodes().remove(0);
        put(&late, 1, 1).await;
        late.shutdown().await;
        for next in ["b@h", "c@h", "a@h"] {
            let leaving = world.nodes().into_iter().find(|it| it.name().as_str() == next).unwrap();
            silence(&world, &late);
            let restarted = world.restart(&late).await.unwrap();
            restarted.ready().await;
            assert!(timeout(Duration::from_secs(10), leaving.shutdown()).await.is_err());
            // The node that waits must still accept the connection.
            world.heal();
            reconnect(&restarted, &leaving).await;
            heal(&world).await;
            timeout(Duration::from_secs(5), leaving.shutdown()).await.unwrap();
            late = leaving;
        }
        assert_eq!(committed_rows(&world.nodes()[0]).await, [(1, 1)]);
    });
}

#[test]
fn a_voter_that_runs_out_of_time_logs_that_the_quorum_is_lost() {
    for time in [Duration::from_secs(1), Duration::from_secs(10)] {
        simulate(async |world| {
            let log = Log::default();
            let _capturing = log.capture();
            let [a, b, _] = three_voters(&world).await;
            assert!(log.has("INFO", "created a new Raft group"));
            put(&a, 1, 1).await;
            a.shutdown().await;
            assert!(!log.has("ERROR", ""));
            b.shutdown_within(time).await;
            assert!(log.has("ERROR", "leaves the tables without a quorum"));
        });
    }
}

#[test]
fn the_only_voter_logs_an_error_if_it_leaves_a_replica_behind() {
    simulate(async |world| {
        let log = Log::default();
        let _capturing = log.capture();
        let a = start_tables(&world, "a", ["a@h"]).await;
        put(&a, 1, 1).await;
        committed_rows(&start_tables(&world, "b", ["a@h"]).await).await;
        a.shutdown().await;
        assert!(log.has("ERROR", "leaves the tables without a quorum"));
    });
}

/// Method: use many seeds, because the end of a session overtakes the hello that announces the departure only in some.
#[test]
#[ignore = "slow"]
fn a_cluster_that_shuts_down_together_neither_waits_nor_logs_an_error() {
    World::seeds(if cfg!(starlings_long) { 50 } else { 10 }).allow_nondeterminism().run(
        async |world| {
            let world = &world;
            let log = Log::default();
            let _capturing = log.capture();
            let [a, b, c] = three_voters(world).await;
            put(&a, 1, 1).await;
            let began = Instant::now();
            tokio::join!(a.shutdown(), b.shutdown(), c.shutdown());
            assert!(began.elapsed() < Duration::from_secs(2));
            assert!(!log.has("ERROR", ""));
            Ok(())
        },
    );
}

/// Sequence: two of five voters are down, and two more wait to shut down when the connection between these two breaks.
#[test]
fn voters_that_wait_to_leave_do_not_take_a_broken_connection_for_a_departure() {
    simulate(async |world| {
        let list = ["a@h", "b@h", "c@h", "d@h", "e@h"];
        let nodes = world
            .start(list, async move |it| {
                it.tables(TablesConfig::voters(list).in_memory()).start().await
            })
            .await
            .unwrap();
        let [staying, one, other, first, second] = &nodes;
        staying.tables().all_voters_ready().await.unwrap();
        put(staying, 1, 1).await;
        sleep(Duration::from_secs(2)).await;
        first.shutdown().await;
        second.shutdown().await;
        let waiting = [one, other]
            .map(Node::clone)
            .map(|node| world.spawn(async move { node.shutdown().await }));
        sleep(Duration::from_secs(2)).await;
        world.reset(one, other);
        sleep(Duration::from_secs(2)).await;
        for node in [first, second] {
            world.restart(node).await.unwrap();
        }
        for shutdown in waiting {
            shutdown.await.unwrap();
        }
        assert_eq!(committed_rows(staying).await, [(1, 1)]);
    });
}

/// Sequence: two voters wait to shut down until the restarted third one votes, and both lose their connections to it.
#[test]
fn voters_that_wait_to_leave_remember_that_a_disconnected_voter_has_restarted() {
    simulate(async |world| {
        let list = ["a@h", "b@h", "c@h"];
        let nodes = world
            .start(list, async move |it| {
                it.tables(TablesConfig::voters(list).in_memory()).starting().start().await
            })
            .await
            .unwrap();
        let [first, second, third] = &nodes;
        first.tables().all_voters_ready().await.unwrap();
        put(first, 1, 1).await;
        sleep(Duration::from_secs(2)).await;
        first.shutdown().await;
        let restart = |node: &Node| {
            let (node, same_world) = (node.clone(), world.clone());
            world.spawn(async move {
                node.shutdown().await;
                same_world.restart(&node).await.unwrap();
            })
        };
        let second_restarts = restart(second);
        sleep(Duration::from_secs(1)).await;
        // With this delay, the restarted voter is not admitted before the resets.
        let delay = Duration::from_millis(100);
        for other in [second, third] {
            world.delay(first, other, delay..=delay);
        }
        let first = world.restart(first).await.unwrap();
        let knows_it = |node: &Node| node.tables().voters().members.len() > list.len();
        until(DEADLINE, async || knows_it(second) && knows_it(third)).await.unwrap();
        let third_restarts = restart(third);
        sleep(delay / 2).await;
        for other in [second, third] {
            world.reset(&first, other);
        }
        second_restarts.await.unwrap();
        third_restarts.await.unwrap();
        assert_eq!(committed_rows(&first).await, [(1, 1)]);
    });
}

/// Shuts one of three voters down, and returns it, the leader of the others, and the follower.
async fn three_voters_without_the_first(world: &World) -> [Node; 3] {
    let list = ["a@h", "b@h", "c@h"];
    let mut nodes = world
        .start(list, async move |it| {
            it.tables(TablesConfig::voters(list).in_memory()).start().await
        })
        .await
        .unwrap();
    nodes[0].tables().all_voters_ready().await.unwrap();
    put(&nodes[0], 1, 1).await;
    sleep(Duration::from_secs(2)).await;
    nodes[0].shutdown().await;
    sleep(Duration::from_secs(5)).await;
    nodes[1..].sort_by_key(|node| node.tables().voters().leader.as_ref() != Some(node.name()));
    nodes
}

async fn restart_after(world: &World, node: &Node, pause: Duration) {
    sleep(pause).await;
    node.shutdown().await;
    sleep(Duration::from_secs(2)).await;
    world.restart(node).await.unwrap();
}

/// Sequence: the follower knows of the first voter's restart only from its log.
#[test]
fn the_shutdown_of_an_earlier_incarnation_does_not_count_for_the_voter_that_replaced_it() {
    simulate(async |world| {
        let [first, leader, follower] = three_voters_without_the_first(&world).await;
        world.partition(&[&first], &[&follower]);
        let first = world.restart(&first).await.unwrap();
        sleep(Duration::from_secs(18)).await;
        tokio::join!(
            restart_after(&world, &leader, Duration::ZERO),
            restart_after(&world, &follower, Duration::from_millis(1500)),
            async {
                sleep(Duration::from_millis(2500)).await;
                world.heal();
            }
        );
        assert_eq!(committed_rows(&first).await, [(1, 1)]);
    });
}

/// Sequence: the follower begins to shut down during its handshake with the restarted voter, which the leader has met.
#[test]
fn a_voter_waits_for_a_restarted_one_that_only_its_waiting_peer_has_met() {
    simulate(async |world| {
        let [first, leader, follower] = three_voters_without_the_first(&world).await;
        for (other, millis) in [(&leader, 20), (&follower, 100)] {
            let delay = Duration::from_millis(millis);
            world.delay(&first, other, delay..=delay);
        }
        let restart_first = async {
            sleep(Duration::from_secs(1)).await;
            world.restart(&first).await.unwrap()
        };
        let restart_follower = async {
            while leader.connected_instance(first.name()).is_none() {
                sleep(Duration::from_millis(1)).await;
            }
            restart_after(&world, &follower, Duration::from_millis(100)).await;
        };
        let (first, (), ()) = tokio::join!(
            restart_first,
            restart_after(&world, &leader, Duration::ZERO),
            restart_follower
        );
        assert_eq!(committed_rows(&first).await, [(1, 1)]);
    });
}

/// Sequence: three of five voters have shut down, one of them with a file, when a fourth begins to shut down.
#[test]
fn a_voter_without_a_file_waits_for_one_that_has_shut_down_with_its_file() {
    simulate(async |world| {
        let list = ["a@h", "b@h", "c@h", "d@h", "e@h"];
        let config = move || TablesConfig::voters(list).stored_in("tables");
        let [with_file] =
            world.start(["a@h"], async move |it| it.tables(config()).start().await).await.unwrap();
        let names = ["b@h", "c@h", "d@h", "e@h"];
        let nodes = world
            .start(names, async move |it| {
                it.tables(TablesConfig::voters(list).in_memory()).start().await
            })
            .await;
        let [first, second, leaving, staying] = nodes.unwrap();
        staying.tables().all_voters_ready().await.unwrap();
        put(&staying, 1, 1).await;
        sleep(Duration::from_secs(2)).await;
        for node in [&first, &second, &with_file] {
            node.shutdown().await;
        }
        sleep(Duration::from_secs(1)).await;
        let waiting = world.spawn(async move { leaving.shutdown().await });
        sleep(Duration::from_secs(3)).await;
        for node in [&with_file, &first, &second] {
            world.restart(node).await.unwrap();
        }
        waiting.await.unwrap();
        assert_eq!(committed_rows(&staying).await, [(1, 1)]);
    });
}

#[test]
fn readiness_waits_until_a_restarted_voter_votes_again() {
    simulate(async |world| {
        let [leader, node, other] = three_voters(&world).await;
        put(&node, 1, 1).await;
        node.shutdown().await;
        // The leader needs the answer of this voter to admit a new member.
        world.partition(&[&leader], &[&other]);
        let restarted = world.restart(&node).await.unwrap();
        until(DEADLINE, async || restarted.tables().check_ready().is_err()).await.unwrap();
        assert_fails!(
            restarted.tables().check_ready(),
            TableError::NoQuorum(NoQuorumCause::CatchingUp)
        );
        assert!(timeout(Duration::from_secs(2), restarted.ready()).await.is_err());
        assert!(timeout(Duration::ZERO, leader.tables().all_voters_ready()).await.is_err());
        heal(&world).await;
        restarted.ready().await;
        restarted.tables().check_ready().unwrap();
        restarted.tables().all_voters_ready().await.unwrap();
        assert!(
            restarted.tables().voters().members.iter().all(|member| member.votes && member.is_up)
        );
    });
}

#[test]
fn a_listed_node_that_has_not_joined_is_shown_and_awaited() {
    simulate(async |world| {
        let a = start_tables(&world, "a", ["a@h"]).await;
        put(&a, 1, 1).await;
        let b = start_tables(&world, "b", LIST).await;
        committed_rows(&b).await;
        let members = b.tables().voters().members;
        let shown =
            members.iter().map(|it| (it.node.as_ref().unwrap().as_str(), it.votes, it.is_up));
        assert!(shown.eq([("a@h", true, true), ("b@h", false, true), ("c@h", false, false)]));
        b.tables().check_ready().unwrap();
        assert!(timeout(DEADLINE, b.tables().all_voters_ready()).await.is_err());
    });
}

#[test]
fn voters_that_may_not_bootstrap_do_not_start_empty() {
    simulate(async |world| {
        for name in ["a", "b", "c"] {
            start_tables(&world, name, TablesConfig::voters(LIST).bootstrap(false).in_memory())
                .await;
        }
        sleep(DEADLINE).await;
        for node in &world.nodes() {
            assert_fails!(
                numbers(node).await.put(&1, &1).await,
                TableError::NoQuorum(NoQuorumCause::NoGroup)
            );
        }
        world.nodes()[0].shutdown().await;
        put(&start_tables(&world, "a", LIST).await, 1, 1).await;
    });
}

#[test]
fn reform_waits_until_a_group_counts_as_lost_and_can_be_asked_for_by_another_node() {
    simulate(async |world| {
        let [leader, one, other] = three_voters(&world).await;
        put(&leader, 1, 1).await;
        let [outside] = world.start(["ops"], async |it| it.start().await).await.unwrap();
        reconnect(&outside, &leader).await;
        assert_eq!(outside.tables().reform_on(leader.name()).await.unwrap_err().kind, "NotLost");
        for node in [one, other] {
            cut_off(&world, &node).await;
            world.kill(&node);
        }
        outside.tables().reform_on(leader.name()).await.unwrap();
        put(&leader, 2, 2).await;
        assert_eq!(committed_rows(&leader).await, [(1, 1), (2, 2)]);
    });
}

/// Method: after 20 s, both survivors claim the reform at once. Without that delay, the learner still follows the leader and
/// must wait for it to step down, and the loser may already find itself in the new group, which is not lost.
#[test]
fn of_two_survivors_that_wait_to_reform_only_one_succeeds() {
    for delay in [Duration::from_secs(20), Duration::ZERO] {
        simulate(async |world| {
            let [leader, one, other] = three_voters(&world).await;
            let learner = start_tables(&world, "d", LIST).await;
            put(&learner, 1, 1).await;
            sleep(Duration::from_secs(2)).await;
            for node in [one, other] {
                cut_off(&world, &node).await;
                world.kill(&node);
            }
            sleep(delay).await;
            let reform = async |node: &Node| {
                node.tables().reform().await.map_err(|error| (error, node.tables().voters().leader))
            };
            let (winner, (error, followed)) = match tokio::join!(reform(&learner), reform(&leader))
            {
                (Ok(()), Err(loser)) => (&learner, loser),
                (Err(loser), Ok(())) => (&leader, loser),
                outcomes => panic!("{outcomes:?}"),
            };
            if delay.is_zero() && error.kind() == "NotLost" {
                assert_eq!(followed.as_ref(), Some(winner.name()));
            } else {
                assert!(["Preempted", "Behind"].contains(&error.kind()), "{error:?}");
            }
            put(&learner, 2, 2).await;
            assert_eq!(committed_rows(&leader).await, [(1, 1), (2, 2)]);
        });
    }
}

#[test]
fn the_only_voter_needs_no_bootstrap_when_it_has_its_file() {
    simulate(async |world| {
        let config = TablesConfig::voters(["a@h"]).stored_in("a.tables");
        let a = start_tables(&world, "a", config.clone()).await;
        a.tables().ready().await.unwrap();
        a.shutdown().await;
        put(&start_tables(&world, "a", config.bootstrap(false)).await, 1, 1).await;
    });
}
