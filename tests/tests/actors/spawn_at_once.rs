//! Tests of `Spawn::start`, which returns the pid before `init` has run.

use std::time::Duration;

use starlings_runtime::{CallError, Cx, Down, Exit, ExitReason, Pid, Spawn, SpawnError, actor};
use tokio::time::sleep;

use crate::fixture::{Counter, CounterMethods, eventually, node};

/// Starts children with a link and a monitor, and records the reasons of their exits and `Down`s.
struct Parent(Vec<ExitReason>);

#[actor(crate = starlings_runtime)]
impl Parent {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        Self(Vec::new())
    }

    #[call]
    fn adopt(&self, spawn: Spawn<Counter>, cx: &mut Cx<Self>) -> Pid<Counter> {
        spawn.from(cx).linked().monitored().start().0
    }

    #[call]
    fn take_reasons(&mut self) -> Vec<ExitReason> {
        std::mem::take(&mut self.0)
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.0.push(exit.reason);
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.0.push(down.reason);
    }
}

#[tokio::test(start_paused = true)]
async fn the_actor_has_its_name_at_once_and_handles_earlier_messages_after_init() {
    let node = node("a@h");
    let counter = node.spawn::<Counter>(1).name("counter").start();
    assert_eq!(node.whereis("counter").as_ref(), Some(counter.any()));
    counter.add(2).unwrap();
    assert_eq!(counter.get().await, Ok(3));
    let failing = node.spawn::<Counter>(-1).start();
    assert_eq!(failing.get().await, Err(CallError::Down(ExitReason::error("negative"))));
}

#[tokio::test(start_paused = true)]
async fn each_failed_start_is_one_exit_and_one_down_with_its_cause() {
    let node = node("a@h");
    let parent = node.spawn::<Parent>(()).start();
    node.spawn::<Counter>(0).name("taken").start();
    let remote = node.on(&"b@h".parse().unwrap()).spawn::<Counter>(0);
    for (spawn, cause) in [
        (node.spawn::<Counter>(-1), "negative".to_owned()),
        (node.spawn::<Counter>(-3), SpawnError::Timeout.to_string()),
        (node.spawn::<Counter>(0).name("taken"), "is taken".to_owned()),
        (remote, "must be awaited".to_owned()),
    ] {
        parent.adopt(spawn).await.unwrap();
        sleep(Duration::from_secs(6)).await;
        let reasons = parent.take_reasons().await.unwrap();
        assert_eq!(reasons.len(), 2, "{reasons:?}");
        assert!(reasons.iter().all(|it| it.to_string().contains(&cause)), "{reasons:?}");
        assert_eq!(node.actors_count(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_linked_child_exits_with_its_parent_during_init_and_after_it() {
    let node = node("a@h");
    let parent = node.spawn::<Parent>(()).start();
    let started = parent.adopt(node.spawn::<Counter>(0)).await.unwrap();
    parent.adopt(node.spawn::<Counter>(-3).timeout(Duration::from_secs(3600))).await.unwrap();
    assert_eq!(started.get().await, Ok(0));
    node.kill(&parent);
    eventually("all have exited", async || node.actors_count() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn no_actor_starts_after_the_shutdown() {
    let node = node("a@h");
    node.shutdown().await;
    assert_eq!(node.spawn::<Counter>(0).start().get().await, Err(CallError::NoProc));
}

/// Goal: each thread spawns through its own handles of the node, and none of that shows.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn actors_from_many_threads_belong_to_one_node() {
    let node = node("a@h");
    let before = node.counters().read().spawned;
    let spawn_on_thread = |_| {
        let node = node.clone();
        std::thread::spawn(move || node.spawn::<Counter>(1).start()).join().unwrap()
    };
    let pids: Vec<_> = (0..100).map(spawn_on_thread).collect();
    assert!(pids.is_sorted(), "pids are ordered by their creation");
    assert_eq!(node.counters().read().spawned - before, 100);
    for pid in &pids {
        assert_eq!(node.parse_pid(&pid.to_string()).as_ref(), Ok(pid.any()));
        assert_eq!(pid.get().await, Ok(1));
    }
}
