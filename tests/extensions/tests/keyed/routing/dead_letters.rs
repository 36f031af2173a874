//! A cast that was accepted and cannot be delivered is reported once, with its reason.

use bytes::Bytes;
use starlings::actors::{DeadLetter, DeadLetterReason, HAND_ON_BYTES_MAX};
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, ms, secs, simulate};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{KIND, host, start, workers};
use super::worker::{End, Setup, Worker};

/// An actor that has none of the methods of a worker.
struct Stranger;

#[actor(name = "test.routing.stranger")]
impl Stranger {
    fn init() -> Self {
        Self
    }
}

/// The dead letters of several nodes, since either the sender's node or the actor's may report one.
struct Subscription(Vec<Receiver<DeadLetter>>);

impl Subscription {
    fn new(nodes: &[&Node]) -> Self {
        Self(nodes.iter().map(|node| node.dead_letters()).collect())
    }

    /// Returns all dead letters that are reported before the deadline.
    async fn collect(mut self) -> Vec<DeadLetter> {
        sleep(DEADLINE).await;
        self.0.iter_mut().flat_map(|it| std::iter::from_fn(|| it.try_recv().ok())).collect()
    }
}

fn address(letter: &DeadLetter) -> (Option<&str>, &str, &str) {
    (letter.kind.as_deref(), &letter.name, &letter.method)
}

#[test]
fn a_cast_becomes_a_dead_letter_after_30_s_without_an_owner() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let mut letters = a.dead_letters();
        for (worker, kind) in [(workers(&a).get("x"), Some(KIND)), (a.names().get("x"), None)] {
            let began = Instant::now();
            worker.note(0).unwrap();
            let letter = timeout(DEADLINE, letters.recv()).await.unwrap().unwrap();
            assert_eq!(address(&letter), (kind, "x", "note"));
            assert_eq!(letter.reason, DeadLetterReason::NoOwner);
            assert!((secs(30)..secs(31)).contains(&began.elapsed()), "{:?}", began.elapsed());
        }
        assert_eq!(a.counters().read().undeliverable, 2);
    });
}

#[test]
fn only_the_casts_that_have_waited_for_30_s_become_dead_letters() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        let (letters, worker) = (Subscription::new(&[&a]), workers(&a).get("x"));
        worker.note(7).unwrap();
        sleep(secs(20)).await;
        worker.note(0).unwrap();
        sleep(secs(15)).await;
        host(&world, &a, setup.keyed()).await;
        assert_eq!(letters.collect().await.len(), 1);
        setup.journal.expect_notes("x", 1).await;
    });
}

#[test]
fn casts_to_a_key_that_fails_to_start_become_dead_letters() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host(&world, &a, Setup::default().keyed()).await;
        let letters = Subscription::new(&[&a, &b]);
        // The first cast reaches a mailbox before `init` fails, and the host refuses the later ones.
        for number in 0..3 {
            workers(&a).get("broken-local").note(number).unwrap();
            workers(&b).get("broken-remote").note(number).unwrap();
            sleep(ms(300)).await;
        }
        let letters = letters.collect().await;
        for key in ["broken-local", "broken-remote"] {
            let count =
                letters.iter().filter(|it| address(it) == (Some(KIND), key, "note")).count();
            assert_eq!(count, 3, "{key} in {letters:#?}");
        }
        for DeadLetter { reason, .. } in letters {
            let says_why = |why: &str| why.contains("no such customer");
            assert!(
                matches!(&reason, DeadLetterReason::CannotStart(why) if says_why(why)),
                "{reason}"
            );
        }
    });
}

#[test]
fn a_cast_to_a_full_host_becomes_a_dead_letter() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host(&world, &a, Setup::default().keyed().max_actors(1)).await;
        workers(&b).get("x").count().await.unwrap();
        let letters = Subscription::new(&[&a, &b]);
        workers(&b).get("y").note(0).unwrap();
        let [letter] = letters.collect().await.try_into().unwrap();
        assert_eq!(address(&letter), (Some(KIND), "y", "note"));
        let is_right = matches!(&letter.reason, DeadLetterReason::CannotStart(why) if why.contains("max_actors"));
        assert!(is_right, "{letter:?}");
    });
}

