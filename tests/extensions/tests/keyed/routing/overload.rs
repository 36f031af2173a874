//! Closures of `cx.then` and `cx.then_ahead` at a busy actor, and replies on a busy connection.

use starlings::prelude::*;
use starlings_fixtures::world::{cluster, mesh, simulate};
use starlings_fixtures::{DEADLINE, alone, ms, secs};
use tokio::time::{Instant, sleep, timeout};

struct Busy;

#[actor(name = "overload.busy")]
impl Busy {
    fn init() -> Self {
        Self
    }

    #[cast]
    async fn work(&self) {
        sleep(ms(2)).await;
    }

    #[call]
    fn refresh(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.then_ahead(sleep(ms(100)), |_, (), _| {
            reply.send(());
            Ok(())
        });
    }

    #[cast]
    fn begin_chain(&self, cx: &mut Cx<Self>) {
        continue_for_ever(cx);
    }

    #[call]
    fn upload(&self, _file: String) {}

    #[call]
    fn download(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

fn continue_for_ever(cx: &mut Cx<Busy>) {
    cx.then(async {}, |_, (), cx| {
        continue_for_ever(cx);
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn a_closure_of_then_ahead_does_not_wait_for_the_queued_messages() {
    let node = alone().await;
    let busy = node.spawn::<Busy>(()).await.unwrap();
    let began = Instant::now();
    let refreshed = busy.refresh().send();
    for _ in 0..5000 {
        busy.work().unwrap();
    }

    refreshed.await.unwrap();
    assert!(began.elapsed() < ms(110));
}

/// The clock is not paused, because the chains would keep it from advancing.
#[tokio::test]
async fn endless_chains_of_closures_do_not_hold_up_messages() {
    let node = alone().await;
    let busy = node.spawn::<Busy>(()).await.unwrap();
    for _ in 0..20 {
        busy.begin_chain().unwrap();
    }

    for _ in 0..100 {
        busy.download(0).timeout(DEADLINE).await.unwrap();
    }
    node.kill(&busy);
}

#[test]
fn replies_arrive_at_the_rate_of_an_overloaded_connection() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let busy = a.pid::<Busy>(b.spawn::<Busy>(()).await.unwrap().any());

        // With this delay, the connection carries about 2.5 MiB/s. The callers want 4 MiB/s.
        world.delay(&a, &b, ms(100)..=ms(100));
        let mut calls = Vec::new();
        for _ in 0..30 * 16 {
            calls.push(a.task(busy.download(256 << 10).send()));
            sleep(secs(1) / 16).await;
        }

        let late = calls.split_off(20 * 16);
        let (asked, mut answered) = (late.len(), 0);
        for call in late {
            match call.await.unwrap() {
                Ok(_) => answered += 1,
                Err(error) => assert_eq!(error, CallError::Timeout),
            }
        }
        assert!(2 * answered >= asked, "{answered} of {asked} calls were answered");
        assert!(b.problems().iter().any(|problem| problem.kind == "ReplyTooLate"));
    });
}

#[test]
fn callers_that_drop_their_downloads_are_answered_at_the_rate_of_the_connection() {
    overload_with(|busy| async move {
        timeout(ms(1500), busy.download(256 << 10)).await.map(Result::unwrap).is_ok()
    });
}

#[test]
fn callers_that_drop_their_uploads_are_answered_at_the_rate_of_the_connection() {
    overload_with(|busy| async move {
        timeout(ms(1500), busy.upload("x".repeat(256 << 10))).await.map(Result::unwrap).is_ok()
    });
}

#[test]
fn calls_with_a_short_timeout_are_answered_at_the_rate_of_the_connection() {
    overload_with(|busy| async move { busy.download(256 << 10).timeout(secs(2)).await.is_ok() });
}

/// Makes more calls of 256 KiB than a connection carries, and expects half of them to succeed.
fn overload_with<F: Future<Output = bool> + Send + 'static>(call: fn(Pid<Busy>) -> F) {
    simulate(async move |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let mut actors = Vec::new();
        for _ in 0..50 {
            actors.push(a.pid::<Busy>(b.spawn::<Busy>(()).await.unwrap().any()));
        }

        // The connection carries about 2.5 MiB/s. The callers want 4 MiB/s.
        world.delay(&a, &b, ms(100)..=ms(100));
        let mut calls = Vec::new();
        for busy in actors.iter().cycle().take(20 * 16) {
            calls.push(a.task(call(busy.clone())));
            sleep(secs(1) / 16).await;
        }

        let late = calls.split_off(10 * 16);
        let (asked, mut answered) = (late.len(), 0);
        for call in late {
            answered += usize::from(call.await.unwrap());
        }
        assert!(2 * answered >= asked, "{answered} of {asked} calls were answered");
    });
}

