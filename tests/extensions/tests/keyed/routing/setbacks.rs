//! Bad casts, slow keys, broken connections and shutdowns cause no avoidable losses.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use starlings_testing::World;
use tokio::time::sleep;

use super::cluster::{host, host_all, host_singleton, keys, start, workers};
use super::worker::{End, Entry, Setup, Worker, WorkerMessage};

/// Twelve restarts would exhaust the supervisors of all three nodes, if each of them counted.
#[test]
fn a_burst_of_casts_that_panic_does_not_exhaust_the_supervisor_of_a_singleton() {
    World::seeds(1).allow_actor_panics().allow_nondeterminism().run(async |world| {
        let ([a, b, c], setup) = (start(&world, ["a", "b", "c"]).await, Setup::default());
        host_singleton(&world, &[&a, &b, &c], &setup, "billing").await;
        let worker = c.names().get::<Worker>("billing");
        worker.count().await?;
        (0..12).for_each(|_| worker.end(End::Panic).unwrap());
        worker.note(0)?;
        setup.journal.expect_notes("billing", 1).await;
        assert_eq!(setup.journal.count("billing", &Entry::Ending), 12);
        assert_eq!(worker.home().await.as_ref(), Ok(a.name()));
        Ok(())
    });
}

#[test]
fn good_casts_survive_many_crashes_between_them() {
    World::seeds(1).allow_actor_panics().allow_nondeterminism().run(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_singleton(&world, &[&a, &b], &setup, "billing").await;
        let worker = b.names().get::<Worker>("billing");
        for number in 0..3000 {
            if number % 100 == 0 {
                worker.end(End::Panic)?;
            }
            worker.note(number)?;
        }
        setup.journal.expect_notes("billing", 3000).await;
        assert_eq!(worker.home().await.as_ref(), Ok(a.name()));
        Ok(())
    });
}

/// The casts arrive faster than the instances can crash on them, so there is always a backlog.
#[test]
fn a_singleton_that_keeps_crashing_on_its_node_fails_over_and_reports_what_it_drops() {
    World::seeds(1).allow_actor_panics().allow_nondeterminism().run(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        let supervisor = Supervisor::one_for_one().child(setup.singleton("billing"));
        let supervisor = supervisor.start(&a).await?;
        b.names().get::<Worker>("billing").count().await?;
        host_singleton(&world, &[&b], &setup, "billing").await;
        let (worker, mut letters) = (b.names().get::<Worker>("billing"), a.dead_letters());
        for number in 0..500 {
            worker.note(number)?;
            worker.panic_slowly_on(a.name().clone(), ms(50))?;
            sleep(ms(20)).await;
        }
        assert!(!a.is_alive(supervisor.any()));
        assert_eq!(worker.home().await.as_ref(), Ok(b.name()));
        let mut dropped = 0;
        while let Ok(letter) = letters.try_recv() {
            assert!(letter.reason.to_string().contains("keeps crashing"));
            dropped += usize::from(letter.method == "note");
        }
        assert_eq!(setup.journal.notes("billing").len() + dropped, 500);
        Ok(())
    });
}

#[test]
fn a_singleton_that_crashes_on_every_cast_of_a_long_burst_drops_the_rest_and_continues() {
    World::seeds(1).allow_actor_panics().allow_nondeterminism().run(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host_singleton(&world, &[&a], &setup, "billing").await;
        let (worker, mut letters) = (a.names().get::<Worker>("billing"), a.dead_letters());
        (0..100).try_for_each(|_| worker.end(End::Panic))?;
        sleep(secs(20)).await;
        assert_eq!(setup.journal.count("billing", &Entry::Ending), 33);
        assert!(letters.try_recv()?.reason.to_string().contains("keeps crashing"));
        worker.count().await?;
        Ok(())
    });
}

/// Its jobs fail without waiting, so its exit can overtake the report of its start.
struct Jobs;

