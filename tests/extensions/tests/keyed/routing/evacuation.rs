//! Emptying a node of its keyed actors without stopping it.

use starlings::keyed::{KeyedError, RebalanceStatus};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{DEADLINE, ms, secs, simulate, simulate_races, supervise};
use tokio::time::{sleep, timeout};

use super::cluster::{
    KIND, Load, SHARDS, host, host_all, host_singleton, keys, keys_on, rebalance, start, stats,
    workers,
};
use super::worker::{Setup, Worker};

const KEYS: usize = 12;

fn shards_on(node: &Node) -> usize {
    node.kinds()[0].nodes.get(node.name()).copied().unwrap_or_default()
}

// promise: keyed.evacuate: When `evacuate_keys` returns `Ok`, the node runs no keyed actors, and the messages and
// handoff state of its former keyed actors have reached other nodes. No such message or state was lost during the
// evacuation, unless a connection broke.
#[test]
fn an_evacuation_loses_no_message_and_no_state() {
    simulate_races(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let setup = Setup { terminate_time: ms(50), ..Setup::default() };
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let mut load = Load::default();
        for (key, sender) in keys(KEYS).zip([&a, &b].into_iter().cycle()) {
            let worker = workers(sender).get(key);
            load.add(&world, async move |round| {
                worker.note(2 * round).unwrap();
                assert_eq!(worker.work(2 * round + 1, ms(20)).await, Ok(2 * round + 2));
            });
        }
        sleep(ms(100)).await;
        assert_eq!(a.evacuate_keys().await, Ok(()));
        assert_eq!((stats(&a).await.actors, shards_on(&a)), (0, 0));
        for (key, rounds) in keys(KEYS).zip(load.stop().await) {
            setup.journal.expect_notes(&key, 2 * rounds).await;
        }
        assert_eq!(keys_on(&b, KEYS).await, KEYS);
    });
}

#[test]
fn an_evacuated_node_keeps_its_singletons_and_takes_no_shards_until_it_resumes() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_singleton(&world, &[&a, &b], &setup, "billing").await;
        host_all(&world, &[&a, &b], setup.keyed()).await;
        keys(KEYS).for_each(|key| workers(&a).get(key).note(0).unwrap());
        a.evacuate_keys().await.unwrap();
        b.spread(KIND).await;
        sleep(secs(30)).await;
        assert_eq!(shards_on(&a), 0);
        assert_eq!(b.names().get::<Worker>("billing").home().await.as_ref(), Ok(a.name()));
        assert_eq!(a.evacuate_keys().await, Ok(()), "a second evacuation has nothing to do");

        a.resume_keys();
        until(DEADLINE, async || shards_on(&a) == usize::from(SHARDS / 2)).await.unwrap();
        assert!(keys_on(&a, KEYS).await > 0);
        for key in keys(KEYS) {
            assert_eq!(workers(&a).get(key).count().await, Ok(1));
        }
    });
}

#[test]
fn shards_count_as_balanced_after_an_evacuation() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host_all(&world, &[&a, &b], Setup::default().keyed()).await;
        a.evacuate_keys().await.unwrap();
        sleep(secs(15)).await;
        assert_eq!(*b.kinds()[0].rebalance_status(), RebalanceStatus::Even);
    });
}

