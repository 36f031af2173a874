//! Claims that connected nodes make at the same moment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use futures_util::future::join_all;
use starlings::names::Names;
use starlings::prelude::*;
use starlings::{NameError, NamesError, until};
use starlings_fixtures::world::{fix_delay, mesh, simulate, simulate_races};
use starlings_fixtures::{Counter, CounterMethods, DEADLINE, ms, on_all, secs, supervise};
use starlings_testing::World;
use tokio::time::{Instant, sleep, timeout};

use super::{Leader, LeaderMethods, NAME, has_name, is_free, leader};

/// Counts how often its `init` runs.
struct Room;

#[actor]
impl Room {
    fn init(starts: Arc<AtomicUsize>) -> Self {
        starts.fetch_add(1, SeqCst);
        Self
    }
}

async fn three(world: &World) -> [Node; 3] {
    mesh(world, ["a", "b", "c"], |builder| builder.spawnable::<Leader>()).await
}

// promise: name.claim
#[test]
fn one_claim_succeeds_and_the_losers_keep_running() {
    simulate_races(async |world| {
        let nodes = three(&world).await;
        let pids = join_all(nodes.iter().map(leader)).await;
        let claims = nodes.iter().zip(&pids).map(|(node, pid)| node.names().claim(NAME, pid));
        let answers = join_all(claims.map(IntoFuture::into_future)).await;

        let winner = &pids[answers.iter().position(Result::is_ok).unwrap()];
        let taken = Err(NamesError::from(NameError::Taken { owner: winner.any().clone() }));
        assert_eq!(answers.iter().filter(|answer| **answer == taken).count(), 2);

        sleep(secs(10)).await;
        assert!(nodes.iter().all(has_name(winner)));
        for pid in &pids {
            assert_eq!(pid.winners().await, Ok(Vec::new()));
        }
    });
}

// promise: name.claim
#[test]
fn only_the_winner_of_a_spawn_or_of_find_or_start_runs_init() {
    simulate_races(async |world| {
        let nodes = three(&world).await;
        let starts = Arc::<AtomicUsize>::default();
        let spawn = |node: &Node| node.spawn::<Room>(Arc::clone(&starts));

        let named = async |node| spawn(node).cluster_name("one").await;
        let spawned = join_all(nodes.iter().map(named)).await;
        let is_taken = |answer: &&Result<_, _>| matches!(answer, Err(SpawnError::NameTaken(_)));
        assert_eq!((spawned.iter().filter(is_taken).count(), starts.load(SeqCst)), (2, 1));

        let find =
            async |node: &Node| node.names().find_or_start("two", spawn(node)).await.unwrap();
        let found = join_all(nodes.iter().map(find)).await;
        assert!(found.iter().all(|pid| pid.any() == found[0].any()), "{found:?}");
        assert_eq!(starts.load(SeqCst), 2);
    });
}

// promise: name.claim
#[test]
fn messages_by_name_wait_for_the_winner() {
    simulate_races(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        let counters =
            join_all(nodes.iter().map(async |node| node.spawn::<Counter>(0).await.unwrap())).await;
        fix_delay(&world, ms(20));

        let claim_and_send = async |place: usize| {
            let names = nodes[place].names();
            let claim = world.spawn(names.claim(NAME, &counters[place]).into_future());
            sleep(ms(1)).await;
            let counter = names.get::<Counter>(NAME);
            counter.add(1).unwrap();
            counter.get().await.unwrap();
            (claim.await.unwrap().is_ok(), &counters[place])
        };
        for (has_won, counter) in join_all([0, 1].map(claim_and_send)).await {
            assert_eq!(counter.get().await, Ok(if has_won { 2 } else { 0 }));
        }
    });
}

/// The burst is larger than a peer's window, so acknowledgements overtake the rival claims.
#[test]
fn a_burst_of_claims_shares_its_round_trips_and_has_one_winner_for_each_name() {
    const COUNT: usize = 3000;
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        let pids = join_all(nodes.iter().map(leader)).await;
        fix_delay(&world, ms(10));

        let claim_all = async |place: usize| {
            // The nodes begin at opposite ends.
            let numbers = (0..COUNT).map(|step| if place == 0 { step } else { COUNT - 1 - step });
            let claims = numbers.map(|number| {
                let claim = nodes[place].names().claim(&format!("{number:0>200}"), &pids[place]);
                world.spawn(async move { claim.await.is_ok().then_some(number) })
            });
            Vec::from_iter(join_all(claims).await.into_iter().filter_map(Result::unwrap))
        };
        let began = Instant::now();
        let won = join_all([0, 1].map(claim_all)).await.concat();

        assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
        assert_eq!((won.len(), BTreeSet::from_iter(&won).len()), (COUNT, COUNT));
    });
}

// promise: name.claim
#[test]
fn a_silent_peer_delays_one_claim_by_a_second_and_counts_again_once_it_answers() {
    simulate(async |world| {
        let [a, _b, c] = three(&world).await;
        let pid = leader(&a).await;
        let time_of_claim = async |name| {
            let began = Instant::now();
            a.names().claim(name, &pid).await.unwrap();
            began.elapsed()
        };

        for [first, second] in [["1", "2"], ["3", "4"]] {
            world.pause(&c);
            let waited = time_of_claim(first).await;
            assert!((ms(900)..=ms(1010)).contains(&waited), "{waited:?}");
            assert!(time_of_claim(second).await < ms(50));

            world.resume(&c);
            sleep(secs(1)).await;
        }
    });
}