#[actor(name = "test.jobs")]
impl Jobs {
    fn init(own_jobs: Vec<bool>, cx: &mut Cx<Self>) -> Result<Self, CastError> {
        own_jobs.into_iter().try_for_each(|is_good| cx.pid().run(is_good)).map(|()| Self)
    }
    #[cast]
    fn run(&self, is_good: bool) -> Result<()> {
        if is_good { Ok(()) } else { Err(ExitReason::error("a bad job")) }
    }
    #[cast]
    fn stop(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
    #[call]
    fn ping(&self) {}
}

/// Its jobs wait until it has been opened.
struct GuardedJobs(bool);

#[derive(Debug)]
struct Open;

#[actor(name = "test.guarded_jobs")]
impl GuardedJobs {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_after(ms(10), Open);
        Self(false)
    }
    #[info]
    fn open(&mut self, _: Open) {
        self.0 = true;
    }
    fn is_open(&self) -> bool {
        self.0
    }
    #[cast(when = is_open)]
    fn fail(&self) -> Result<()> {
        Err(ExitReason::error("a bad job"))
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_bad_casts_behind_a_guard_counts_as_one_failure() {
    let node = Node::builder("a@test").start().await.unwrap();
    let jobs = spec::<GuardedJobs>(()).cluster_name("jobs");
    let supervisor = Supervisor::one_for_one().child(jobs).start(&node).await.unwrap();
    let jobs = node.names().get::<GuardedJobs>("jobs");
    (0..12).try_for_each(|_| jobs.fail()).unwrap();
    sleep(secs(1)).await;
    assert_eq!(supervisor.which_children().await.unwrap()[0].restarts, 12);
}

#[tokio::test(start_paused = true)]
async fn a_singleton_that_stops_itself_after_each_cast_handles_them_all() {
    let node = Node::builder("a@test").start().await.unwrap();
    let jobs = spec::<Jobs>(Vec::new()).cluster_name("jobs");
    let supervisor = Supervisor::one_for_one().child(jobs).start(&node).await.unwrap();
    let jobs = node.names().get::<Jobs>("jobs");
    jobs.ping().await.unwrap();
    (0..100).try_for_each(|_| jobs.stop()).unwrap();
    sleep(secs(1)).await;
    assert_eq!(supervisor.which_children().await.unwrap()[0].restarts, 100);
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_casts_that_fail_at_once_counts_as_one_failure() {
    let node = Node::builder("a@test").start().await.unwrap();
    let jobs = spec::<Jobs>(Vec::new()).cluster_name("jobs");
    let supervisor = Supervisor::one_for_one().child(jobs).start(&node).await.unwrap();
    let jobs = node.names().get::<Jobs>("jobs");
    jobs.ping().await.unwrap();
    (0..12).try_for_each(|_| jobs.run(false)).unwrap();
    jobs.ping().await.unwrap();
    assert!(node.is_alive(supervisor.any()));
}

#[tokio::test(start_paused = true)]
async fn a_singleton_that_casts_itself_bad_jobs_at_each_start_exhausts_its_supervisor() {
    let node = Node::builder("a@test").start().await.unwrap();
    let own_jobs = (1..=100).map(|number| number % 10 != 0).collect();
    let jobs = spec::<Jobs>(own_jobs).cluster_name("jobs");
    let supervisor = Supervisor::one_for_one().child(jobs).start(&node).await.unwrap();
    node.monitor(&supervisor).await;
}

#[test]
fn short_bursts_of_slow_crashes_each_count_as_one_failure() {
    World::seeds(1).allow_actor_panics().allow_nondeterminism().run(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host_singleton(&world, &[&a], &setup, "billing").await;
        let worker = a.names().get::<Worker>("billing");
        for burst in 0..3 {
            (0..15).try_for_each(|_| worker.panic_slowly_on(a.name().clone(), secs(1)))?;
            worker.note(burst)?;
            setup.journal.expect_notes("billing", burst + 1).await;
        }
        Ok(())
    });
}

/// The actor has 20 s of work queued, and no other node can take it.
// promise: ref.dead
#[test]
fn each_cast_is_handled_or_reported_when_the_last_host_shuts_down() {
    for name in ["key", "singleton"] {
        simulate(async |world| {
            let [a, sender] = mesh(&world, ["a", "sender"], |it| it.drain_within(secs(3))).await;
            let setup = Setup::default();
            let worker = if name == "key" {
                host(&world, &a, setup.keyed()).await;
                workers(&sender).get(name)
            } else {
                host_singleton(&world, &[&a], &setup, name).await;
                sender.names().get(name)
            };
            let letters = a.dead_letters();
            worker.count().await.unwrap();
            (0..200).for_each(|number| worker.note_slowly(number, ms(100)).unwrap());
            sleep(ms(100)).await;
            a.shutdown().await;
            let handled = setup.journal.notes(name).len();
            assert!(handled < 200, "the {name} has left no backlog");
            assert_eq!(handled + letters.len(), 200, "the {name} has handled {handled}");
        });
    }
}

#[test]
fn two_slow_keys_leave_room_for_casts_to_other_keys() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        for key in ["slow-1", "slow-2"] {
            let worker = workers(&a).get(key);
            worker.count().await.unwrap();
            world.spawn(async move {
                let cast = || WorkerMessage::NoteSlowly { number: 0, time: secs(1) };
                while worker.cast_wait(cast()).await.is_ok() {}
            });
        }
        sleep(ms(500)).await;
        for key in keys(10) {
            assert_eq!(workers(&a).get(&key).note(0), Ok(()));
            setup.journal.expect_notes(&key, 1).await;
        }
    });
}

