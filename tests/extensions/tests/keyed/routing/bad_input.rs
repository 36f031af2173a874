//! Overload and broken actors cause a typed error, or an effect that is bounded and counted.

use starlings::actors::CAPACITY_DEFAULT;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, ms, secs, simulate};
use tokio::time::{Instant, sleep};

use super::cluster::{Load, host, host_all, join_all, keys, start, start_patient, stats, workers};
use super::worker::{CAPACITY, Entry, Setup};

/// How many casts the routers of one kind may queue on a node.
const QUEUED_MAX: u64 = 65_536;

#[test]
fn calls_to_far_more_keys_than_max_actors_fail_with_full() {
    for sender in 0..2 {
        simulate(async |world| {
            let (nodes, setup) = (start(&world, ["a", "b"]).await, Setup::default());
            host(&world, &nodes[0], setup.keyed().max_actors(20)).await;
            let kind = workers(&nodes[sender]);
            let answers = join_all(&world, keys(1000).map(|key| kind.get(key).count())).await;
            let count = |answer| answers.iter().filter(|it| **it == answer).count();
            let full = RefError::Full(nodes[0].name().clone());
            assert_eq!((count(Ok(0)), count(Err(full))), (20, 980));
            let stats = stats(&nodes[0]).await;
            assert_eq!((stats.actors, setup.journal.starts()), (20, 20));
            assert!(stats.refused >= 980, "{stats:?}");
        });
    }
}

#[test]
#[ignore = "very slow"]
fn calls_to_more_keys_than_the_mailbox_of_the_host_holds_fail_with_errors_that_allow_a_retry() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host(&world, &a, setup.keyed().max_actors(20)).await;
        let (kind, began) = (workers(&a), Instant::now());
        let calls = keys(CAPACITY_DEFAULT + 500).map(|key| kind.get(key).count());
        let answers = join_all(&world, calls).await;
        assert!(began.elapsed() <= secs(10), "{:?}", began.elapsed());
        assert_eq!(answers.iter().flatten().count(), 20);
        let mut errors = answers.iter().filter_map(|it| it.as_ref().err());
        assert_eq!(errors.find(|error| !error.is_retry_safe()), None);
        assert_eq!((stats(&a).await.actors, setup.journal.starts()), (20, 20));
    });
}

#[test]
fn a_key_whose_init_always_fails_is_started_once_a_second_and_only_while_it_is_wanted() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        let mut load = Load::default();
        for worker in [&a, &b].map(|node| workers(node).get("broken")) {
            load.add(&world, async move |number| {
                worker.note(number).unwrap();
                assert_eq!(worker.count().await.map_err(|error| error.kind()), Err("Start"));
                sleep(ms(50)).await;
            });
        }
        let began = Instant::now();
        sleep(secs(5)).await;
        assert_eq!(workers(&b).get("healthy").count().await, Ok(0));
        let casts: u64 = load.stop().await.iter().sum();
        let starts = || setup.journal.count("broken", &Entry::Init) as u64;
        assert!((2..=began.elapsed().as_secs() + 1).contains(&starts()), "{} starts", starts());

        let dropped = || a.counters().read().undeliverable + b.counters().read().undeliverable;
        sleep(2 * DEADLINE).await;
        let on_host = a.counters().read().undeliverable;
        assert_eq!(dropped(), casts, "{on_host} on the host, after {} starts", starts());
        let settled = starts();
        sleep(secs(10)).await;
        assert_eq!((starts(), stats(&a).await.failed_starts), (settled, settled));
    });
}

// promise: ref.cast: A cast through a `Ref` never waits for an actor: it is accepted or refused at once.
#[test]
fn a_sender_that_never_stops_is_refused_while_its_key_has_no_host() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        let worker = workers(&a).get("x");
        let accepted = (0..=QUEUED_MAX).take_while(|it| worker.note(*it).is_ok()).count() as u64;
        assert!((1..=QUEUED_MAX).contains(&accepted), "{accepted}");
        assert_eq!(worker.note(accepted), Err(CastError::Overloaded));
        assert_eq!(a.counters().read().overflows, 2);
        assert_eq!(workers(&a).get("y").note(0), Ok(()), "one key must not use up all the room");
        host(&world, &a, setup.keyed()).await;
        setup.journal.expect_notes("x", accepted).await;
        setup.journal.expect_notes("y", 1).await;
    });
}

