//! A `find_or_start` whose `init` does not succeed loses no message that waits for the name, and gives nobody its pid.

use serde::{Deserialize, Serialize};
use starlings::NamesError;
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, mesh, simulate_races};
use starlings_fixtures::{ms, on_all, secs, simulate};
use starlings_testing::World;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const NAME: &str = "hall";

/// How an `init` ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Start {
    SucceedsAfter {
        millis: u64,
    },
    Fails,
    FailsBehindOwnCast,
    Panics,
    /// It outlasts the time for which casts wait without an owner.
    Hangs,
    IsKilled,
    CallsOwnName,
}

const FAILURES: [Start; 5] =
    [Start::Fails, Start::FailsBehindOwnCast, Start::Panics, Start::Hangs, Start::IsKilled];

const SUCCEEDS: Start = Start::SucceedsAfter { millis: 200 };

struct Room(Vec<u32>);

#[actor(name = "names.failing_room")]
impl Room {
    async fn init(start: Start, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        if let Start::SucceedsAfter { millis } = start {
            sleep(ms(millis)).await;
            return Ok(Self(Vec::new()));
        }
        if start == Start::FailsBehindOwnCast {
            cx.pid().say(0)?;
        }
        if start == Start::CallsOwnName {
            cx.node().names().get::<Self>(NAME).lines().await?;
        }

        sleep(ms(500)).await;
        assert_ne!(start, Start::Panics, "on purpose");
        if start == Start::IsKilled {
            cx.node().kill(&cx.pid());
        }
        if matches!(start, Start::Hangs | Start::IsKilled) {
            std::future::pending::<()>().await;
        }
        Err(ExitReason::error("the database is down"))
    }

    #[cast]
    fn say(&mut self, line: u32) {
        self.0.push(line);
    }

    #[call]
    fn shout(&mut self, line: u32) {
        self.0.push(line);
    }

    #[call]
    fn lines(&self) -> Vec<u32> {
        self.0.clone()
    }

    #[cast]
    async fn close_slowly(&self, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        cx.stop(ExitReason::Normal);
    }
}

fn open(node: &Node, start: Start) -> JoinHandle<Result<Pid<Room>, NamesError>> {
    let (names, spawn) = (node.names(), node.spawn::<Room>(start).timeout(secs(40)).group("rooms"));
    node.task(async move { names.find_or_start(NAME, spawn).await })
}

async fn until_claimed(nodes: &[Node]) {
    on_all(nodes, |node| node.names().whereis(NAME).is_some()).await;
}

fn count_losses(node: &Node) -> u64 {
    let problems = node.problems();
    let losses = problems.iter().filter(|problem| problem.kind == "Discarded");
    losses.map(|problem| problem.count).sum()
}

fn simulate_with_panics(test: impl AsyncFn(World)) {
    World::seeds(1).allow_nondeterminism().allow_actor_panics().run(async |world| {
        test(world).await;
        Ok(())
    });
}

// promise: name.start.failed: A `find_or_start` whose `init` fails or hangs loses no message that waits for the name, and no
// caller gets its pid.
#[test]
fn messages_from_before_and_during_a_failed_start_reach_the_next_owner() {
    for failure in FAILURES {
        simulate_with_panics(async move |world| {
            let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
            let rooms = nodes.each_ref().map(|node| node.names().get::<Room>(NAME));
            rooms[0].say(1).unwrap();
            rooms[1].say(11).unwrap();

            let failing = open(&nodes[0], failure);
            until_claimed(&nodes).await;
            rooms[0].say(2).unwrap();
            nodes[1].names().via::<Room>(NAME).cast(|room| room.say(12)).unwrap();
            let calls = rooms.each_ref().map(|room| room.lines().timeout(secs(60)).send());

            failing.await.unwrap().unwrap_err();
            let room = open(&nodes[1], SUCCEEDS).await.unwrap().unwrap();
            for call in calls {
                call.await.unwrap();
            }

            let (near, far): (Vec<u32>, Vec<u32>) =
                room.lines().await.unwrap().into_iter().partition(|line| *line < 10);
            assert_eq!((near, far), (vec![1, 2], vec![11, 12]), "{failure:?}");
        });
    }
}

#[test]
fn calls_during_a_failed_start_go_to_the_next_owner() {
    for failure in FAILURES {
        simulate_with_panics(async move |world| {
            let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
            let failing = open(&nodes[0], failure);
            until_claimed(&nodes).await;

            let mut calls = Vec::new();
            for node in &nodes {
                let room = node.names().get::<Room>(NAME);
                calls.push(node.task(async move { room.lines().timeout(secs(60)).await.is_ok() }));

                // A call through a `Via` waits for at most 5 s.
                let via = node.names().via::<Room>(NAME);
                if failure != Start::Hangs {
                    calls.push(
                        node.task(async move { via.call(|room| room.lines()).await.is_ok() }),
                    );
                }
            }

            failing.await.unwrap().unwrap_err();
            open(&nodes[0], SUCCEEDS).await.unwrap().unwrap();
            for call in calls {
                assert!(call.await.unwrap(), "{failure:?}");
            }
            let own_casts = u64::from(failure == Start::FailsBehindOwnCast);
            assert_eq!(count_losses(&nodes[0]), own_casts, "{failure:?}");
        });
    }
}

