//! The first call to a key on another node, which the key's host relays to the instance.

use starlings::prelude::*;
use starlings_fixtures::{ms, secs, simulate, simulate_races};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use super::cluster::{host, host_all, join_all, keys, start, stats, workers};
use super::worker::{End, Entry, Setup, Worker};

/// Returns the host of the workers, and a client from which a round trip to the host takes 100 ms.
async fn host_and_client(world: &World, keyed: Keyed<Worker>) -> [Node; 2] {
    let [a, client] = start(world, ["a", "client"]).await;
    host(world, &a, keyed).await;
    world.delay(&a, &client, ms(50)..=ms(50));
    [a, client]
}

#[test]
fn the_first_call_to_a_remote_key_takes_one_round_trip() {
    simulate(async |world| {
        let setup = Setup::default();
        let [_a, client] = host_and_client(&world, setup.keyed()).await;
        let (worker, began) = (workers(&client).get("x"), Instant::now());
        assert_eq!(worker.work(0, ms(0)).await, Ok(1));
        assert!(began.elapsed() < ms(150), "{:?}", began.elapsed());
        assert_eq!(worker.work(1, ms(0)).await, Ok(2));
        assert_eq!(setup.journal.entries("x"), [Entry::Init, Entry::Note(0), Entry::Note(1)]);
    });
}

#[test]
fn a_slow_first_call_does_not_delay_the_first_calls_to_other_keys() {
    simulate(async |world| {
        let [_a, client] = host_and_client(&world, Setup::default().keyed()).await;
        let slow = world.spawn(workers(&client).get("slow").work(0, secs(8)).into_future());
        sleep(ms(100)).await;
        assert_eq!(workers(&client).get("fast").count().timeout(ms(150)).await, Ok(0));
        assert_eq!(slow.await.unwrap(), Ok(1));
    });
}

#[test]
fn the_first_call_reports_why_the_start_has_failed() {
    for init_time in [ms(0), ms(300), secs(2)] {
        simulate(async |world| {
            let setup = Setup { init_time, ..Setup::default() };
            let [a, client] = host_and_client(&world, setup.keyed()).await;
            for (key, sender) in [("broken-remote", &client), ("broken-local", &a)] {
                let error = workers(sender).get(key).count().await.unwrap_err();
                let cause = SpawnError::InitFailed(ExitReason::error("no such customer"));
                assert_eq!(error, RefError::Start(cause), "{key} after {init_time:?}");
                assert!(error.is_retry_safe());
                assert_eq!(setup.journal.entries(key), [Entry::Init]);
            }
        });
    }
}

#[test]
fn the_first_call_reports_a_start_that_has_timed_out() {
    simulate(async |world| {
        let setup = Setup { init_time: secs(60), ..Setup::default() };
        let [_a, client] = host_and_client(&world, setup.keyed().start_timeout(secs(1))).await;
        assert_eq!(
            workers(&client).get("x").count().await,
            Err(RefError::Start(SpawnError::Timeout))
        );
    });
}

#[test]
fn the_first_call_reports_a_full_host() {
    simulate(async |world| {
        let setup = Setup::default();
        let [a, client] = host_and_client(&world, setup.keyed().max_actors(1)).await;
        assert_eq!(workers(&client).get("x").count().await, Ok(0));
        let error = workers(&client).get("y").work(0, ms(0)).await.unwrap_err();
        assert_eq!((&error, error.is_retry_safe()), (&RefError::Full(a.name().clone()), true));
        assert_eq!(setup.journal.entries("y"), []);
        assert_eq!(stats(&a).await.refused, 1, "one start was refused");
    });
}

#[test]
fn a_first_call_that_is_interrupted_is_not_repeated() {
    World::seeds(1).allow_actor_panics().allow_nondeterminism().run(async |world| {
        let setup = Setup::default();
        let [_a, client] = host_and_client(&world, setup.keyed()).await;
        let answer = workers(&client).get("x").end_in_call(End::Panic).await;
        assert!(matches!(answer, Err(RefError::Call(CallError::Down(_)))), "{answer:?}");
        assert_eq!(setup.journal.count("x", &Entry::Ending), 1);
        Ok(())
    });
}

#[test]
fn a_first_call_that_is_not_begun_goes_to_the_next_instance() {
    simulate(async |world| {
        let setup = Setup::default();
        let [a, client] = host_and_client(&world, setup.keyed()).await;
        workers(&a).get("x").end(End::Stop).unwrap();
        assert_eq!(workers(&client).get("x").work(0, ms(0)).await, Ok(1));
        assert_eq!(setup.journal.count("x", &Entry::Init), 2);
    });
}

#[test]
fn first_calls_to_a_host_that_is_leaving_are_handled_once() {
    simulate_races(async |world| {
        let [a, b, client] = start(&world, ["a", "b", "client"]).await;
        let setup = Setup { init_time: ms(20), ..Setup::default() };
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let calls = keys(40).zip(0..).map(|(key, turn)| {
            let call = workers(&client).get(key).work(0, ms(5));
            async move {
                sleep(ms(2 * turn)).await;
                call.await
            }
        });
        let (answers, ()) = tokio::join!(join_all(&world, calls), async {
            sleep(ms(20)).await;
            a.shutdown().await;
        });
        assert_eq!(answers, vec![Ok(1); 40]);
        for key in keys(40) {
            setup.journal.expect_notes(&key, 1).await;
        }
    });
}