#[test]
fn a_sender_that_never_stops_is_refused_while_its_actor_is_busy() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        for (key, sender) in [("local", &a), ("remote", &b)] {
            let worker = workers(sender).get(key);
            worker.pid().await.unwrap();
            worker.note_slowly(0, secs(20)).unwrap();
            let mut accepted = 1;
            let error = loop {
                match worker.note(accepted) {
                    Ok(()) => accepted += 1,
                    Err(error) => break error,
                }
                assert!(accepted <= QUEUED_MAX + 2 * CAPACITY as u64, "{key} is not refused");
                if accepted % 8 == 0 {
                    sleep(ms(1)).await;
                }
            };
            assert_eq!(error, CastError::Overloaded);
            assert!(sender.counters().read().overflows > 0);
            setup.journal.expect_notes(key, accepted).await;
        }
    });
}

/// The sender is twice as fast as the actor, so the mailbox is never empty.
#[test]
fn a_sender_that_never_stops_does_not_hold_up_a_shutdown() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let (worker, mut load) = (workers(&b).get("x"), Load::default());
        load.add(&world, async move |number| {
            worker.note_slowly(number, ms(100)).unwrap();
            sleep(ms(50)).await;
        });
        sleep(secs(1)).await;
        let began = Instant::now();
        a.shutdown_within(secs(45)).await;
        assert!(began.elapsed() < secs(10), "{:?}", began.elapsed());
        let count = load.stop().await[0];
        setup.journal.expect_notes("x", count).await;
        assert_eq!(workers(&b).get("x").count().await, Ok(count));
    });
}

#[test]
fn calls_to_a_paused_host_fail_on_time_and_casts_wait_for_it() {
    simulate(async |world| {
        let ([a, b], setup) = (start_patient(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        let [running, queued, new] = ["running", "queued", "new"].map(|key| workers(&b).get(key));
        running.pid().await.unwrap();
        world.pause(&a);
        for worker in [&running, &queued] {
            (0..10).for_each(|number| worker.note(number).unwrap());
        }
        let began = Instant::now();
        let calls = [&running, &queued, &new].map(|worker| worker.count().timeout(secs(2)));
        let errors = join_all(&world, calls).await.into_iter().map(|it| it.unwrap_err().kind());
        // The call behind the queued casts was never sent, so it is safe to repeat.
        assert_eq!(errors.collect::<Vec<_>>(), ["Timeout", "Unavailable", "Timeout"]);
        // A call by pid to a silent node also ends about 110 ms after its timeout.
        assert!(began.elapsed() < ms(2200), "{:?}", began.elapsed());
        sleep(secs(15)).await;
        world.resume(&a);
        for key in ["running", "queued"] {
            setup.journal.expect_notes(key, 10).await;
        }
    });
}

#[test]
fn casts_that_wait_too_long_for_a_paused_host_are_counted() {
    simulate(async |world| {
        let ([a, b], setup) = (start_patient(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        world.pause(&a);
        keys(10).for_each(|key| workers(&b).get(key).note(0).unwrap());
        until(secs(31), async || b.counters().read().undeliverable == 10).await.unwrap();
        world.resume(&a);
        for key in keys(10) {
            assert_eq!(
                workers(&b).get(key).count().await,
                Ok(0),
                "a dead letter must not be handled"
            );
        }
    });
}

#[test]
fn two_keys_that_call_each_other_time_out_and_then_work_again() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        let ([x, y], began) = (["x", "y"].map(|key| workers(&b).get(key)), Instant::now());
        let calls = [(&x, &y), (&y, &x)].map(|(from, to)| from.pass(0, vec![to.clone()]));
        let answers = join_all(&world, calls.map(|call| call.timeout(secs(30)))).await;
        let timed_out = Ok(Err(RefError::Call(CallError::Timeout)));
        assert!(answers.contains(&timed_out) && answers.iter().all(Result::is_ok), "{answers:?}");
        assert!(began.elapsed() < secs(11), "{:?}", began.elapsed());
        assert_eq!(x.pass(1, vec![y]).await, Ok(Ok(())));
        assert_eq!(setup.journal.starts(), 2);
    });
}

#[test]
fn two_keys_that_call_each_other_keep_their_state_in_a_shutdown() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let [x, y] = ["x", "y"].map(|key| workers(&b).get(key));
        let calls = [(&x, &y), (&y, &x)].map(|(from, to)| {
            from.note(0).unwrap();
            from.pass(1, vec![to.clone()]).timeout(secs(30))
        });
        let (answers, ()) = tokio::join!(join_all(&world, calls), async {
            sleep(ms(100)).await;
            a.shutdown_within(secs(45)).await;
        });
        assert!(answers.iter().all(Result::is_ok), "{answers:?}");
        sleep(secs(1)).await;
        for (key, worker) in [("x", x), ("y", y)] {
            assert_eq!(worker.count().await, Ok(setup.journal.notes(key).len() as u64));
        }
    });
}