#[test]
fn a_unique_name_waits_for_no_peer() {
    simulate(async |world| {
        let [a, b, c] = three(&world).await;
        world.pause(&c);

        let began = Instant::now();
        let here = a.spawn::<Leader>(()).unique_cluster_name("here").await.unwrap();
        a.on(b.name()).spawn::<Leader>(()).unique_cluster_name("there").await.unwrap();
        a.names().claim("also here", &here).without_waiting().unwrap();
        assert!(began.elapsed() < ms(50));

        let again = a.spawn::<Leader>(()).unique_cluster_name("here").await;
        assert!(matches!(again, Err(SpawnError::NameTaken(_))), "{again:?}");
        until(DEADLINE, async || a.names().whereis("there").is_some()).await.unwrap();
    });
}

#[test]
fn an_actor_that_claims_twice_is_not_told_that_it_has_a_name_which_it_then_loses() {
    simulate_races(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        let pids = join_all(nodes.iter().map(leader)).await;
        let claim = async |place: usize| nodes[place].names().claim(NAME, &pids[place]).await;
        let answers = join_all([0, 0, 1, 1].map(claim)).await;

        let taken = Err(NameError::Taken { owner: nodes[0].names().whereis(NAME).unwrap() }.into());
        assert_eq!(answers.iter().filter(|answer| **answer == taken).count(), 3, "{answers:?}");
    });
}

#[test]
fn a_cancelled_claim_leaves_the_name_free() {
    simulate(async |world| {
        let nodes = three(&world).await;
        let [first, second] = [leader(&nodes[0]).await, leader(&nodes[1]).await];
        fix_delay(&world, ms(100));

        let claim = nodes[0].names().claim(NAME, &first).into_future();
        assert!(timeout(ms(150), claim).await.is_err());
        assert!(is_free(&nodes[0]));

        nodes[1].names().claim(NAME, &second).await.unwrap();
        on_all(&nodes, has_name(&second)).await;
    });
}

#[test]
fn a_spawn_gets_a_name_whose_rival_claim_is_cancelled() {
    simulate_races(async |world| {
        let nodes = three(&world).await;
        fix_delay(&world, ms(100));

        for (name, [rival, spawner]) in [("one", [0, 1]), ("two", [1, 0])] {
            let claim = nodes[rival].names().claim(name, &leader(&nodes[rival]).await);
            let spawn = nodes[spawner].spawn::<Leader>(()).cluster_name(name);
            let (claimed, spawned) = tokio::join!(timeout(ms(150), claim), spawn.into_future());
            assert!(claimed.is_err() && spawned.is_ok(), "{spawned:?}");
        }
    });
}

// promise: name.claim
#[test]
fn nodes_that_open_a_scope_together_agree_on_its_first_name() {
    simulate_races(async |world| {
        let nodes = three(&world).await;
        fix_delay(&world, ms(10));

        let claim = async |node: &Node| {
            supervise(node, Names::child("rooms")).await;
            node.names_in("rooms").claim(NAME, &leader(node).await).await
        };
        let answers = join_all(nodes.iter().map(claim)).await;
        assert_eq!(answers.iter().filter(|answer| answer.is_ok()).count(), 1, "{answers:?}");
    });
}

/// Hands its number on to the next owner of its name.
struct Till(u32);

#[actor]
impl Till {
    fn init(cx: &mut Cx<Self>) -> Self {
        Self(cx.handed_on_or_default::<u32>().unwrap() + 1)
    }

    #[call]
    fn number(&self) -> u32 {
        self.0
    }

    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        cx.hand_on(&self.0).unwrap();
    }
}

#[test]
fn the_winner_of_concurrent_spawns_inherits_the_state() {
    simulate_races(async |world| {
        let nodes = three(&world).await;
        for number in 1..=6 {
            let spawn = async |node: &Node| node.spawn::<Till>(()).cluster_name(NAME).await.ok();
            let till =
                join_all(nodes.iter().map(spawn)).await.into_iter().flatten().next().unwrap();
            assert_eq!(till.number().await, Ok(number));

            nodes[0].stop(&till, ExitReason::Shutdown);
            on_all(&nodes, is_free).await;
        }
    });
}

#[test]
fn find_or_start_does_not_wait_for_the_end_of_a_pause() {
    simulate(async |world| {
        let [a, b, _c] = three(&world).await;
        world.pause(&a);
        world.crash(&b);
        sleep(secs(21)).await;
        world.resume(&a);

        let began = Instant::now();
        a.names().find_or_start(NAME, a.spawn::<Leader>(())).await.unwrap();
        assert!(began.elapsed() < secs(3), "{:?}", began.elapsed());
    });
}

#[test]
fn concurrent_takeovers_all_succeed_and_stop_no_actor() {
    simulate_races(async |world| {
        let nodes = three(&world).await;
        let pids = join_all(nodes.iter().map(leader)).await;
        nodes[0].names().claim(NAME, &pids[0]).await.unwrap();

        let take =
            async |place: usize| nodes[place].names().claim(NAME, &pids[place]).take_over().await;
        assert_eq!(join_all([1, 2].map(take)).await, [Ok(()), Ok(())]);

        sleep(secs(10)).await;
        assert!(pids[1..].iter().any(|pid| nodes.iter().all(has_name(pid))));
        assert!(nodes.iter().zip(&pids).all(|(node, pid)| node.is_alive(pid.any())));
    });
}
