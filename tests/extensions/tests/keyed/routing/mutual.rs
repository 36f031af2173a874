//! Actors that call each other while both stop.

use starlings::prelude::*;
use starlings_fixtures::{ms, secs, simulate, simulate_races};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use super::cluster::{Load, host_all, host_singleton, start, workers};
use super::worker::{Entry, Setup, Worker};

/// Keeps both workers owing replies while `stop` runs. Each client also casts, to check the order.
async fn call_from_tasks(
    world: &World,
    setup: &Setup,
    pair: [(&str, Ref<Worker>); 2],
    stop: impl AsyncFn(),
) {
    let mut load = Load::default();
    for (from, to) in [(0, 1), (1, 0)] {
        for is_casting in [true, false] {
            let (from, to) = (pair[from].1.clone(), pair[to].1.clone());
            load.add(world, async move |number| {
                let began = Instant::now();
                if is_casting {
                    from.note(number).unwrap();
                }
                from.ask_in_task(to.clone()).await.unwrap().unwrap();
                assert!(began.elapsed() < secs(1), "a call took {:?}", began.elapsed());
            });
            sleep(ms(7)).await;
        }
    }
    sleep(ms(100)).await;
    stop().await;
    sleep(secs(1)).await;
    let counts = load.stop().await;
    for ((name, worker), count) in pair.into_iter().zip([counts[0], counts[2]]) {
        setup.journal.expect_notes(name, count).await;
        assert_eq!(worker.count().await, Ok(count));
        assert_eq!(setup.journal.count(name, &Entry::Init), 2);
    }
}

// promise: keyed.move
#[test]
#[ignore = "slow"]
fn keys_that_call_each_other_from_tasks_stop_without_a_delay() {
    for how in ["evacuate", "passivate", "shut down"] {
        simulate_races(async |world| {
            let ([a, b, c], setup) = (start(&world, ["a", "b", "c"]).await, Setup::default());
            host_all(&world, &[&a, &b], setup.keyed()).await;
            let pair = ["x", "y"].map(|key| (key, workers(&c).get(key)));
            call_from_tasks(&world, &setup, pair, async || match how {
                "evacuate" => a.evacuate_keys().await.unwrap(),
                "passivate" => {
                    for key in ["x", "y"] {
                        assert_eq!(workers(&c).passivate(key).await, Ok(true));
                    }
                }
                _ => a.shutdown().await,
            })
            .await;
        });
    }
}

// promise: keyed.drain
#[test]
#[ignore = "slow"]
fn singletons_that_call_each_other_from_tasks_move_without_a_delay() {
    simulate_races(async |world| {
        let ([a, b, c], setup) = (start(&world, ["a", "b", "c"]).await, Setup::default());
        for name in ["x", "y"] {
            host_singleton(&world, &[&a, &b], &setup, name).await;
        }
        let pair = ["x", "y"].map(|name| (name, c.names().get(name)));
        call_from_tasks(&world, &setup, pair, async || a.shutdown().await).await;
    });
}

#[test]
fn keys_that_call_each_other_in_terminate_keep_their_state() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let [x, y] = ["x", "y"].map(|key| workers(&b).get(key));
        for (worker, other) in [(&x, &y), (&y, &x)] {
            worker.note(0).unwrap();
            worker.befriend(other.clone()).await.unwrap();
        }
        a.evacuate_keys().await.unwrap();
        assert_eq!((x.count().await, y.count().await), (Ok(1), Ok(1)));
    });
}
