//! Actors and helpers for the tests of planned stops.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::actors::Items;
use starlings::prelude::*;
use starlings_testing::World;
use tokio::time::{Instant, sleep};

use crate::world::start_with;
use crate::{ms, secs};

/// What the actors of one test have done.
#[derive(Debug, Default)]
pub struct Tally {
    /// The steps of work that have been done.
    pub hops: AtomicU32,
    /// The actors whose `terminate` has run.
    pub terminated: AtomicU32,
}

#[derive(Debug)]
struct Tick(Pid<Stage>);

/// An event that makes a [`Stage`] do this many steps of work.
#[derive(Debug)]
pub struct Countdown(pub u32);

/// An actor that does slow work in each of the ways that a drain must tell apart.
#[derive(Debug)]
pub struct Stage {
    tally: Arc<Tally>,
    hangs: bool,
}

#[actor]
impl Stage {
    fn init(tally: Arc<Tally>) -> Self {
        Self { tally, hangs: false }
    }

    /// Works for 100 ms, and passes the remaining steps to `other`.
    #[cast]
    pub async fn bounce(&self, other: Pid<Self>, left: u32, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        self.tally.hops.fetch_add(1, SeqCst);
        if left > 1 {
            let _ = other.bounce(cx.pid(), left - 1);
        }
    }

    /// Starts an owned child.
    #[call]
    pub async fn own(&self, cx: &mut Cx<Self>) -> Pid<Self> {
        let child = cx.child::<Self>(Arc::clone(&self.tally), |child| child).await;
        child.unwrap().pid().await.unwrap()
    }

    /// Starts a linked helper.
    #[call]
    pub async fn link(&self, cx: &mut Cx<Self>) {
        cx.spawn::<Self>(Arc::clone(&self.tally)).linked().await.unwrap();
    }

    /// Works for 10 ms.
    #[call]
    pub async fn work(&self) {
        sleep(ms(10)).await;
    }

    /// Streams an item each second, for ever.
    #[call(stream)]
    pub fn follow(&self, out: Items<u32>, cx: &mut Cx<Self>) {
        cx.task(async move {
            while out.send(1).await.is_ok() {
                sleep(secs(1)).await;
            }
        });
    }

    /// Starts a timer that keeps this actor and `other` busy.
    #[cast]
    pub fn tick_for(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        cx.send_every(ms(10), move || Tick(other.clone()));
    }

    #[info]
    async fn tick(&self, tick: Tick, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        let _ = tick.0.bounce(cx.pid(), 1);
    }

    #[info]
    async fn count_down(&self, left: Countdown, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        self.tally.hops.fetch_add(1, SeqCst);
        if left.0 > 1 {
            cx.node().notify(cx.pid().any(), Countdown(left.0 - 1));
        }
    }

    /// Reads a stream that is always ready.
    #[cast]
    pub fn read_for_ever(&self, cx: &mut Cx<Self>) {
        cx.stream(futures_util::stream::poll_fn(|_| Some(Countdown(1)).into()));
    }

    /// Reads a stream that yields `burst` items after each pause.
    #[cast]
    pub fn read_bursts(&self, pause: Duration, burst: u32, cx: &mut Cx<Self>) {
        let (items, mut queue) = tokio::sync::mpsc::channel(100);
        cx.stream(futures_util::stream::poll_fn(move |task| queue.poll_recv(task)));
        tokio::spawn(async move {
            sleep(pause).await;
            while (0..burst).all(|_| items.try_send(Countdown(1)).is_ok()) {
                sleep(pause).await;
            }
        });
    }

    /// Makes `terminate` hang.
    #[cast]
    pub fn hang_at_exit(&mut self) {
        self.hangs = true;
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        if self.hangs {
            pending::<()>().await;
        }
        sleep(ms(10)).await;
        self.tally.terminated.fetch_add(1, SeqCst);
    }
}

/// A keyed actor or a singleton.
#[derive(Debug)]
pub struct Desk(Arc<Tally>);

#[actor(name = "test.stopping.desk")]
impl Desk {
    async fn init(start_time: Duration) -> Self {
        sleep(start_time).await;
        Self(Arc::default())
    }

    /// Replies from a task, after `time`.
    #[call]
    pub fn request(&self, time: Duration, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(time).await;
            reply.send(());
        });
    }

    /// Keeps a stream open until its reader closes it.
    #[call(stream)]
    pub fn subscribe(&self, out: Items<u32>, cx: &mut Cx<Self>) {
        cx.task(async move { out.closed().await });
    }

    /// Gives steps of work to a new owned child.
    #[cast]
    pub async fn delegate(&self, hops: u32, cx: &mut Cx<Self>) {
        let child = cx.child::<Stage>(Arc::clone(&self.0), |child| child).await.unwrap();
        child.bounce(child.pid().await.unwrap(), hops).unwrap();
    }

    /// Returns the steps that the children have done.
    #[call]
    pub fn hops(&self) -> u32 {
        self.0.hops.load(SeqCst)
    }
}

/// Starts the node `a@h`, which drains for up to 30 s.
pub async fn draining(world: &World) -> Node {
    start_with(world, "a", |builder| builder.drain_within(secs(30))).await
}

/// Spawns a [`Stage`].
pub async fn stage(node: &Node, tally: &Arc<Tally>) -> Pid<Stage> {
    node.spawn::<Stage>(Arc::clone(tally)).await.unwrap()
}

/// Returns how long a future takes.
pub async fn time_of(stop: impl Future) -> Duration {
    let began = Instant::now();
    stop.await;
    began.elapsed()
}