#[remote(name = "overload.render")]
fn render(bytes: usize) -> String {
    "x".repeat(bytes)
}

#[test]
fn outputs_of_functions_arrive_at_the_rate_of_an_overloaded_connection() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.function(render)).await;
        world.delay(&a, &b, ms(100)..=ms(100));
        let mut runs = Vec::new();
        for _ in 0..20 * 16 {
            let run = a.on(b.name()).run(render, 256 << 10).timeout(secs(3));
            runs.push(a.task(run.into_future()));
            sleep(secs(1) / 16).await;
        }

        let late = runs.split_off(10 * 16);
        let (asked, mut answered) = (late.len(), 0);
        for run in late {
            answered += usize::from(run.await.unwrap().is_ok());
        }
        assert!(2 * answered >= asked, "{answered} of {asked} calls were answered");
    });
}

#[test]
fn a_dropped_call_frees_the_connection_and_costs_no_other_caller_its_reply() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let busy = a.pid::<Busy>(b.spawn::<Busy>(()).await.unwrap().any());
        world.delay(&a, &b, ms(100)..=ms(100));

        // All replies would take 12 s, and those that are still awaited take 3 s.
        let mut awaited = Vec::new();
        for number in 0..120 {
            let call = busy.download(256 << 10).timeout(secs(60));
            if number % 4 == 0 {
                awaited.push(call.send());
            } else {
                a.task(async move { timeout(ms(300), call).await });
            }
            sleep(ms(1)).await;
        }

        let began = Instant::now();
        for call in awaited {
            call.await.unwrap();
        }
        assert!(began.elapsed() < secs(6), "the replies took {:?}", began.elapsed());
    });
}

#[test]
fn one_dropped_call_fails_no_other_caller_of_a_busy_connection() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let mut actors = Vec::new();
        for _ in 0..36 {
            actors.push(a.pid::<Busy>(b.spawn::<Busy>(()).await.unwrap().any()));
        }
        let impatient = a.pid::<Busy>(b.spawn::<Busy>(()).await.unwrap().any());

        // Each call waits for about 3.6 s of its 5 s.
        world.delay(&a, &b, ms(100)..=ms(100));
        let callers = actors.into_iter().map(|busy| {
            a.task(async move {
                for _ in 0..5 {
                    busy.download(256 << 10).await.unwrap();
                }
            })
        });
        let callers: Vec<_> = callers.collect();

        sleep(secs(5)).await;
        timeout(secs(2), impatient.download(256 << 10)).await.unwrap_err();
        futures_util::future::try_join_all(callers).await.unwrap();
    });
}

#[test]
fn a_shutdown_sends_the_replies_that_wait_for_the_connection() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let busy = a.pid::<Busy>(b.spawn::<Busy>(()).await.unwrap().any());
        world.delay(&a, &b, ms(10)..=ms(10));

        let calls: Vec<_> =
            (0..200).map(|_| busy.download(32 << 10).timeout(DEADLINE).send()).collect();
        sleep(ms(30)).await;
        let began = Instant::now();
        b.shutdown().await;
        assert!(began.elapsed() < secs(2), "the shutdown took {:?}", began.elapsed());
        for call in calls {
            call.await.unwrap();
        }
    });
}
