//! However an instance exits, the next one handles the messages that it had not begun, once and in order.

use starlings::prelude::*;
use starlings_fixtures::{ms, simulate};
use starlings_testing::World;
use tokio::time::sleep;

use super::cluster::{host, host_singleton, start, workers};
use super::worker::{End, Entry, Setup, Worker, WorkerMethods as _};

/// Runs the test four times, each in its own world: for a key and for a singleton, each from the local node and from
/// another. The test gets the address, its key or name, and the sender's node.
#[track_caller]
fn for_each_route(test: impl AsyncFn(&Setup, Ref<Worker>, &str, &Node)) {
    for name in ["local key", "remote key", "local name", "remote name"] {
        World::seeds(2).allow_actor_panics().allow_nondeterminism().run(async |world| {
            world.note(name);
            let ([a, b], setup) = (start(&world, ["a", "b"]).await, Setup::default());
            let sender = if name.starts_with("local") { &a } else { &b };
            let worker = if name.ends_with("key") {
                host(&world, &a, setup.keyed()).await;
                workers(sender).get(name)
            } else {
                host_singleton(&world, &[&a], &setup, name).await;
                sender.names().get(name)
            };
            test(&setup, worker, name, sender).await;
            Ok(())
        });
    }
}

/// Kills the instance if its handler hangs. By then, the messages behind that handler are in the mailbox.
async fn kill_if_hanging(end: End, node: &Node, pid: &Pid<Worker>) {
    if end == End::Hang {
        sleep(ms(100)).await;
        node.kill(pid);
    }
}

/// Casts and a call queue up behind the handler that makes the instance exit, and more casts follow the call.
#[track_caller]
fn queued_messages_survive(end: End) {
    for_each_route(async |setup, worker, name, sender| {
        let pid = worker.pid().await.unwrap();
        worker.end(end).unwrap();
        (0..10).for_each(|number| worker.note(number).unwrap());
        let (answer, ()) =
            tokio::join!(worker.work(10, ms(0)).into_future(), kill_if_hanging(end, sender, &pid));
        assert_eq!(answer, Ok(11));
        (11..20).for_each(|number| worker.note(number).unwrap());
        assert_eq!(worker.count().await, Ok(20));
        setup.journal.expect_notes(name, 20).await;
        assert_eq!(setup.journal.count(name, &Entry::Init), 2);
        assert_eq!(setup.journal.count(name, &Entry::Ending), 1, "the interrupted cast");
    });
}

#[test]
fn queued_messages_survive_a_stop() {
    queued_messages_survive(End::Stop);
}

// promise: ref.backlog
#[test]
fn queued_messages_survive_a_kill() {
    queued_messages_survive(End::Hang);
}

// promise: ref.backlog
#[test]
fn an_interrupted_call_fails_with_down_and_is_not_repeated() {
    for (end, kind) in [(End::Panic, "Panic"), (End::Hang, "Killed")] {
        for_each_route(async |setup, worker, name, sender| {
            let pid = worker.pid().await.unwrap();
            let (answer, ()) = tokio::join!(
                worker.end_in_call(end).into_future(),
                kill_if_hanging(end, sender, &pid)
            );
            let error = answer.unwrap_err();
            let is_down =
                matches!(&error, RefError::Call(CallError::Down(it)) if it.kind() == kind);
            assert!(is_down && !error.is_retry_safe(), "{error:?}");
            assert_eq!(worker.count().await, Ok(0));
            assert_eq!(setup.journal.count(name, &Entry::Ending), 1);
        });
    }
}

#[test]
fn casts_that_were_sent_by_pid_go_to_the_next_instance() {
    for_each_route(async |setup, worker, name, _| {
        let pid = worker.pid().await.unwrap();
        pid.end(End::Panic).unwrap();
        (0..10).for_each(|number| pid.note(number).unwrap());
        setup.journal.expect_notes(name, 10).await;
    });
}

/// The second and third instance each exit in the middle of the backlog that they have inherited.
// promise: ref.order
#[test]
fn a_backlog_keeps_its_order_over_several_exits() {
    for_each_route(async |setup, worker, name, _| {
        worker.pid().await.unwrap();
        for (round, end) in (0..).zip([End::Panic, End::Stop, End::Panic]) {
            worker.end(end).unwrap();
            (0..100).for_each(|number| worker.note(100 * round + number).unwrap());
        }
        setup.journal.expect_notes(name, 300).await;
        assert_eq!(setup.journal.count(name, &Entry::Ending), 3);
    });
}

/// The messages are sent while the instance that has stopped itself is still in `terminate`.
#[test]
fn messages_to_a_key_that_has_stopped_itself_go_to_its_next_instance() {
    simulate(async |world| {
        let [a, b] = start(&world, ["a", "b"]).await;
        let setup = Setup { terminate_time: ms(200), ..Setup::default() };
        host(&world, &a, setup.keyed()).await;
        for (key, sender) in [("local", &a), ("remote", &b)] {
            let worker = workers(sender).via(key);
            worker.call(|it| it.end_in_call(End::Stop)).await.unwrap();
            sleep(ms(20)).await;
            for number in 0..10 {
                worker.cast(|it| it.note(number)).await.unwrap();
            }
            assert_eq!(worker.call(|it| it.count()).await, Ok(10));
            setup.journal.expect_notes(key, 10).await;
            let first = [Entry::Init, Entry::Ending, Entry::Exit("Normal".to_owned()), Entry::Init];
            assert_eq!(setup.journal.entries(key)[..4], first);
        }
    });
}
