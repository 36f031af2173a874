//! Passivation of keyed actors: on request, and when they are idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use starlings::keyed::KeyedError;
use starlings::prelude::*;
use starlings::{TaskDone, until};
use starlings_fixtures::{DEADLINE, ms, secs, simulate, simulate_races, supervise};
use tokio::time::sleep;

use super::cluster::{Load, host, start, stats, workers};
use super::worker::{End, Entry, Setup};

fn idle() -> Entry {
    Entry::Exit("Idle".to_owned())
}

#[test]
fn a_passivated_actor_finishes_its_mailbox_and_the_next_message_restarts_it() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        for (key, kind) in [("local", workers(&a)), ("remote", workers(&b))] {
            assert_eq!(kind.passivate(key).await, Ok(false));
            assert_eq!(setup.journal.entries(key), []);
            kind.get(key).pid().await.unwrap();
            (0..2).for_each(|number| kind.get(key).note_slowly(number, ms(100)).unwrap());
            sleep(ms(50)).await;
            assert_eq!(kind.passivate(key).await, Ok(true));
            sleep(secs(1)).await;
            let expected = [Entry::Init, Entry::Note(0), Entry::Note(1), idle()];
            assert_eq!(setup.journal.entries(key), expected);
            assert_eq!(kind.passivate(key).await, Ok(false));
            assert_eq!(kind.get(key).count().await, Ok(2));
        }
    });
}

#[test]
fn casts_keep_their_order_while_their_key_is_passivated_repeatedly() {
    simulate_races(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let setup = Setup { init_time: ms(5), terminate_time: ms(5), ..Setup::default() };
        host(&world, &a, setup.keyed()).await;
        let mut load = Load::default();
        for worker in [workers(&a).get("local"), workers(&b).get("remote")] {
            load.add(&world, async move |number| {
                worker.note(number).unwrap();
                sleep(ms(2)).await;
            });
        }
        for key in ["local", "remote"].repeat(6) {
            sleep(world.random(ms(0)..ms(30))).await;
            workers(&a).passivate(key).await.unwrap();
        }
        for (key, count) in ["local", "remote"].into_iter().zip(load.stop().await) {
            setup.journal.expect_notes(key, count).await;
            assert_eq!(workers(&a).get(key).count().await, Ok(count));
            assert!(setup.journal.count(key, &idle()) > 0);
        }
    });
}

#[test]
fn a_kept_key_restarts_after_a_passivation() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        workers(&a).keep("x").await.unwrap();
        sleep(secs(2)).await;
        assert_eq!(workers(&a).passivate("x").await, Ok(true));
        sleep(ms(100)).await;
        assert_eq!(setup.journal.entries("x"), [Entry::Init, idle(), Entry::Init]);
    });
}

#[test]
fn passivate_fails_for_an_invalid_key_and_without_a_host() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        assert!(matches!(workers(&a).passivate("").await, Err(KeyedError::BadKey(_))));
        assert!(matches!(workers(&a).passivate("x").await, Err(KeyedError::Unavailable(_))));
    });
}

#[test]
fn an_actor_that_passivates_itself_replies_and_stays_stopped_until_the_next_message() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        let worker = workers(&b).get("x");
        worker.note(0).unwrap();
        assert_eq!(worker.end_in_call(End::Passivate).await, Ok(()));
        until(DEADLINE, async || stats(&a).await.actors == 0).await.unwrap();
        sleep(secs(5)).await;
        assert_eq!(
            setup.journal.entries("x"),
            [Entry::Init, Entry::Note(0), Entry::Ending, idle()]
        );
        assert_eq!(stats(&a).await.crashes, 0);
        assert_eq!(worker.count().await, Ok(1));
    });
}

#[test]
fn an_actor_is_not_idle_until_its_timer_has_fired_and_its_task_has_finished() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host(&world, &a, setup.keyed().idle(secs(1))).await;
        workers(&a).get("timer").note_by_timer(0, secs(3)).await.unwrap();
        workers(&a).get("task").note_by_task(0, secs(3)).await.unwrap();
        for key in ["timer", "task"] {
            setup.journal.until_has(key, idle()).await;
            assert_eq!(setup.journal.entries(key), [Entry::Init, Entry::Note(0), idle()], "{key}");
        }
    });
}

#[test]
fn a_periodic_timer_does_not_prevent_passivation() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host(&world, &a, setup.keyed().idle(secs(1))).await;
        workers(&a).get("x").note_periodically(0, ms(300)).await.unwrap();
        sleep(secs(2)).await;
        assert_eq!(setup.journal.entries("x").last(), Some(&idle()));
    });
}

/// The second reply would take longer than the `shutdown` time.
// promise: keyed.idle
#[test]
fn an_actor_that_passivates_itself_waits_for_the_replies_of_its_tasks_for_a_limited_time() {
    for (time, is_answered) in [(secs(1), true), (secs(9), false)] {
        simulate(async |world| {
            let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
            host(&world, &a, setup.keyed()).await;
            let worker = workers(&a).get("x");
            let (answer, ()) = tokio::join!(worker.work_in_task(time).into_future(), async {
                sleep(ms(10)).await;
                worker.end_in_call(End::Passivate).await.unwrap();
            });
            assert_eq!(answer.is_ok(), is_answered, "{answer:?}");
            sleep(ms(100)).await;
            assert_eq!(setup.journal.count("x", &Entry::Exit("Idle".to_owned())), 1);
        });
    }
}