#[test]
fn a_cast_that_is_too_large_for_a_handoff_becomes_a_dead_letter_and_the_others_survive() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        host(&world, &a, setup.keyed()).await;
        let (letters, worker) = (Subscription::new(&[&a]), workers(&a).get("x"));
        worker.end(End::Stop).unwrap();
        worker.note(0).unwrap();
        worker.swallow(Bytes::from(vec![0; HAND_ON_BYTES_MAX + 1])).unwrap();
        worker.note(1).unwrap();
        let [letter] = letters.collect().await.try_into().unwrap();
        assert_eq!(address(&letter), (Some(KIND), "x", "swallow"));
        assert!(matches!(letter.reason, DeadLetterReason::CannotHandOff(_)), "{letter:?}");
        setup.journal.expect_notes("x", 2).await;
    });
}

/// The cast is queued while the name has no owner, and then an actor of another type takes the name.
#[test]
fn a_cast_to_an_actor_of_another_type_becomes_a_dead_letter() {
    for owner in 0..2 {
        simulate(async |world| {
            let nodes = start(&world, ["a", "b"]).await;
            let letters = Subscription::new(&nodes.each_ref());
            nodes[0].names().get::<Worker>("x").note(0).unwrap();
            nodes[owner].spawn::<Stranger>(()).cluster_name("x").await.unwrap();
            let letters = letters.collect().await;
            let [letter] = &letters[..] else { panic!("on {}: {letters:?}", nodes[owner].name()) };
            assert_eq!((letter.kind.as_deref(), &*letter.name), (None, "x"));
            assert!(matches!(letter.reason, DeadLetterReason::BadMessage(_)), "{letter:?}");
        });
    }
}

#[test]
fn queued_casts_become_dead_letters_when_their_node_shuts_down() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let (letters, worker) = (Subscription::new(&[&a]), workers(&a).get("x"));
        worker.note(0).unwrap();
        a.shutdown().await;
        assert_eq!(worker.note(1), Err(CastError::NoProc));
        let [letter] = letters.collect().await.try_into().unwrap();
        assert_eq!(address(&letter), (Some(KIND), "x", "note"));
        assert_eq!(letter.reason, DeadLetterReason::Shutdown);
    });
}

/// No other node can take the key, so the casts behind the guard have no next instance.
#[test]
fn the_backlog_of_a_key_becomes_dead_letters_when_the_last_host_shuts_down() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        host(&world, &a, Setup::default().keyed()).await;
        let (letters, worker) = (Subscription::new(&[&a]), workers(&a).get("x"));
        (0..3).for_each(|number| worker.note_when_open(number).unwrap());
        worker.count().await.unwrap();
        a.shutdown().await;
        let letters = letters.collect().await;
        let addresses: Vec<_> = letters.iter().map(address).collect();
        assert_eq!(addresses, [(Some(KIND), "x", "note_when_open"); 3]);
    });
}

#[test]
fn a_subscriber_that_falls_behind_is_told_how_many_dead_letters_it_has_missed() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        let (mut letters, worker) = (a.dead_letters(), workers(&a).get("x"));
        (0..4100).for_each(|number| worker.note(number).unwrap());
        sleep(secs(31)).await;
        assert_eq!(letters.recv().await, Err(RecvError::Lagged(4)));
        assert_eq!(a.counters().read().undeliverable, 4100);
    });
}

#[test]
fn casts_to_a_full_host_each_wait_for_30_s() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        host(&world, &a, Setup::default().keyed().max_actors(1)).await;
        workers(&a).get("x").count().await.unwrap();
        for number in 0..35 {
            workers(&a).get("y").note(number).unwrap();
            sleep(secs(1)).await;
        }
        assert!((4..=6).contains(&a.counters().read().undeliverable));
    });
}

/// Each instance that fails to start returns the casts that reach it too late, so most casts are returned many times.
// promise: ref.dead
#[test]
fn returned_casts_keep_their_age_while_their_key_fails_to_start() {
    simulate(async |world| {
        let [a, sender] = start(&world, ["a", "sender"]).await;
        let setup = Setup { broken_until: Some(Instant::now() + secs(38)), ..Setup::default() };
        host(&world, &a, setup.keyed()).await;
        let (letters, worker) = (Subscription::new(&[&a, &sender]), workers(&sender).get("x"));
        for number in 0..380 {
            worker.note(number).unwrap();
            sleep(ms(100)).await;
        }
        let (dead, notes) = (letters.collect().await.len(), setup.journal.notes("x"));
        assert!((50..=100).contains(&dead), "{dead} dead letters for 8 s of casts");
        assert_eq!(dead + notes.len(), 380);
        assert!(notes.is_sorted());
    });
}
