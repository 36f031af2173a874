//! Requests wait for a busy connection. With a fixed delay of 50 ms, a lane of a `World` carries about 5 MB a second.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, simulate};
use starlings_testing::World;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// A size for a user lane, and one for the bulk lane.
const SIZES: [usize; 2] = [48 << 10, 200 << 10];

struct Shelf(Vec<u32>);

#[actor(name = "busy.shelf")]
impl Shelf {
    fn init(_load: Bytes) -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn put(&mut self, number: u32, _load: Bytes) {
        self.0.push(number);
    }

    #[call]
    fn store(&mut self, number: u32, _load: Bytes) {
        self.0.push(number);
    }

    #[call]
    fn fetch(&self, bytes: usize) -> Bytes {
        load(bytes)
    }

    #[call]
    fn stored(&self) -> Vec<u32> {
        self.0.clone()
    }
}

#[remote(name = "busy.measure")]
fn measure(load: Bytes) -> usize {
    load.len()
}

fn load(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

struct Pair {
    a: Node,
    b: Node,
    /// It runs on `b`, and is used from `a`.
    shelf: Pid<Shelf>,
}

async fn pair(world: &World) -> Pair {
    let start = async |builder: NodeBuilder| {
        builder.user_lanes(1).spawnable::<Shelf>().function(measure).start().await
    };
    let [a, b] = world.start(["a", "b"], start).await.unwrap();
    let shelf = a.on(b.name()).spawn::<Shelf>(load(0)).await.unwrap();
    fix_delay(world, SECOND / 20);
    Pair { a, b, shelf }
}

// promise: call.waits
#[test]
fn a_burst_of_requests_waits_and_later_casts_and_signals_stay_behind_it() {
    simulate(async |world| {
        let Pair { a, b, shelf } = pair(&world).await;
        let spawns = (0..30).map(|_| a.on(b.name()).spawn::<Shelf>(load(SIZES[0])).into_future());
        assert!(join_all(spawns).await.iter().all(Result::is_ok));
        let runs = (0..30).map(|_| a.on(b.name()).run(measure, load(SIZES[1])).into_future());
        assert!(join_all(runs).await.iter().all(Result::is_ok));

        for number in 0..60 {
            drop(shelf.store(2 * number, load(SIZES[number as usize / 30])).send());
            shelf.put(2 * number + 1, load(0)).unwrap();
        }
        let stored = shelf.stored().send();
        a.drain(&shelf, 10 * SECOND).await;
        assert_eq!(stored.await, Ok((0..120).collect()));
    });
}

#[test]
fn a_burst_of_replies_beyond_the_limit_of_a_lane_does_not_end_the_session() {
    simulate(async |world| {
        let Pair { shelf, .. } = pair(&world).await;
        let calls = (0..1500).map(|_| shelf.fetch(SIZES[0]).timeout(60 * SECOND).send());
        assert!(join_all(calls).await.iter().all(Result::is_ok));
    });
}

#[test]
fn a_burst_of_calls_waits_for_a_session_that_is_still_to_be_opened() {
    simulate(async |world| {
        let Pair { a, b, shelf } = pair(&world).await;
        assert!(a.disconnect(b.name()));
        sleep(SECOND).await;

        let calls = (0..50).map(|number| shelf.store(number, load(SIZES[0])).send());
        assert!(join_all(calls).await.iter().all(Result::is_ok));
        assert_eq!(shelf.stored().await, Ok((0..50).collect()));
    });
}

#[test]
fn small_calls_and_casts_pass_the_bulk_of_another_sender() {
    simulate(async |world| {
        let Pair { a, shelf, .. } = pair(&world).await;
        let own = shelf.clone();
        let bulk = a.task(async move {
            join_all((0..300).map(|number| own.store(number, load(SIZES[0])).send())).await
        });
        sleep(SECOND / 10).await;

        shelf.put(1000, load(0)).unwrap();
        assert_eq!(shelf.store(1001, load(0)).timeout(SECOND).await, Ok(()));
        assert!(!bulk.is_finished());
        assert!(bulk.await.unwrap().iter().all(Result::is_ok));
    });
}

#[test]
fn a_request_that_never_left_fails_at_its_deadline_and_is_not_handled() {
    simulate(async |world| {
        let Pair { a, b, shelf } = pair(&world).await;
        world.pause(&b);
        let ahead: Vec<_> =
            (0..40).map(|number| shelf.store(number, load(SIZES[0])).send()).collect();

        let began = Instant::now();
        let (call, spawn, run, given_up) = tokio::join!(
            shelf.store(100, load(0)).timeout(SECOND / 2),
            a.on(b.name()).spawn::<Shelf>(load(0)).timeout(SECOND / 2),
            a.on(b.name()).run(measure, load(0)).timeout(SECOND / 2),
            timeout(SECOND / 10, shelf.store(101, load(0))),
        );
        assert!(began.elapsed() >= SECOND / 2 && given_up.is_err());
        let kinds = [call.unwrap_err().kind(), spawn.unwrap_err().kind(), run.unwrap_err().kind()];
        assert_eq!(kinds, ["Overloaded"; 3]);

        world.resume(&b);
        assert!(join_all(ahead).await.iter().all(Result::is_ok));
        assert_eq!(shelf.stored().await, Ok((0..40).collect()));
    });
}

#[test]
fn under_lasting_overload_calls_succeed_at_the_rate_of_the_connection() {
    simulate(async |world| {
        let Pair { a, shelf, .. } = pair(&world).await;
        let mut calls = Vec::new();
        for number in 0..2000 {
            calls.push(a.task(shelf.store(number, load(SIZES[0])).timeout(SECOND).send()));
            sleep(SECOND / 250).await;
        }
        let answers: Vec<_> = join_all(calls).await.into_iter().map(Result::unwrap).collect();

        // The second half takes 4 s, in which the connection carries about 400 calls.
        let succeeded = answers[1000..].iter().filter(|answer| answer.is_ok()).count();
        assert!((350..600).contains(&succeeded), "{succeeded}");
        for number in shelf.stored().await.unwrap() {
            assert_ne!(answers[number as usize], Err(CallError::Overloaded));
        }
    });
}

#[test]
fn a_shutdown_sends_what_waits_for_the_connection() {
    simulate(async |world| {
        let Pair { a, b, shelf } = pair(&world).await;
        for number in 0..150 {
            drop(shelf.store(number, load(SIZES[0])).send());
        }
        shelf.put(150, load(0)).unwrap();

        a.shutdown().await;
        assert_eq!(b.pid::<Shelf>(shelf.any()).stored().await, Ok((0..=150).collect()));
    });
}

#[test]
fn a_call_that_never_left_is_safe_to_retry_when_its_session_is_lost() {
    simulate(async |world| {
        let Pair { b, shelf, .. } = pair(&world).await;
        world.pause(&b);
        let began = Instant::now();

        let store = |number| shelf.store(number, load(SIZES[0])).timeout(60 * SECOND).send();
        let answers = join_all((0..40).map(store)).await;
        assert!(began.elapsed() < 60 * SECOND);
        assert_eq!(answers[0], Err(CallError::NoConnection(b.name().clone())));
        assert_eq!(answers[39], Err(CallError::Overloaded));
        world.resume(&b);
    });
}