#[test]
fn the_terminate_of_an_actor_that_passivates_itself_has_a_time_limit() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        host(&world, &a, Setup { terminate_time: secs(600), ..Setup::default() }.keyed()).await;
        let worker = workers(&a).get("x");
        worker.end_in_call(End::Passivate).await.unwrap();
        assert_eq!(worker.count().timeout(secs(20)).await, Ok(0));
    });
}

#[derive(Debug)]
struct Finish;

/// Replies one event after its task has ended.
struct Exporter(Option<Reply<()>>);

#[actor(name = "it.exporter")]
impl Exporter {
    fn init() -> Self {
        Self(None)
    }

    #[call]
    fn export(&mut self, reply: Reply<()>, cx: &mut Cx<Self>) {
        self.0 = Some(reply);
        cx.task(sleep(ms(100)));
    }

    #[cast]
    fn leave(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }

    #[info]
    fn exported(&self, _done: TaskDone<()>, cx: &mut Cx<Self>) {
        cx.continue_with(Finish);
    }

    #[info]
    fn finish(&mut self, _finish: Finish) {
        self.0.take().unwrap().send(());
    }
}

#[test]
fn an_actor_that_passivates_itself_sends_a_reply_from_a_continuation() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        supervise(&a, Keyed::<Exporter>::by(|_| ()).into_child("exporters")).await;
        let exporter = a.keyed::<Exporter>("exporters").get("x");
        let (exported, ()) = tokio::join!(async { exporter.export().await }, async {
            sleep(ms(50)).await;
            exporter.leave().unwrap();
        });
        assert_eq!(exported, Ok(()));
    });
}

#[derive(Debug)]
struct Leave;

/// Passivates itself just after its start.
struct Restless;

#[actor(name = "it.restless", spawnable = false)]
impl Restless {
    fn init(starts: Arc<AtomicU32>, cx: &mut Cx<Self>) -> Self {
        starts.fetch_add(1, Ordering::Relaxed);
        cx.send_after(ms(1), Leave);
        Self
    }

    #[info]
    fn leave(&self, _leave: Leave, cx: &mut Cx<Self>) {
        cx.passivate();
    }
}

#[test]
fn a_kept_actor_that_passivates_itself_at_once_restarts_after_pauses() {
    simulate(async |world| {
        let ([a], starts) = (start(&world, ["a"]).await, Arc::new(AtomicU32::new(0)));
        let counter = Arc::clone(&starts);
        let keyed = Keyed::<Restless>::by(move |_| Arc::clone(&counter));
        supervise(&a, keyed.into_child("restless")).await;
        a.keyed::<Restless>("restless").keep("x").await.unwrap();
        sleep(secs(5)).await;
        assert!((2..10).contains(&starts.load(Ordering::Relaxed)), "{starts:?}");
    });
}

/// Exits before it has handled a message.
struct Quitter;

#[actor(name = "it.quitter", spawnable = false)]
impl Quitter {
    fn init(
        starts: Arc<AtomicU32>,
        passivates: bool,
        fails: bool,
        cx: &mut Cx<Self>,
    ) -> Result<Self> {
        starts.fetch_add(1, Ordering::Relaxed);
        if passivates {
            cx.passivate();
        } else {
            cx.stop(ExitReason::Normal);
        }
        if fails { Err(ExitReason::error("cannot start")) } else { Ok(Self) }
    }

    #[cast]
    fn note(&self) {}
}

#[test]
fn an_actor_that_exits_in_init_starts_once_a_second_until_its_cast_is_a_dead_letter() {
    for (passivates, fails) in [(false, false), (true, false), (true, true)] {
        simulate(async |world| {
            let [a] = start(&world, ["a"]).await;
            let starts = Arc::new(AtomicU32::new(0));
            let counter = Arc::clone(&starts);
            let keyed = Keyed::<Quitter>::by(move |_| (Arc::clone(&counter), passivates, fails));
            supervise(&a, keyed.into_child("quitters")).await;
            let letters = a.dead_letters();
            a.keyed::<Quitter>("quitters").get("x").note().unwrap();
            sleep(secs(60)).await;
            assert!((29..=31).contains(&starts.load(Ordering::Relaxed)), "{starts:?}");
            assert_eq!(letters.len(), 1);
        });
    }
}

/// Calls another key from `terminate`, or never returns from it.
struct Partner {
    other: Option<Ref<Self>>,
    is_stuck: bool,
}

#[actor(name = "it.partner")]
impl Partner {
    fn init() -> Self {
        Self { other: None, is_stuck: false }
    }

    #[cast]
    fn leave(&mut self, other: Option<Ref<Self>>, cx: &mut Cx<Self>) {
        self.is_stuck = other.is_none();
        self.other = other;
        cx.passivate();
    }

    #[call]
    fn ping(&self) {}

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(if self.is_stuck { secs(600) } else { ms(5) }).await;
        if let Some(other) = &self.other {
            let _ = other.ping().await;
        }
    }
}

#[test]
fn terminate_has_the_usual_time_limits_after_an_actor_has_passivated_itself() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        supervise(&a, Keyed::<Partner>::by(|_| ()).into_child("partners")).await;
        let [x, y] = ["x", "y"].map(|key| a.keyed::<Partner>("partners").get(key));
        x.leave(Some(y.clone())).unwrap();
        y.leave(Some(x.clone())).unwrap();
        assert_eq!(x.ping().timeout(secs(3)).await, Ok(()));

        x.leave(None).unwrap();
        assert_eq!(x.ping().timeout(secs(11)).await, Ok(()));
    });
}
