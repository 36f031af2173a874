//! Which actor, task or thread counts as the sender of an envelope.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::*;
use crate::scheduling::running::AsActor;

/// Records which sender's code drops it.
struct Dropped(Arc<Mutex<Vec<LaneKey>>>);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.lock().push(LaneKey::of_sender());
    }
}

fn thread() -> LaneKey {
    std::thread::spawn(LaneKey::of_sender).join().expect("the thread should not panic")
}

#[test]
fn each_task_and_each_thread_is_a_sender_of_its_own() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build();
    let runtime = runtime.expect("the runtime should build");
    let task = || async {
        let first = LaneKey::of_sender();
        for _ in 0..100 {
            task::yield_now().await;
            assert_eq!(
                LaneKey::of_sender(),
                first,
                "a task's key does not depend on the thread that polls it"
            );
        }
        first
    };
    let one = runtime.spawn(task());
    let other = runtime.spawn(task());
    let blocking = runtime.spawn_blocking(LaneKey::of_sender);
    let (tasks, blocking) = runtime.block_on(async {
        ([one.await.expect("a lane key"), other.await.expect("a lane key")], blocking.await)
    });
    let task = runtime.spawn(async move {
        let (own, (sender, seen)) = (LaneKey::of_sender(), oneshot::channel());
        // A task that an actor starts is not that actor.
        let body = async move { drop(sender.send(tokio::spawn(async { LaneKey::of_sender() }))) };
        AsActor::new(7, body).await;
        [
            own,
            seen.await.expect("the actor should spawn a task").await.expect("a lane key"),
            LaneKey::of_sender(),
        ]
    });
    let [own, started, after] = runtime.block_on(task).expect("the task should return its keys");
    assert_eq!(own, after, "the task has its own key again after the actor exits");
    let blocking = blocking.expect("the blocking task should return its key");
    let here = runtime.block_on(async { LaneKey::of_sender() });
    assert_eq!(here, LaneKey::of_sender(), "a future outside a task uses its thread's key");
    let mut all = vec![here, thread(), thread(), tasks[0], tasks[1], blocking, own, started];
    all.extend([LaneKey::PAUSES, LaneKey::of_service("one"), LaneKey::of_service("other")]);
    assert!(all.iter().all(|key| key.0 & NO_ACTOR != 0), "none of these is an actor's key");
    all.sort_unstable_by_key(|key| key.0);
    all.dedup();
    assert_eq!(all.len(), 11);
}

#[test]
fn what_is_dropped_with_an_actor_is_dropped_by_it() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build();
    let runtime = runtime.expect("the runtime should build");
    let dropped = Arc::<Mutex<Vec<_>>>::default();
    let state = || Dropped(Arc::clone(&dropped));
    let body = |state: Dropped| async move {
        let _state = state;
        std::future::pending::<()>().await;
    };
    // The cases are: killed while waiting, never polled, exited, panicked, and dropped inside the code of another actor.
    let killed = runtime.spawn(AsActor::new(1, body(state())));
    killed.abort();
    assert!(runtime.block_on(killed).is_err());
    drop(AsActor::new(2, body(state())));
    let ending = state();
    let panicking = state();
    let ended = runtime.spawn(AsActor::new(3, async move { drop(ending) }));
    runtime.block_on(ended).expect("the actor should exit");
    let panicked = runtime.spawn(AsActor::new(4, async move {
        let _state = panicking;
        panic!("boom");
    }));
    assert!(runtime.block_on(panicked).is_err());
    let inner = AsActor::new(5, body(state()));
    let outer = state();
    let nested = runtime.spawn(AsActor::new(6, async move {
        drop(inner);
        drop(outer);
    }));
    runtime.block_on(nested).expect("the actor should exit");
    assert_eq!(*dropped.lock(), [1, 2, 3, 4, 5, 6].map(LaneKey::of_actor));
    let here = LaneKey::of_sender();
    assert_eq!(here.0 & NO_ACTOR, NO_ACTOR, "the test thread is not an actor");
}

/// While tokio drops the future of an aborted task, that task keeps its own id. So everything that a task
/// without an actor sends in that drop has the task's key.
#[test]
fn a_task_that_is_aborted_is_itself_as_it_is_dropped() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build();
    let runtime = runtime.expect("the runtime should build");
    let dropped = Arc::<Mutex<Vec<_>>>::default();
    let state = Dropped(Arc::clone(&dropped));
    let (tell, told) = oneshot::channel();
    let task = runtime.spawn(async move {
        let _state = state;
        let _ = tell.send(LaneKey::of_sender());
        std::future::pending::<()>().await;
    });
    let key = runtime.block_on(told).expect("the task should send its key");
    task.abort();
    assert!(runtime.block_on(task).is_err());
    assert_eq!(*dropped.lock(), [key]);
}
