//! An owner's children finish their work wherever they run.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use starlings::prelude::*;
use starlings::supervision::Shutdown;
use starlings::{Backoff, NodeBuilder};
use starlings_fixtures::{Fallible, ms, secs, seeds};
use starlings_testing::World;
use tokio::time::{Instant, sleep};

#[derive(Debug, Default)]
struct Tally {
    steps: AtomicU32,
    saves: AtomicU32,
}

struct Worker(Arc<Tally>);

#[actor(name = "test.units.worker")]
impl Worker {
    fn init(#[local] tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[cast]
    async fn step(&self, mut route: Vec<Pid<Self>>) {
        sleep(ms(100)).await;
        self.0.steps.fetch_add(1, SeqCst);
        if let Some(next) = route.pop() {
            let _ = next.step(route);
        }
    }

    #[cast]
    fn crash(&self) -> Result<(), &'static str> {
        Err("a planned crash")
    }
}

struct Owner(Arc<Tally>);

#[actor(name = "test.units.owner")]
impl Owner {
    fn init(#[local] tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[call]
    async fn hire(&self, node: NodeId, steps: u32, cx: &mut Cx<Self>) -> Pid<Worker> {
        let child = cx.start_child(spec_on::<Worker>(Placement::FirstOf(vec![node]), ())).await;
        let worker = cx.node().pid::<Worker>(&child.unwrap());
        for _ in 0..steps {
            worker.step(Vec::new()).unwrap();
        }
        worker
    }

    #[cast]
    async fn stop_during_backoff(&self, seconds: u64, cx: &mut Cx<Self>) {
        let backoff = Backoff::new(secs(seconds), secs(seconds));
        let worker = cx.child::<Worker>((), |child| child.backoff(backoff)).await.unwrap();
        worker.crash().unwrap();
        sleep(ms(10)).await;
        worker.step(Vec::new()).unwrap();
        cx.stop(ExitReason::Normal);
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        sleep(ms(600)).await;
        self.0.saves.fetch_add(1, SeqCst);
    }
}

struct SlowSaver(Arc<Tally>);

#[actor(name = "test.units.slow_saver")]
impl SlowSaver {
    fn init(#[local] tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        sleep(secs(8)).await;
        self.0.saves.fetch_add(1, SeqCst);
    }
}

async fn start(world: &World, tally: &Arc<Tally>) -> Fallible<[Node; 2]> {
    let tally = Arc::clone(tally);
    let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
        let builder = builder.spawnable::<Worker>().spawnable::<SlowSaver>();
        Ok(builder.provide(Arc::clone(&tally)).start().await?)
    };
    world.start(["a", "b"], startup).await
}

#[test]
fn children_on_two_nodes_drain_together() {
    seeds(1).run(async |world| {
        let tally = Arc::default();
        let [a, b] = start(&world, &tally).await?;
        for homes in [[&a, &b], [&b, &b]] {
            let owner = a.spawn::<Owner>(()).await?;
            let first = owner.hire(homes[0].name().clone(), 0).await?;
            let second = owner.hire(homes[1].name().clone(), 0).await?;
            first.step([first.clone(), second].into_iter().cycle().take(24).collect())?;

            a.stop_within(&owner, ExitReason::Shutdown, secs(30)).await;
            assert_eq!(tally.steps.swap(0, SeqCst), 25);
        }
        Ok(())
    });
}

#[test]
fn children_on_two_nodes_drain_together_when_their_owner_is_on_a_third() {
    seeds(1).run(async |world| {
        let tally = Arc::<Tally>::default();
        let shared = Arc::clone(&tally);
        let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
            Ok(builder.provide(Arc::clone(&shared)).spawnable::<Worker>().start().await?)
        };
        let [a, b, c] = world.start(["a", "b", "c"], startup).await?;

        let owner = a.spawn::<Owner>(()).await?;
        let first = owner.hire(b.name().clone(), 0).await?;
        let second = owner.hire(c.name().clone(), 0).await?;
        first.step([first.clone(), second].into_iter().cycle().take(24).collect())?;

        a.stop_within(&owner, ExitReason::Shutdown, secs(30)).await;
        assert_eq!(tally.steps.load(SeqCst), 25);
        Ok(())
    });
}

#[test]
fn casts_wait_for_a_restart_after_the_owner_has_stopped_if_it_is_due_in_time() {
    seeds(1).run(async |world| {
        let tally = Arc::default();
        let [a, _b] = start(&world, &tally).await?;
        for (backoff, steps) in [(2, 1), (60, 0)] {
            let (owner, began) = (a.spawn::<Owner>(()).await?, Instant::now());
            owner.stop_during_backoff(backoff)?;
            a.monitor(&owner).await;
            assert_eq!(tally.steps.swap(0, SeqCst), steps);
            assert!(began.elapsed() < secs(4));
        }
        Ok(())
    });
}

#[test]
fn busy_children_leave_a_drained_owner_time_to_terminate() {
    seeds(1).run(async |world| {
        let tally = Arc::default();
        let [a, _b] = start(&world, &tally).await?;
        let owner = a.spawn::<Owner>(()).await?;
        owner.hire(a.name().clone(), 30).await?;

        assert_eq!(a.drain(&owner, secs(2)).await, ExitReason::Shutdown);
        assert_eq!((tally.saves.load(SeqCst), tally.steps.load(SeqCst)), (1, 30));
        Ok(())
    });
}

#[test]
fn each_placed_child_has_its_own_shutdown_time_when_its_host_stops() {
    seeds(1).run(async |world| {
        let tally = Arc::default();
        let [a, b] = start(&world, &tally).await?;
        for time in [secs(12), secs(6)] {
            let child = spec_on::<SlowSaver>(Placement::FirstOf(vec![b.name().clone()]), ());
            Supervisor::one_for_one()
                .child(child.shutdown(Shutdown::After(time)))
                .start(&a)
                .await?;
        }

        b.shutdown().await;
        assert_eq!(tally.saves.load(SeqCst), 1);
        Ok(())
    });
}
