//! A node that drains and shuts down while its keyed actors and singletons are in use.

use starlings::prelude::*;
use starlings_fixtures::{ms, secs, simulate, simulate_races};
use tokio::time::sleep;

use super::cluster::{Load, host_all, host_singleton, keys, rebalance, start, workers};
use super::worker::{Setup, Worker, WorkerMethods as _};

// promise: keyed.drain: The singletons and keyed actors of a draining node keep accepting messages until they have been
// handed over, so they can depend on each other in any order.
#[test]
#[ignore = "slow"]
fn casts_to_a_singleton_are_handled_in_order_while_its_node_drains() {
    for uses_ref in [true, false] {
        simulate_races(async |world| {
            let [a, b] = start(&world, ["a", "b"]).await;
            let setup = Setup { terminate_time: ms(200), ..Setup::default() };
            host_singleton(&world, &[&a, &b], &setup, "audit").await;
            let (audit, via) = (b.names().get::<Worker>("audit"), b.names().via::<Worker>("audit"));
            let mut load = Load::default();
            load.add(&world, async move |number| {
                let sent =
                    if uses_ref { audit.note(number) } else { via.cast(|it| it.note(number)) };
                assert_eq!(sent, Ok(()));
                sleep(ms(3)).await;
            });
            sleep(ms(20)).await;
            a.shutdown_within(secs(8)).await;
            sleep(ms(50)).await;
            let count = load.stop().await[0];
            setup.journal.expect_notes("audit", count).await;
            assert_eq!(b.names().get::<Worker>("audit").count().await, Ok(count));
        });
    }
}

/// Keys on both nodes call other keys, which call a singleton of the node that leaves.
// promise: keyed.drain
#[test]
fn no_call_fails_when_keys_depend_on_a_singleton_of_the_draining_node() {
    simulate_races(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_singleton(&world, &[&a, &b], &setup, "numbers").await;
        host_all(&world, &[&a, &b], setup.keyed()).await;
        rebalance(&b).await;
        let mut load = Load::default();
        for key in keys(8) {
            let order = workers(&b).get(format!("order-{key}"));
            let path = vec![workers(&b).get(format!("customer-{key}")), b.names().get("numbers")];
            load.add(&world, async move |n| {
                assert_eq!(order.pass(n, path.clone()).await, Ok(Ok(())));
            });
        }
        sleep(ms(200)).await;
        a.shutdown_within(secs(28)).await;
        sleep(ms(200)).await;
        let count = load.stop().await.iter().sum();
        assert_eq!(b.names().get::<Worker>("numbers").count().await, Ok(count));
    });
}

/// The handler and the task take longer than the `shutdown` time of the kind, but less than the drain.
#[test]
fn a_drain_waits_for_long_handlers_and_for_replies_from_tasks() {
    // The calls are sent before the drain begins, or just after.
    for (calls_at, drain_at) in [(0, 200), (200, 199), (1000, 200)] {
        simulate(async |world| {
            let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
            host_all(&world, &[&a, &b], setup.keyed()).await;
            let [busy, slow, deferring] = ["x", "y", "z"].map(|key| workers(&b).get(key));
            assert_eq!(slow.work(0, ms(0)).await, Ok(1));
            let after = async |time| sleep(ms(time)).await;
            let answers = tokio::join!(
                async { busy.work(0, ms(1500)).await },
                async {
                    after(calls_at).await;
                    slow.work(1, secs(12)).timeout(secs(20)).await
                },
                async {
                    after(calls_at).await;
                    deferring.work_in_task(secs(7)).timeout(secs(20)).await
                },
                async {
                    after(drain_at).await;
                    a.shutdown_within(secs(45)).await;
                },
            );
            assert_eq!(answers, (Ok(1), Ok(2), Ok(()), ()), "calls at {calls_at} ms");
            assert_eq!(slow.count().await, Ok(2));
        });
    }
}

#[test]
fn a_node_delivers_its_queued_casts_before_it_shuts_down() {
    simulate(async |world| {
        let ([a, sender], setup) = (start(&world, ["a", "sender"]).await, Setup::default());
        host_all(&world, &[&a], setup.keyed()).await;
        for key in keys(4) {
            (0..10).for_each(|number| workers(&sender).get(&key).note(number).unwrap());
        }
        sender.shutdown().await;
        for key in keys(4) {
            setup.journal.expect_notes(&key, 10).await;
        }
    });
}

/// Sequence: the only other host is paused for so long that the leaving node loses its session with it.
#[test]
fn a_leaving_node_waits_for_a_successor_that_is_paused_for_10_s() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let worker = workers(&a).get("x");
        worker.work(0, ms(1)).await.unwrap();
        (1..4).for_each(|number| worker.note_when_open(number).unwrap());
        world.pause(&b);
        let leaving = world.spawn(async move { a.shutdown().await });
        sleep(secs(10)).await;
        world.resume(&b);
        leaving.await.unwrap();
        workers(&b).get("x").open().unwrap();
        setup.journal.expect_notes("x", 4).await;
        assert_eq!(workers(&b).get("x").count().await, Ok(4));
    });
}
