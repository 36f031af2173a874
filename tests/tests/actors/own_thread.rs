//! Actors with `thread = true`, which may block in any way.

use std::time::Duration;

use starlings_runtime::{Cx, ExitReason, Items, Pid, actor};
use tokio::sync::mpsc;

use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods as _, node};

struct Blocker {
    counter: Pid<Counter>,
    client: tokio::runtime::Runtime,
    counts: mpsc::Sender<i64>,
}

#[actor(thread = true, crate = starlings_runtime)]
impl Blocker {
    fn init(counter: Pid<Counter>, counts: mpsc::Sender<i64>) -> Self {
        let client = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let this = Self { counter, client, counts };
        this.block();
        this
    }

    #[call]
    async fn work(&self) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.block();
    }

    fn terminate(&mut self, _reason: &ExitReason) {
        self.block();
    }

    fn block(&self) {
        self.client.block_on(tokio::task::yield_now());
        self.counter.add(1).unwrap();
        self.counts.blocking_send(self.counter.get().wait().unwrap()).unwrap();
    }
}

impl Drop for Blocker {
    fn drop(&mut self) {
        self.block();
    }
}

struct Restless;

#[actor(thread = true, crate = starlings_runtime)]
impl Restless {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn again(&self, running: mpsc::Sender<()>, cx: &mut Cx<Self>) {
        let _ = running.try_send(());
        let _ = cx.pid().again(running);
    }

    #[cast]
    async fn cast_after_kill(&self, counter: Pid<Counter>, cx: &mut Cx<Self>) {
        cx.node().kill(&cx.pid());
        counter.waiting().add(1).await.unwrap();
    }

    #[cast]
    async fn retry_after_kill(&self, exited: Pid<Counter>, cx: &mut Cx<Self>) {
        cx.node().kill(&cx.pid());
        while exited.get().await.is_err() {}
    }

    #[call(stream)]
    async fn send_after_kill(&self, out: &Items<u8>, cx: &mut Cx<Self>) {
        cx.node().kill(&cx.pid());
        out.send(1).await.unwrap();
    }
}

// promise: task.blocking
#[tokio::test]
#[ignore = "real time"]
async fn an_actor_blocks_in_init_a_handler_terminate_and_drop() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    for home in [&a, &b] {
        let counter = a.pid(home.spawn::<Counter>(0).await.unwrap().any());
        let (sender, mut counts) = mpsc::channel(4);
        let blocker = a.spawn::<Blocker>((counter, sender)).await.unwrap();
        blocker.work().await.unwrap();
        a.stop(&blocker, ExitReason::Normal);

        for count in 1..=4 {
            assert_eq!(counts.recv().await, Some(count));
        }
    }
}

/// Method: the clock is paused, so no turn ends by time.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn an_actor_that_is_never_idle_is_killed() {
    let node = node("a@h");
    let restless = node.spawn::<Restless>(()).start();
    let (sender, mut running) = mpsc::channel(1);
    restless.again(sender).unwrap();
    running.recv().await.unwrap();

    node.kill(&restless);
    while running.recv().await.is_some() {}
}

#[tokio::test]
#[ignore = "real time"]
async fn a_producer_that_always_finds_room_is_killed() {
    let node = node("a@h");
    let counter = node.spawn::<Counter>(0).await.unwrap();
    let producer = node.spawn::<Restless>(()).await.unwrap();
    let down = node.monitor(&producer);
    producer.cast_after_kill(counter.clone()).unwrap();
    assert_eq!(down.await.reason, ExitReason::Killed);
    assert_eq!(counter.get().await, Ok(0));

    let producer = node.spawn::<Restless>(()).await.unwrap();
    let mut items = producer.send_after_kill().await.unwrap();
    assert!(matches!(items.next().await, Some(Err(_))));
}

#[tokio::test]
#[ignore = "real time"]
async fn a_caller_that_retries_a_failing_call_is_killed() {
    let node = node("a@h");
    let exited = node.spawn::<Counter>(0).await.unwrap();
    node.kill(&exited);
    node.monitor(&exited).await;

    let caller = node.spawn::<Restless>(()).await.unwrap();
    let down = node.monitor(&caller);
    caller.retry_after_kill(exited).unwrap();
    assert_eq!(down.await.reason, ExitReason::Killed);
}
