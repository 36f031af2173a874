//! Messages to an actor that is still starting, and the limit on concurrent starts.

use starlings::prelude::*;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::{Instant, sleep};

use super::cluster::{KIND, host, host_all, join_all, keys, rebalance, start, stats, workers};
use super::worker::{Greeting, Setup, Worker, WorkerMethods as _};

#[test]
fn calls_to_a_starting_key_are_answered_as_soon_as_it_has_started() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        host(&world, &a, Setup { init_time: ms(70), ..Setup::default() }.keyed()).await;
        let (worker, began) = (workers(&a).get("x"), Instant::now());
        let calls = [(); 3].map(|()| worker.count());
        assert_eq!(join_all(&world, calls).await, [Ok(0), Ok(0), Ok(0)]);
        assert!(began.elapsed() <= ms(75), "by `Ref`: {:?}", began.elapsed());

        let began = Instant::now();
        let vias = [(); 3].map(|()| workers(&a).via("y"));
        let calls = vias.map(async |via| via.call(|it| it.count()).await);
        assert_eq!(join_all(&world, calls).await, [Ok(0), Ok(0), Ok(0)]);
        assert!(began.elapsed() <= ms(75), "by `via`: {:?}", began.elapsed());
    });
}

#[test]
fn calls_to_a_name_without_an_owner_are_answered_as_soon_as_it_has_one() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let (via, began) = (a.names().via::<Worker>("x"), Instant::now());
        let (by_ref, by_via, ()) = tokio::join!(
            a.names().get::<Worker>("x").count().into_future(),
            via.call(|it| it.count()),
            async {
                sleep(ms(70)).await;
                let args = ("x".to_owned(), Setup::default());
                a.spawn::<Worker>(args).cluster_name("x").await.unwrap();
            },
        );
        assert_eq!((by_ref, by_via), (Ok(0), Ok(0)));
        assert!(began.elapsed() <= ms(75), "{:?}", began.elapsed());
    });
}

// promise: ref.cast
#[test]
fn keys_that_cast_to_each_other_in_init_both_start() {
    for greeting in [Greeting::Cast, Greeting::CastVia] {
        simulate(async |world| {
            let [a, b] = start(&world, ["a", "b"]).await;
            let setup = Setup { greeting, init_time: ms(10), ..Setup::default() };
            host_all(&world, &[&a, &b], setup.keyed()).await;
            rebalance(&b).await;
            let began = Instant::now();
            // Both keys of the first four pairs are called, and one key of the last pair.
            let answers = join_all(&world, keys(9).map(|key| workers(&b).get(key).count())).await;
            assert!(answers.iter().all(Result::is_ok), "{greeting:?}: {answers:?}");
            for key in keys(10) {
                setup.journal.expect_notes(&key, 1).await;
            }
            assert!(began.elapsed() < ms(500), "{greeting:?} took {:?}", began.elapsed());
            assert_eq!(setup.journal.starts(), 10);
        });
    }
}

/// The last keys are queued for 3 s, which does not count towards their `start_timeout`.
#[test]
fn concurrency_limits_how_many_keys_start_at_a_time() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let setup = Setup { init_time: ms(300), ..Setup::default() };
        host(&world, &a, setup.keyed().concurrency(3).start_timeout(secs(1))).await;
        let calls = keys(33).map(|key| workers(&b).get(key).count());
        assert_eq!(join_all(&world, calls).await, vec![Ok(0); 33]);
        assert_eq!((setup.journal.concurrent_starts(), setup.journal.starts()), (3, 33));
    });
}

/// Each `init` calls the next key, which is not running yet, and only one key may start at a time.
#[test]
fn inits_that_call_other_keys_do_not_deadlock_under_the_concurrency_limit() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let setup = Setup { greeting: Greeting::CallLower, ..Setup::default() };
        host_all(&world, &[&a, &b], setup.keyed().concurrency(1)).await;
        rebalance(&b).await;
        let began = Instant::now();
        assert_eq!(workers(&b).get("11").count().await, Ok(0));
        // The limit is also raised after a second without progress, which must not be what helps here.
        assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
        assert_eq!(setup.journal.starts(), 12);
        assert_eq!(stats(&a).await.failed_starts + stats(&b).await.failed_starts, 0);
    });
}

#[test]
fn the_concurrency_limit_is_raised_when_no_init_finishes_for_a_second() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let setup = Setup { init_time: secs(4), ..Setup::default() };
        host(&world, &a, setup.keyed().concurrency(1)).await;
        let calls = keys(4).map(|key| workers(&a).get(key).count());
        assert_eq!(join_all(&world, calls).await, vec![Ok(0); 4]);
        assert!(setup.journal.concurrent_starts() > 1);
    });
}

#[test]
fn a_concurrency_of_zero_is_refused() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let child = |count| Setup::default().keyed().concurrency(count).into_child(KIND);
        let error = Supervisor::one_for_one().child(child(0)).start(&a).await.unwrap_err();
        assert!(error.to_string().contains("`concurrency` must be at least 1"), "{error}");
        supervise(&a, child(1)).await;
    });
}