#[test]
fn a_name_with_a_long_queue_leaves_other_names_room_for_a_burst() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let stuck = a.names().get::<Worker>("stuck");
        while stuck.note(0).is_ok() {}
        let other = a.names().get::<Worker>("other");
        assert_eq!((0..1000).try_for_each(|number| other.note(number)), Ok(()));
    });
}

#[test]
fn a_dozen_names_with_full_queues_leave_room_for_a_cast_to_another_name() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        for name in keys(12) {
            while a.names().get::<Worker>(&name).swallow(vec![0; 100_000].into()).is_ok() {}
        }
        assert_eq!(a.names().get::<Worker>("other").note(0), Ok(()));
    });
}

#[test]
fn a_link_reset_during_a_move_does_not_start_a_second_instance() {
    reset_during_a_move(&[ms(100)]);
}

/// The second reset comes just before the new host would give up waiting after the first one.
#[test]
fn two_link_resets_during_a_move_do_not_start_a_second_instance() {
    reset_during_a_move(&[ms(100), ms(1990)]);
}

/// Resets the link after each pause. The shard has moved by then, but the old instance is still working on its mailbox.
fn reset_during_a_move(pauses: &[Duration]) {
    simulate(async |world| {
        let [a, b, sender] =
            mesh(&world, ["a", "b", "sender"], |it| it.drain_within(secs(3))).await;
        let setup = Setup::default();
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let worker = workers(&sender).get("x");
        assert_eq!(worker.home().await.as_ref(), Ok(a.name()));
        (0..100).for_each(|number| worker.note_slowly(number, ms(100)).unwrap());
        sleep(ms(50)).await;
        tokio::join!(a.shutdown(), async {
            sleep(ms(2500)).await;
            (100..110).for_each(|number| worker.note(number).unwrap());
            for pause in pauses {
                sleep(*pause).await;
                world.reset(&a, &b);
            }
        });
        setup.journal.expect_notes("x", 110).await;
        assert_eq!(worker.count().await, Ok(110));
    });
}

/// The shard goes on to `c`, or back to the node of the old instance, whose handler outlasts its `shutdown` time.
// promise: keyed.one
#[test]
fn the_death_of_the_new_host_during_a_move_does_not_start_a_second_instance() {
    for is_resumed in [false, true] {
        simulate(async |world| {
            let [a, b, c] = start(&world, ["a", "b", "c"]).await;
            let setup = Setup::default();
            host_all(&world, &[&a, &b], setup.keyed()).await;
            let worker = workers(&c).get("x");
            worker.note_slowly(0, secs(14)).and_then(|()| worker.note(1)).unwrap();
            sleep(ms(50)).await;
            let old = a.clone();
            drop(world.on(&a, async move { old.evacuate_keys().await }));
            sleep(secs(1)).await;
            if is_resumed {
                a.resume_keys();
            } else {
                host(&world, &c, setup.keyed()).await;
            }
            world.kill_behind_proxy(&b);
            sleep(ms(300)).await;
            assert_eq!(worker.work(2, ms(0)).timeout(secs(30)).await, Ok(3));
            setup.journal.expect_notes("x", 3).await;
        });
    }
}
