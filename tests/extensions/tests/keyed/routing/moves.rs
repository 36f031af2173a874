//! Keys that move to another node while they are busy.

use starlings::keyed::MoveCause;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, ms, secs, simulate, simulate_races};
use starlings_testing::World;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{
    KIND, Load, host_all, join_all, keys, keys_on, rebalance, start, start_patient, workers,
};
use super::worker::{Setup, WorkerMethods as _};

const KEYS: usize = 12;

/// Pairs of keys on `a` cast to each other from their handlers, while `move_keys` moves some or all of them to `b`.
async fn cast_between_keys(world: World, move_keys: impl AsyncFn(&Node)) {
    let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
    host_all(&world, &[&a, &b], setup.keyed()).await;
    let mut load = Load::default();
    for key in keys(KEYS) {
        let worker = workers(&b).get(key);
        load.add(&world, async move |n| assert_eq!(worker.tell_partner(n).await, Ok(Ok(()))));
    }
    sleep(ms(100)).await;
    let began = Instant::now();
    move_keys(&a).await;
    assert!(began.elapsed() < secs(5), "the move took {:?}", began.elapsed());
    sleep(ms(100)).await;
    for (key, count) in keys(KEYS).zip(load.stop().await) {
        setup.journal.expect_notes(&key, count).await;
        assert_eq!(workers(&b).get(&key).count().await, Ok(count), "the state of {key}");
    }
    assert!(keys_on(&b, KEYS).await > 0);
}

#[test]
fn keys_that_cast_to_each_other_keep_their_state_in_a_shutdown() {
    simulate_races(async |world| {
        cast_between_keys(world, async |a| _ = a.shutdown_within(secs(28)).await).await;
    });
}

#[test]
fn keys_that_cast_to_each_other_keep_their_state_when_shards_are_rebalanced() {
    simulate_races(async |world| cast_between_keys(world, rebalance).await);
}

/// Each key has 10 s of work queued, which is twice its `shutdown` time.
#[test]
fn a_long_backlog_and_the_call_behind_it_follow_a_rebalanced_key() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let calls = keys(KEYS).map(|key| {
            let worker = workers(&b).get(key);
            (0..50).for_each(|number| worker.note_slowly(number, ms(200)).unwrap());
            worker.work(50, ms(0)).timeout(secs(25))
        });
        let (answers, ()) = tokio::join!(join_all(&world, calls), async {
            sleep(ms(200)).await;
            rebalance(&b).await;
        });
        assert_eq!(answers, vec![Ok(51); KEYS]);
        for key in keys(KEYS) {
            setup.journal.expect_notes(&key, 51).await;
        }
        assert!(keys_on(&b, KEYS).await > 0);
    });
}

#[test]
fn messages_behind_a_guard_follow_a_rebalanced_key() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let polls = keys(KEYS).map(|key| {
            let worker = workers(&b).get(key);
            (0..3).for_each(|number| worker.note_when_open(number).unwrap());
            worker.wait_until_open().timeout(secs(30))
        });
        let (answers, ()) = tokio::join!(join_all(&world, polls), async {
            sleep(ms(200)).await;
            rebalance(&b).await;
            assert!(keys_on(&b, KEYS).await > 0);
            keys(KEYS).for_each(|key| workers(&b).get(key).open().unwrap());
        });
        assert_eq!(answers, vec![Ok(()); KEYS]);
        for key in keys(KEYS) {
            setup.journal.expect_notes(&key, 3).await;
        }
    });
}

/// The sender wakes up with the routes from before the move, and casts before it has learned the new ones.
#[test]
fn casts_of_a_sender_that_was_paused_during_a_move_are_handled() {
    simulate_races(async |world| {
        let [a, b, sender] = start_patient(&world, ["a", "b", "sender"]).await;
        let setup = Setup::default();
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let kind = workers(&sender);
        let sending = world.on(&sender, async move {
            for number in 0..3 {
                for key in keys(KEYS) {
                    kind.via(key).cast(|it| it.note(number)).await.unwrap();
                }
                sleep(ms(500)).await;
            }
        });
        sleep(ms(200)).await;
        world.pause(&sender);
        rebalance(&b).await;
        sleep(secs(1)).await;
        world.resume(&sender);
        sending.await.unwrap();
        for key in keys(KEYS) {
            setup.journal.expect_notes(&key, 3).await;
        }
        assert!(keys_on(&b, KEYS).await > 0);
    });
}

