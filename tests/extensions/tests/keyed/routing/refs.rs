//! `Ref`: what it addresses, how it travels, and how long its calls wait.

use std::collections::BTreeSet;

use starlings::actors::REF_TIMEOUT_DEFAULT;
use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::{KIND, host, host_all, host_singleton, start, workers};
use super::worker::{End, Entry, Setup, Worker, WorkerMessage};

#[test]
fn a_ref_follows_its_key_or_name_to_another_node() {
    simulate(async |world| {
        let [a, b, client] = start(&world, ["a", "b", "client"]).await;
        let setup = Setup::default();
        host_singleton(&world, &[&a, &b], &setup, "billing").await;
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let both = [workers(&client).get("alice"), client.names().get("billing")];
        for worker in &both {
            worker.note(0).unwrap();
            assert_eq!(worker.home().await.as_ref(), Ok(a.name()));
        }
        a.shutdown().await;
        for worker in &both {
            assert_eq!(worker.work(1, ms(0)).await, Ok(2));
            assert_eq!(worker.pid().await.unwrap().any().node(), b.name());
        }
    });
}

#[test]
fn refs_are_equal_if_they_address_the_same_key_or_name() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let (key, name) = (workers(&a).get("x"), a.names().get::<Worker>("x"));
        assert_eq!((&key, &name), (&workers(&b).get("x"), &b.names().get("x")));
        assert_eq!([key.to_string(), name.to_string()], ["workers/x", "x"]);
        let all = [key, name, workers(&a).get("y"), a.keyed("others").get("x")];
        assert_eq!(all.iter().map(Ref::clone).collect::<BTreeSet<_>>().len(), 4);
    });
}

/// The node that has created the `Ref`s cannot reach their actors, so the receiver must send from its own node.
#[test]
fn a_ref_in_a_message_is_bound_to_the_receiving_node() {
    simulate(async |world| {
        let [a, b, client] = start(&world, ["a", "b", "client"]).await;
        let setup = Setup::default();
        host_singleton(&world, &[&a], &setup, "front").await;
        host_singleton(&world, &[&b], &setup, "billing").await;
        host(&world, &b, setup.keyed()).await;
        world.partition(&[&client], &[&b]);
        let path = vec![workers(&client).get("alice"), client.names().get("billing")];
        assert_eq!(client.names().get::<Worker>("front").pass(0, path).await, Ok(Ok(())));
        setup.journal.expect_notes("billing", 1).await;
    });
}

#[test]
fn a_ref_that_is_read_from_a_table_is_bound() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |it| {
            it.tables(TablesConfig::voters(["a@test", "b@test"]).in_memory())
        })
        .await;
        let setup = Setup::default();
        host_singleton(&world, &[&a], &setup, "billing").await;
        host(&world, &a, setup.keyed()).await;
        let written = vec![workers(&a).get("alice"), a.names().get("billing")];
        let open = async |node: &Node| -> Table<u64, Vec<Ref<Worker>>> {
            node.tables().ready().await.unwrap();
            node.open_table("refs").await.unwrap()
        };
        open(&a).await.put(&1, &written).await.unwrap();
        let read = open(&b).await.fresh().await.unwrap().get(&1).unwrap().unwrap();
        assert_eq!(read, written);
        for worker in read {
            assert_eq!(worker.work(0, ms(0)).await, Ok(1));
        }
    });
}

#[test]
fn a_ref_from_json_works_once_it_is_bound() {
    simulate(async |world| {
        let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
        host_singleton(&world, &[&a], &setup, "billing").await;
        host(&world, &a, setup.keyed()).await;
        for original in [workers(&a).get("alice"), a.names().get("billing")] {
            let json = serde_json::to_string(&original).unwrap();
            let decoded: Ref<Worker> = serde_json::from_str(&json).unwrap();
            assert_eq!(decoded, original);
            let error = decoded.count().await.unwrap_err();
            assert!(
                matches!(&error, RefError::BadAddress(why) if why.contains("`bind`")),
                "{error}"
            );
            assert!(decoded.note(7).is_err());
            assert_eq!(decoded.bind(&b).work(0, ms(0)).await, Ok(1));
        }
    });
}

#[test]
fn an_invalid_kind_key_or_name_is_refused_at_once() {
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        host(&world, &a, Setup::default().keyed()).await;
        let (kind, began) = (workers(&a), Instant::now());
        for worker in
            [kind.get(""), kind.get("k".repeat(513)), a.keyed("a/b").get("k"), a.names().get("")]
        {
            let error = worker.count().await.unwrap_err();
            assert_eq!((error.kind(), error.is_retry_safe()), ("BadAddress", false));
            assert_eq!(worker.pid().await.unwrap_err().kind(), "BadAddress");
            assert!(worker.note(0).is_err());
        }
        assert_eq!(began.elapsed(), ms(0));
    });
}