#[test]
fn the_only_host_cannot_be_evacuated_and_keeps_serving() {
    simulate(async |world| {
        let ([a, client], setup) = (start(&world, ["a", "client"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        assert_eq!(workers(&client).get("x").work(0, ms(0)).await, Ok(1));
        assert_eq!(a.evacuate_keys().await, Err(KeyedError::Unavailable(KIND.to_owned())));
        assert_eq!(client.evacuate_keys().await, Ok(()));
        assert_eq!(workers(&client).get("x").count().await, Ok(1));
        assert_eq!(setup.journal.starts(), 1);
    });
}

#[test]
fn keys_stay_available_when_all_hosts_are_evacuated_at_once() {
    simulate_races(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        rebalance(&b).await;
        for key in keys(KEYS) {
            workers(&a).get(key).work(0, ms(0)).await.unwrap();
        }
        let outcomes = tokio::join!(a.evacuate_keys(), b.evacuate_keys());
        for key in keys(KEYS) {
            assert_eq!(workers(&a).get(&key).count().await, Ok(1), "{key} after {outcomes:?}");
        }
        assert!(outcomes.0.is_err() || outcomes.1.is_err(), "one host must keep the keys");
    });
}

#[test]
fn keys_stay_available_when_the_only_successor_leaves_during_an_evacuation() {
    for is_killed in [false, true] {
        simulate(async |world| {
            let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
            host_all(&world, &[&a, &b], setup.keyed()).await;
            for key in keys(KEYS) {
                workers(&a).get(key).work(0, ms(0)).await.unwrap();
            }
            let leave = async { if is_killed { world.kill(&b) } else { _ = b.shutdown().await } };
            let (outcome, ()) = tokio::join!(a.evacuate_keys(), leave);
            assert_eq!(outcome, Err(KeyedError::Unavailable(KIND.to_owned())));
            assert_eq!(keys_on(&a, KEYS).await, KEYS);
        });
    }
}

#[test]
fn an_evacuation_to_a_host_that_has_fallen_silent_fails() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host_all(&world, &[&a, &b], Setup::default().keyed()).await;
        world.pause(&b);
        assert_eq!(a.evacuate_keys().await, Err(KeyedError::Unavailable(KIND.to_owned())));
        assert_eq!(keys_on(&a, KEYS).await, KEYS);
    });
}

/// Each key has 10 s of work queued, which is twice its `shutdown` time.
#[test]
fn keys_with_a_backlog_are_started_on_a_successor_that_is_full() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        host(&world, &b, setup.keyed().max_actors(1)).await;
        for key in keys(KEYS) {
            let worker = workers(&b).get(key);
            worker.count().await.unwrap();
            (0..20).for_each(|number| worker.note_slowly(number, ms(500)).unwrap());
        }
        sleep(ms(100)).await;
        assert_eq!(a.evacuate_keys().await, Ok(()));
        for key in keys(KEYS) {
            setup.journal.expect_notes(&key, 20).await;
        }
        assert_eq!(stats(&b).await.actors, KEYS as u64);
    });
}

#[test]
fn a_node_stays_evacuated_through_a_partition() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host_all(&world, &[&a, &b], Setup::default().keyed()).await;
        a.evacuate_keys().await.unwrap();
        world.partition(&[&a], &[&b]);
        sleep(ms(15_000)).await;
        world.heal();
        sleep(ms(30_000)).await;
        assert_eq!(keys_on(&a, KEYS).await, 0);
    });
}

#[test]
fn two_nodes_stay_evacuated_through_a_partition_from_the_last_host() {
    simulate(async |world| {
        let [a, b, c] = start(&world, ["a", "b", "c"]).await;
        host_all(&world, &[&a, &b, &c], Setup::default().keyed()).await;
        a.evacuate_keys().await.unwrap();
        b.evacuate_keys().await.unwrap();
        world.partition(&[&a, &b], &[&c]);
        sleep(secs(15)).await;
        world.heal();
        sleep(secs(30)).await;
        assert_eq!(keys_on(&c, KEYS).await, KEYS);
    });
}

#[test]
fn an_evacuated_node_takes_over_when_the_supervisor_of_the_last_host_is_killed() {
    simulate_races(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        let supervisor = Supervisor::one_for_one().child(setup.keyed().into_child(KIND));
        let supervisor = supervisor.start(&b).await.unwrap();
        sleep(secs(1)).await;
        a.evacuate_keys().await.unwrap();
        b.kill(&supervisor);
        sleep(secs(1)).await;
        assert_eq!(keys_on(&a, KEYS).await, KEYS);
    });
}