#[test]
fn callers_on_other_nodes_wait_for_a_start_and_begin_their_own_if_it_fails() {
    for first in FAILURES.into_iter().chain([SUCCEEDS]) {
        simulate_with_panics(async move |world| {
            let nodes = mesh(&world, ["a", "b", "c"], |builder| builder).await;
            let opening = open(&nodes[0], first);
            until_claimed(&nodes).await;
            let starting = nodes[0].names().find::<Room>(NAME).unwrap();

            let room = nodes[1].names().get::<Room>(NAME);
            let looked_up = nodes[1].task(async move { room.pid().await });
            let (on_b, on_c) = (open(&nodes[1], SUCCEEDS), open(&nodes[2], SUCCEEDS));
            let room = on_b.await.unwrap().unwrap();
            assert_eq!(on_c.await.unwrap(), Ok(room.clone()));
            room.lines().await.unwrap();

            assert_eq!(room == starting, first == SUCCEEDS);
            assert_eq!(opening.await.unwrap().is_ok(), first == SUCCEEDS);
            assert!(looked_up.await.unwrap().ok().is_none_or(|pid| pid == room));
            on_all(&nodes, |node| *node.groups().members("rooms") == [room.any().clone()]).await;
        });
    }
}

#[test]
fn of_two_concurrent_starts_the_one_that_succeeds_gets_the_name_and_the_casts() {
    // The good start is quick or slow, and either claim may be the greater one.
    for (millis, failing_at) in [(0, 0), (0, 1), (200, 0), (200, 1)] {
        simulate_races(async move |world| {
            let nodes = mesh(&world, ["a", "b", "c"], |builder| builder).await;
            fix_delay(&world, ms(20));
            let hall = nodes[2].names().get::<Room>(NAME);
            hall.say(1).unwrap();

            let failing = open(&nodes[failing_at], Start::Fails);
            let opening = open(&nodes[1 - failing_at], Start::SucceedsAfter { millis });
            let room = opening.await.unwrap().unwrap();
            // If the good start has won the claim, the other one does not run its `init`.
            assert!(failing.await.unwrap().ok().is_none_or(|pid| pid == room));

            assert_eq!(hall.lines().await, Ok(vec![1]));
            assert_eq!(room.lines().await, Ok(vec![1]));
        });
    }
}

#[test]
fn a_waiting_call_goes_to_the_winner_of_concurrent_starts_even_if_the_loser_hangs() {
    for starts in [[Start::Hangs, SUCCEEDS], [SUCCEEDS, SUCCEEDS]] {
        simulate_races(async move |world| {
            let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
            fix_delay(&world, ms(20));
            let calls = nodes.each_ref().map(|node| {
                let room = node.names().get::<Room>(NAME);
                node.task(async move { room.shout(1).timeout(secs(60)).await })
            });

            let _first = open(&nodes[0], starts[0]);
            let room = open(&nodes[1], starts[1]).await.unwrap().unwrap();
            for call in calls {
                call.await.unwrap().unwrap();
            }
            assert_eq!(room.lines().await, Ok(vec![1, 1]));
        });
    }
}

#[test]
fn an_init_that_calls_its_own_name_does_not_wait_for_itself() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let began = Instant::now();
        open(&a, Start::CallsOwnName).await.unwrap().unwrap_err();
        assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
    });
}

#[test]
fn a_start_on_another_node_takes_the_name_after_a_failed_one() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.spawnable::<Room>()).await;
        let (names, spawn) = (a.names(), a.on(b.name()).spawn::<Room>(SUCCEEDS));
        let remote = a.task(async move { names.find_or_start(NAME, spawn).await });
        sleep(ms(100)).await;

        open(&b, Start::Fails).await.unwrap().unwrap_err();
        let room = remote.await.unwrap().unwrap();
        room.lines().await.unwrap();
        assert_eq!(a.names().find(NAME), Some(room));
    });
}

#[test]
fn a_failed_start_leaves_the_backlog_of_a_singleton_to_its_successor() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let first = a.spawn::<Room>(SUCCEEDS).cluster_name(NAME).await.unwrap();
        first.close_slowly().unwrap();
        first.say(1).unwrap();
        a.monitor(&first).await;

        open(&a, Start::Fails).await.unwrap().unwrap_err();
        let second = a.spawn::<Room>(SUCCEEDS).cluster_name(NAME).await.unwrap();
        assert_eq!(second.lines().await, Ok(vec![1]));
    });
}

#[test]
fn a_started_owner_loses_a_later_conflict_like_any_other() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        fix_delay(&world, ms(20));
        let opening = nodes.each_ref().map(|node| open(node, Start::SucceedsAfter { millis: 0 }));
        for opened in opening {
            opened.await.unwrap().unwrap();
        }

        sleep(secs(1)).await;
        let owner = nodes[0].names().whereis(NAME).unwrap();
        assert_eq!(*nodes[1].groups().members("rooms"), [owner]);
    });
}

#[test]
fn a_cast_to_a_started_owner_costs_no_round_trip() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let room = open(&a, SUCCEEDS).await.unwrap().unwrap();
        until_claimed(std::slice::from_ref(&b)).await;
        sleep(secs(1)).await;
        fix_delay(&world, ms(100));

        let began = Instant::now();
        b.names().get::<Room>(NAME).say(1).unwrap();
        while room.lines().await.unwrap().is_empty() {
            sleep(ms(10)).await;
        }
        assert!(began.elapsed() < ms(150), "{:?}", began.elapsed());
    });
}
