//! Casts that were waiting when a session was lost never undo what another instance has handled. All others are handed off.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, ms, secs, simulate, supervise};
use starlings_testing::World;
use tokio::time::sleep;

use super::cluster::{host_all, host_singleton, start, start_voters, workers};
use super::worker::{Entry, Setup, Worker};

const CASTS: u64 = 100;
const CALL: u64 = 1000;

fn cast_slowly(worker: &Ref<Worker>) {
    (0..CASTS).for_each(|number| worker.note_slowly(number, ms(100)).unwrap());
}

/// Only a handler that was running may finish after the call. Each other cast is handled before it, or reported.
async fn expect_call_to_stand(setup: &Setup, name: &str, count_letters: impl Fn() -> usize) {
    sleep(secs(30)).await;
    let notes = setup.journal.notes(name);
    let after = notes.iter().skip_while(|number| **number != CALL).skip(1).count();
    assert!(after <= 1, "{notes:?}");
    // A kill interrupts one handler.
    assert!(notes.len() + count_letters() >= usize::try_from(CASTS).unwrap(), "{notes:?}");
}

/// The losing instance starts during the partition, so it has seen no session fail.
// promise: ref.backlog
#[test]
fn the_casts_of_the_loser_of_a_conflict_reach_a_winner_that_has_handled_a_later_call() {
    for name in ["key", "singleton"] {
        simulate(async |world| {
            let [a, b, sender] = start(&world, ["a", "b", "sender"]).await;
            let setup = Setup::default();
            let worker = if name == "key" {
                host_all(&world, &[&a, &b], setup.keyed().shards(1)).await;
                workers(&sender).get(name)
            } else {
                host_singleton(&world, &[&a, &b], &setup, name).await;
                sender.names().get(name)
            };
            let letters = b.dead_letters();
            sleep(secs(6)).await;
            world.partition(&[&a], &[&b, &sender]);
            sleep(secs(12)).await;
            assert_eq!(worker.home().await.as_ref(), Ok(b.name()));
            cast_slowly(&worker);
            world.heal();
            let is_healed = || [&b, &sender].iter().all(|it| it.nodes().contains(a.name()));
            until(DEADLINE, async || is_healed()).await.unwrap();
            sleep(ms(50)).await;
            worker.work(CALL, ms(0)).await.unwrap();
            sleep(secs(30)).await;
            let mut notes = setup.journal.notes(name);
            notes.retain(|number| *number != CALL);
            assert_eq!(notes, Vec::from_iter(0..CASTS));
            assert!(letters.is_empty());
        });
    }
}

// promise: ref.order: If an instance loses its name, its shard or its saved state to another one, the casts that it
// held may be handled after later messages of their sender, or become dead letters after a partition or a long pause.
// There is no order between messages by pid and by key or name, between a call that is not awaited and later messages,
// or between the casts of two instances of a sender.
#[test]
fn the_casts_of_an_instance_that_has_lost_its_strong_name_are_not_handed_off() {
    simulate(async |world| {
        let ([a, b, sender], setup) =
            (start_voters(&world, ["a", "b", "c"]).await, Setup::default());
        for node in [&a, &b] {
            supervise(node, spec::<Worker>(("x".to_owned(), setup.clone())).strong_name("x")).await;
            sleep(secs(3)).await;
        }
        let (worker, letters) = (sender.names().get::<Worker>("x"), a.dead_letters());
        cast_slowly(&worker);
        sleep(ms(50)).await;
        world.partition(&[&a], &[&b, &sender]);
        sleep(secs(20)).await;
        worker.work(CALL, ms(0)).await.unwrap();
        world.heal();
        expect_call_to_stand(&setup, "x", || letters.len()).await;
    });
}

/// Starts the singleton `x` on `host`, calls it once, and adds a standby. Returns the supervisor on `host`.
async fn start_with_standby(
    world: &World,
    setup: &Setup,
    host: &Node,
    standby: &Node,
    worker: &Ref<Worker>,
) -> Pid<Supervisor> {
    let supervisor = Supervisor::one_for_one().child(setup.singleton("x"));
    let supervisor = supervisor.start(host).await.unwrap();
    worker.count().await.unwrap();
    sleep(secs(1)).await;
    host_singleton(world, &[standby], setup, "x").await;
    supervisor
}

/// The old instance loses no conflict: it exits during the partition, and its backlog waits for an owner.
#[test]
fn a_backlog_that_arrives_after_a_later_call_becomes_dead_letters() {
    simulate(async |world| {
        let ([a, b, sender], setup) = (start(&world, ["a", "b", "sender"]).await, Setup::default());
        let (worker, letters) = (sender.names().get::<Worker>("x"), b.dead_letters());
        let supervisor = start_with_standby(&world, &setup, &a, &b, &worker).await;
        cast_slowly(&worker);
        sleep(ms(50)).await;
        world.partition(&[&a], &[&b, &sender]);
        a.stop(&supervisor, ExitReason::Shutdown);
        setup.journal.until_has("x", Entry::Exit("Shutdown".to_owned())).await;
        sleep(secs(12)).await;
        worker.work(CALL, ms(0)).await.unwrap();
        world.heal();
        expect_call_to_stand(&setup, "x", || letters.len()).await;
    });
}

/// The old instance is still running when its node loses the session, and exits before the partition heals.
#[test]
fn casts_that_were_in_a_mailbox_when_a_session_was_lost_do_not_follow_a_later_call() {
    simulate(async |world| {
        let ([a, b, sender], setup) = (start(&world, ["a", "b", "sender"]).await, Setup::default());
        let (worker, letters) = (sender.names().get::<Worker>("x"), b.dead_letters());
        let supervisor = start_with_standby(&world, &setup, &a, &b, &worker).await;
        (0..CASTS).for_each(|number| worker.note_slowly(number, ms(500)).unwrap());
        sleep(ms(50)).await;
        world.partition(&[&a], &[&b, &sender]);
        until(DEADLINE, async || a.nodes().is_empty()).await.unwrap();
        sleep(secs(1)).await;
        a.stop(&supervisor, ExitReason::Shutdown);
        sleep(secs(12)).await;
        worker.work(CALL, ms(0)).await.unwrap();
        world.heal();
        expect_call_to_stand(&setup, "x", || letters.len()).await;
    });
}

/// The monitor tells the standby's node of the exit before that node hears of the backlog.
#[test]
fn a_successor_whose_node_monitors_the_old_instance_waits_for_its_backlog() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        let supervisor = Supervisor::one_for_one().child(setup.singleton("x"));
        let supervisor = supervisor.start(&a).await.unwrap();
        let worker = b.names().get::<Worker>("x");
        let monitor = b.monitor(&worker.pid().await.unwrap());
        sleep(secs(1)).await;
        host_singleton(&world, &[&b], &setup, "x").await;
        world.delay(&a, &b, ms(1)..=ms(50));
        cast_slowly(&worker);
        sleep(ms(500)).await;
        a.stop(&supervisor, ExitReason::Shutdown);
        monitor.await;
        worker.note(CASTS).unwrap();
        setup.journal.expect_notes("x", CASTS + 1).await;
    });
}
