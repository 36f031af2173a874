//! The linked child of a keyed actor finishes its messages and runs `terminate` when that actor moves.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::drain::Tally;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_testing::World;
use tokio::time::sleep;

struct Helper(Arc<Tally>);

#[actor]
impl Helper {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[cast]
    async fn work(&self, time: Duration, cx: &mut Cx<Self>) {
        sleep(time).await;
        // While the parent exits, this must fail at once, because its successor waits for this actor.
        let _ = front_on(cx.node()).helper_exists().await;
        self.0.hops.fetch_add(1, SeqCst);
    }

    fn terminate(&mut self, _: &ExitReason) {
        self.0.terminated.fetch_add(1, SeqCst);
    }
}

struct Front(Pid<Helper>);

#[actor(name = "test.stopping.front_of_helper", spawnable = false)]
impl Front {
    async fn init(tally: Arc<Tally>, cx: &mut Cx<Self>) -> Self {
        Self(cx.spawn::<Helper>(tally).linked().await.unwrap())
    }

    #[call]
    fn submit(&self, time: Duration) {
        self.0.work(time).unwrap();
    }

    #[call]
    fn helper_exists(&self, cx: &mut Cx<Self>) -> bool {
        cx.node().is_alive(self.0.any())
    }
}

fn front_on(node: &Node) -> Ref<Front> {
    node.keyed("fronts").get("key")
}

const CALLS: u32 = 30;

/// Drains the key's host while a peer calls the key. Each call must succeed.
async fn drain_under_load(world: &World, work: Duration, deadline: Duration) -> Arc<Tally> {
    let [a, b] = mesh(world, ["a", "b"], |builder| builder.drain_within(secs(15))).await;
    let tally = Arc::<Tally>::default();
    for node in [&a, &b] {
        let tally = Arc::clone(&tally);
        let fronts = Keyed::<Front>::by(move |_| Arc::clone(&tally)).shards(1);
        supervise(node, fronts.into_child("fronts")).await;
        sleep(secs(1)).await;
    }

    let front = front_on(&b);
    assert_eq!(front.pid().await.unwrap().any().node(), a.name());
    let load = async {
        for _ in 0..CALLS {
            front.submit(work).await.unwrap();
            sleep(ms(50)).await;
        }
    };
    tokio::join!(load, a.shutdown_within(deadline));
    assert_eq!(a.late_phase(), None);

    sleep(secs(20)).await;
    tally
}

#[test]
fn a_helper_finishes_its_backlog_and_terminates() {
    simulate(async |world| {
        let tally = drain_under_load(&world, ms(200), secs(30)).await;
        assert_eq!(tally.hops.load(SeqCst), CALLS);
        assert_eq!(tally.terminated.load(SeqCst), 1);
    });
}

#[test]
fn a_stuck_helper_makes_no_call_time_out_and_no_shutdown_late() {
    for deadline in [3, 4, 5, 30].map(secs) {
        simulate(async |world| {
            let tally = drain_under_load(&world, secs(3600), deadline).await;
            assert_eq!(tally.hops.load(SeqCst), 0);
        });
    }
}

#[test]
fn a_long_backlog_makes_no_call_time_out() {
    simulate(async |world| {
        let tally = drain_under_load(&world, secs(2), secs(30)).await;
        assert!(tally.hops.load(SeqCst) > 0);
    });
}