#[test]
fn an_evacuated_node_takes_over_when_the_last_host_shuts_down_without_a_drain() {
    simulate_races(async |world| {
        let ([a, b], setup) = (mesh(&world, ["a", "b"], |it| it).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        a.evacuate_keys().await.unwrap();
        workers(&a).get("x").work(0, ms(0)).await.unwrap();
        b.shutdown().await;
        assert_eq!(workers(&a).get("x").count().await, Ok(1));
    });
}

#[test]
fn an_evacuation_completes_while_one_other_host_is_out_of_reach() {
    simulate(async |world| {
        let ([a, b, c], setup) = (start(&world, ["a", "b", "c"]).await, Setup::default());
        host_all(&world, &[&a, &b, &c], setup.keyed()).await;
        rebalance(&b).await;
        keys(KEYS).for_each(|key| workers(&b).get(key).note(0).unwrap());
        world.partition(&[&a], &[&c]);
        sleep(secs(15)).await;
        assert_eq!(timeout(DEADLINE, a.evacuate_keys()).await, Ok(Ok(())));
        assert_eq!((stats(&a).await.actors, shards_on(&a)), (0, 0));
        for key in keys(KEYS) {
            assert_eq!(workers(&b).get(key).count().await, Ok(1));
        }
    });
}

/// The actor outlasts its shard, so its state leaves after the shard has opened elsewhere.
// promise: keyed.evacuate
#[test]
fn the_state_of_a_late_actor_has_left_when_the_evacuation_returns() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let worker = workers(&b).get("x");
        worker.count().await.unwrap();
        world.delay(&a, &b, ms(200)..=ms(200));
        worker.note_slowly(0, secs(3)).unwrap();
        sleep(ms(300)).await;
        a.evacuate_keys().await.unwrap();
        world.power_off(&a);
        assert_eq!(worker.count().timeout(DEADLINE).await, Ok(1));
    });
}

/// The casts wait in the router of the evacuated node while their shard moves.
#[test]
fn queued_casts_have_left_when_the_evacuation_returns() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        let slow = Setup { terminate_time: ms(200), ..setup.clone() };
        host_all(&world, &[&a, &b], slow.keyed()).await;
        let worker = workers(&a).get("x");
        worker.count().await.unwrap();
        world.delay(&a, &b, ms(200)..=ms(200));
        let (evacuated, ()) = tokio::join!(a.evacuate_keys(), async {
            sleep(ms(50)).await;
            (0..10).for_each(|number| worker.note(number).unwrap());
        });
        evacuated.unwrap();
        world.power_off(&a);
        setup.journal.expect_notes("x", 10).await;
    });
}

/// The singleton that the casts are for is down when the evacuation begins.
// promise: keyed.evacuate
#[test]
fn an_evacuation_waits_for_casts_to_a_name_that_nobody_hosts_yet() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        (0..10).for_each(|number| a.names().get::<Worker>("billing").note(number).unwrap());
        let evacuate = async {
            a.evacuate_keys().await.unwrap();
            world.power_off(&a);
        };
        tokio::join!(evacuate, async {
            sleep(secs(2)).await;
            supervise(&b, setup.singleton("billing")).await;
        });
        setup.journal.expect_notes("billing", 10).await;
    });
}

#[test]
fn an_evacuation_fails_before_a_cast_to_an_absent_name_expires() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        a.names().get::<Worker>("billing").note(0).unwrap();
        assert_eq!(a.evacuate_keys().await, Err(KeyedError::Undelivered));
    });
}

// promise: keyed.evacuate
#[test]
fn an_evacuation_fails_if_a_cast_expires_while_it_waits() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        a.names().get::<Worker>("billing").note(0).unwrap();
        sleep(secs(25)).await;
        assert_eq!(a.evacuate_keys().await, Err(KeyedError::Undelivered));
        assert_eq!(a.evacuate_keys().await, Ok(()));
    });
}

#[test]
fn an_evacuation_does_not_wait_for_later_casts() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        world.delay(&a, &b, ms(50)..=ms(50));
        let (mut load, kind) = (Load::default(), workers(&a));
        load.add(&world, async move |round| {
            kind.get(format!("key-{round}")).note(0).unwrap();
            sleep(ms(15)).await;
        });
        assert_eq!(a.evacuate_keys().await, Ok(()));
        load.stop().await;
    });
}