/// Casts are in transit to the old host for a second, while the new host can be reached at once.
#[test]
fn casts_that_reach_the_old_host_after_a_move_keep_their_order() {
    simulate_races(async |world| {
        let [a, b, sender] = start(&world, ["a", "b", "sender"]).await;
        let setup = Setup::default();
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let mut load = Load::default();
        for key in keys(KEYS) {
            let worker = workers(&sender).get(key);
            load.add(&world, async move |number| {
                worker.note(number).unwrap();
                sleep(ms(100)).await;
            });
        }
        sleep(ms(200)).await;
        world.delay(&sender, &a, secs(1)..=secs(1));
        rebalance(&b).await;
        sleep(secs(3)).await;
        for (key, count) in keys(KEYS).zip(load.stop().await) {
            setup.journal.expect_notes(&key, count).await;
        }
        assert!(keys_on(&b, KEYS).await > 0);
    });
}

/// The paused node is due a share of the shards, but never accepts one.
#[test]
fn a_paused_node_does_not_make_the_keys_of_other_nodes_restart_repeatedly() {
    simulate(async |world| {
        let ([a, b, c], setup) = (start_patient(&world, ["a", "b", "c"]).await, Setup::default());
        host_all(&world, &[&a, &b, &c], setup.keyed()).await;
        world.pause(&c);
        let call_all = async || {
            let began = Instant::now();
            let calls = keys(KEYS).map(|key| workers(&b).get(key).count());
            assert_eq!(join_all(&world, calls).await, vec![Ok(0); KEYS]);
            began.elapsed()
        };
        // Rebalancing begins after 10 s.
        for _ in 0..25 {
            call_all().await;
            sleep(secs(1)).await;
        }
        let starts = setup.journal.starts();
        for _ in 0..30 {
            let took = call_all().await;
            assert!(took < ms(250), "the calls took {took:?}");
            sleep(ms(500)).await;
        }
        assert_eq!(setup.journal.starts(), starts);
        assert!(a.nodes().contains(c.name()), "the paused node must not count as lost");

        world.resume(&c);
        let has_share = || a.kinds().iter().any(|it| it.name == KIND && it.nodes[c.name()] >= 2);
        until(DEADLINE, async || has_share()).await.unwrap();
        call_all().await;
    });
}

/// The actors take a while to stop, so the shards stay closed for long enough to be seen.
#[test]
fn a_shard_that_is_being_rebalanced_is_reported_with_its_destination() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let setup = Setup { terminate_time: ms(200), ..Setup::default() };
        host_all(&world, &[&a, &b], setup.keyed()).await;
        assert_eq!(keys_on(&a, KEYS).await, KEYS);
        b.spread(KIND).await;
        let cause = MoveCause::EvenedOutTo(b.name().clone());
        let is_reported =
            || b.kinds()[0].moves.iter().any(|it| it.on == *a.name() && it.cause == cause);
        until(DEADLINE, async || is_reported()).await.unwrap();
    });
}

/// The claims to 4,096 shards fill several messages, and the rebalancing removes some of them.
#[test]
#[ignore = "very slow"]
fn a_node_that_joins_after_a_rebalancing_learns_of_thousands_of_shards() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host_all(&world, &[&a, &b], Setup::default().keyed().shards(4096)).await;
        rebalance(&b).await;
        sleep(secs(1)).await;
        let [late] = timeout(DEADLINE, start(&world, ["late"])).await.unwrap();
        assert_eq!(workers(&late).get("x").count().await, Ok(0));
    });
}