/// The call waits 1 s for a host, 1 s for `init` and 1 s for its handler, so no step alone exceeds the timeout.
// promise: ref.deadline: A call through a `Ref` has one deadline, which covers the queue, the start of the actor and
// the handler. A call that fails with `Unavailable` is never handled.
#[test]
fn one_timeout_covers_the_queue_the_start_and_the_handler() {
    for sender in 0..2 {
        simulate(async |world| {
            let nodes = start(&world, ["a", "b"]).await;
            let setup = Setup { init_time: secs(1), ..Setup::default() };
            let call = async |key, time| {
                let began = Instant::now();
                let answer = workers(&nodes[sender]).get(key).work(0, secs(1)).timeout(time).await;
                (answer, began.elapsed())
            };
            let (short, long, ()) = tokio::join!(call("x", ms(2700)), call("y", secs(5)), async {
                sleep(secs(1)).await;
                supervise(&nodes[0], setup.keyed().into_child(KIND)).await;
            });
            assert_eq!(long.0, Ok(1));
            assert_eq!(short.0, Err(RefError::Call(CallError::Timeout)));
            assert!((ms(2700)..ms(2750)).contains(&short.1), "{:?}", short.1);
        });
    }
}

/// The first instance refuses the call after 1 s, and the handler of the second takes another second.
#[test]
fn the_timeout_does_not_begin_again_when_a_call_goes_to_the_next_instance() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        host(&world, &a, Setup::default().keyed()).await;
        for (key, sender) in [("local", &a), ("remote", &b)] {
            let (worker, began) = (workers(sender).get(key), Instant::now());
            worker.note_slowly(0, ms(900)).unwrap();
            worker.end(End::Stop).unwrap();
            let answer = worker.work(1, secs(1)).timeout(ms(1500)).await;
            assert_eq!(answer, Err(RefError::Call(CallError::Timeout)), "{key}");
            assert!((ms(1500)..ms(1550)).contains(&began.elapsed()), "{:?}", began.elapsed());
        }
    });
}

// promise: ref.deadline
#[test]
fn a_call_that_no_actor_accepts_fails_with_unavailable_and_is_never_handled() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        let both = [workers(&a).get("alice"), a.names().get("billing")];
        for worker in &both {
            let began = Instant::now();
            let error = worker.work(0, ms(0)).await.unwrap_err();
            assert_eq!(error, RefError::Unavailable(worker.to_string()));
            assert!(error.is_retry_safe());
            assert_eq!((began.elapsed(), REF_TIMEOUT_DEFAULT), (secs(10), secs(10)));
            assert_eq!(worker.work(0, ms(0)).timeout(secs(1)).await, Err(error.clone()));
            assert_eq!(began.elapsed(), secs(11));
            assert_eq!(worker.pid().await, Err(error));
        }
        host_singleton(&world, &[&a], &setup, "billing").await;
        host(&world, &a, setup.keyed()).await;
        for worker in &both {
            assert_eq!(worker.count().await, Ok(0));
        }
    });
}

#[test]
fn the_default_timeout_spans_a_failover() {
    simulate(async |world| {
        let [a, b, client] = start(&world, ["a", "b", "client"]).await;
        let setup = Setup::default();
        host_singleton(&world, &[&a, &b], &setup, "billing").await;
        host_all(&world, &[&a, &b], setup.keyed()).await;
        let [key, name] = [workers(&client).get("alice"), client.names().get("billing")];
        assert_eq!(key.home().await.as_ref(), Ok(a.name()));
        world.kill_behind_proxy(&a);
        starlings::until(secs(1), async || !client.nodes().contains(a.name())).await.unwrap();
        let homes = tokio::join!(key.home().into_future(), name.home().into_future());
        assert_eq!(homes, (Ok(b.name().clone()), Ok(b.name().clone())));
    });
}

#[test]
fn cast_wait_waits_for_room_in_the_router_and_sends_nothing_if_it_is_dropped() {
    simulate(async |world| {
        let ([a], setup) = (start(&world, ["a"]).await, Setup::default());
        let (worker, mebibyte) = (workers(&a).get("x"), bytes::Bytes::from(vec![0; 1 << 20]));
        let accepted = (0..100).take_while(|_| worker.swallow(mebibyte.clone()).is_ok()).count();
        assert!((1..=64).contains(&accepted), "{accepted} MiB were queued");
        assert_eq!(worker.note(7), Err(CastError::Overloaded));
        let cast = |number| worker.cast_wait(WorkerMessage::Note { number });
        assert!(timeout(secs(1), cast(7)).await.is_err());
        let (sent, ()) = tokio::join!(cast(0), host(&world, &a, setup.keyed()));
        assert_eq!((sent, worker.count().await), (Ok(()), Ok(1)));
        assert_eq!(setup.journal.entries("x"), [Entry::Init, Entry::Note(0)]);
    });
}
