//! A keyed owner is passivated after its children's work, and what their timers send is not work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, ms, secs, seeds};
use starlings_testing::World;
use tokio::time::sleep;

#[derive(Debug, Default)]
struct Tally {
    steps: AtomicU32,
    saves: AtomicU32,
}

#[derive(Debug)]
struct Tick(Vec<Pid<Worker>>);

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
    fn repeat(&self, route: Vec<Pid<Self>>, cx: &mut Cx<Self>) {
        cx.send_every(ms(100), move || Tick(route.clone()));
    }

    #[info]
    fn tick(&self, tick: Tick) {
        let mut route = tick.0;
        let _ = route.pop().unwrap().step(route);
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

    async fn terminate(&mut self, _reason: &ExitReason) {
        sleep(ms(600)).await;
        self.0.saves.fetch_add(1, SeqCst);
    }
}

async fn start(world: &World, tally: &Arc<Tally>) -> Fallible<[Node; 2]> {
    let tally = Arc::clone(tally);
    let startup = async move |builder: NodeBuilder| -> Fallible<Node> {
        let builder = builder.spawnable::<Worker>();
        Ok(builder.provide(Arc::clone(&tally)).start().await?)
    };
    let [a, b] = world.start(["a", "b"], startup).await?;
    let owners = Keyed::<Owner>::by(|_| ()).idle(secs(2));
    Supervisor::one_for_one().child(owners.into_child("owners")).start(&a).await?;
    Ok([a, b])
}

#[test]
fn an_owner_is_passivated_after_the_work_of_its_children_despite_their_timers() {
    seeds(1).run(async |world| {
        let tally = Arc::default();
        let [a, b] = start(&world, &tally).await?;
        for home in [a.name(), b.name()] {
            let owner = a.keyed::<Owner>("owners").get("x");
            let route =
                vec![owner.hire(home.clone(), 0).await?, owner.hire(home.clone(), 0).await?];
            owner.hire(home.clone(), 100).await?;
            owner.hire(home.clone(), 0).await?.repeat(route)?;

            sleep(secs(10)).await;
            assert_eq!(tally.saves.load(SeqCst), 0, "{home}");
            sleep(secs(7)).await;
            assert_eq!(tally.saves.swap(0, SeqCst), 1, "{home}");
        }
        Ok(())
    });
}
