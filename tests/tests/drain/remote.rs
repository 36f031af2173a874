//! A drain follows its work through other nodes, and waits for nothing else there.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_testing::World;
use tokio::time::sleep;

/// The stations that a parcel still has to visit.
type Route = Vec<Pid<Station>>;

#[derive(Debug)]
struct Tick(Pid<Station>);

#[derive(Debug)]
struct Resume(Route);

struct Station {
    tally: Arc<Tally>,
    time: Duration,
}

#[actor(name = "test.stopping.station", spawnable = false)]
impl Station {
    fn init(tally: Arc<Tally>, time: Duration) -> Self {
        Self { tally, time }
    }

    #[cast]
    async fn pass(&self, route: Route) {
        sleep(self.time).await;
        self.forward(route);
    }

    #[cast]
    fn pass_in_event(&self, route: Route, cx: &mut Cx<Self>) {
        cx.continue_with(Resume(route));
    }

    #[info]
    async fn resume(&self, resume: Resume) {
        sleep(self.time).await;
        self.forward(resume.0);
    }

    #[cast]
    async fn bounce(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        sleep(self.time).await;
        let _ = other.bounce(cx.pid());
    }

    #[cast]
    async fn spin(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        sleep(ms(20)).await;
        let _ = other.pass(Vec::new());
        let _ = cx.pid().spin(other);
    }

    #[cast]
    fn tick_for(&self, other: Pid<Self>, cx: &mut Cx<Self>) {
        cx.send_every(ms(50), move || Tick(other.clone()));
    }

    #[info]
    fn tick(&self, tick: Tick) {
        let _ = tick.0.pass(Vec::new());
    }
}

impl Station {
    fn forward(&self, mut route: Route) {
        if route.is_empty() {
            self.tally.hops.fetch_add(1, SeqCst);
        } else {
            let _ = route.remove(0).pass(route);
        }
    }
}

async fn cluster<const N: usize>(world: &World, names: [&str; N]) -> [Node; N] {
    mesh(world, names, |builder| builder.drain_within(secs(30))).await
}

async fn station(node: &Node, tally: &Arc<Tally>, time: Duration) -> Pid<Station> {
    node.spawn::<Station>((Arc::clone(tally), time)).await.unwrap()
}

/// Sends a parcel from a node.
fn send(node: &Node, stations: &[&Pid<Station>]) {
    let mut route: Route = stations.iter().map(|pid| node.pid(pid.any())).collect();
    route.remove(0).pass(route).unwrap();
}

#[test]
fn a_pipeline_through_other_nodes_finishes_beside_endless_and_hung_actors() {
    // With the head start, all parcels have left the node before it drains.
    for head_start in [ms(0), ms(300)] {
        simulate(async |world| {
            let [a, b, c] = cluster(&world, ["a", "b", "c"]).await;
            let tally = Arc::default();
            let home = station(&a, &tally, ms(20)).await;
            let first = station(&b, &tally, ms(500)).await;
            let second = station(&b, &tally, ms(500)).await;
            let third = station(&c, &tally, ms(500)).await;

            let hung = station(&b, &tally, secs(3600)).await;
            send(&c, &[&hung]);
            first.spin(hung).unwrap();
            second.spin(b.pid(station(&a, &Arc::default(), ms(1)).await.any())).unwrap();

            for _ in 0..3 {
                send(&a, &[&home, &first, &second, &third, &home, &first, &home]);
            }
            sleep(head_start).await;
            let took = time_of(a.shutdown()).await;
            assert_eq!(tally.hops.load(SeqCst), 3, "{head_start:?}");
            assert!(took < secs(5), "{head_start:?}: {took:?}");
        });
    }
}

#[test]
fn work_is_followed_through_an_event_that_continues_its_handler() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let tally = Arc::default();
        let home = station(&a, &tally, ms(10)).await;
        let relay = a.pid::<Station>(station(&b, &tally, secs(1)).await.any());

        let requests = a.drain_with_requests();
        relay.pass_in_event(vec![home]).unwrap();
        drop(requests);
        a.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 1);
    });
}

#[test]
fn other_nodes_stop_following_endless_work_after_the_deadline() {
    simulate(async |world| {
        let [a, b, c] =
            mesh(&world, ["a", "b", "c"], |builder| builder.drain_within(secs(2))).await;
        let left = station(&b, &Arc::default(), ms(100)).await;
        let right = station(&c, &Arc::default(), ms(100)).await;

        let requests = a.drain_with_requests();
        a.pid::<Station>(left.any()).bounce(right).unwrap();
        drop(requests);
        a.shutdown().await;

        sleep(secs(1)).await;
        assert_eq!(b.answers_awaited() + c.answers_awaited(), 0);
    });
}

#[test]
fn two_nodes_that_drain_at_once_finish_the_work_between_them() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let tally = Arc::default();
        let left = station(&a, &tally, ms(500)).await;
        let right = station(&b, &tally, ms(500)).await;
        send(&a, &[&left, &right, &left, &right, &left, &right]);
        send(&b, &[&right, &left]);

        let took = time_of(async { tokio::join!(a.shutdown(), b.shutdown()) }).await;
        assert_eq!(tally.hops.load(SeqCst), 2);
        assert!(took < secs(5), "{took:?}");
    });
}

#[test]
fn a_timer_that_casts_to_a_slow_remote_actor_does_not_hold_up_a_drain() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let slow = station(&b, &Arc::default(), secs(1)).await;
        station(&a, &Arc::default(), ms(0)).await.tick_for(a.pid(slow.any())).unwrap();
        sleep(secs(1)).await;

        let took = time_of(a.shutdown()).await;
        assert!(took < secs(1), "{took:?}");
    });
}
