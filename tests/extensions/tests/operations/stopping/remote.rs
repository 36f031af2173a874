//! A drain follows its work through other nodes, and waits for nothing else there.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::inspection::NodeForInspection;
use starlings_testing::World;
use tokio::time::sleep;

use super::{Tally, time_of};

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
    fn pass_later_through_key(&self, route: Route, cx: &mut Cx<Self>) {
        cx.then(sleep(self.time), |_, (), cx| {
            Ok(cx.node().keyed::<Self>("stations").get("x").pass(route)?)
        });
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

    #[call]
    fn ping(&self) {}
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

async fn host_keys(node: &Node, tally: &Arc<Tally>) {
    let tally = Arc::clone(tally);
    let keyed = Keyed::<Station>::by(move |_| (Arc::clone(&tally), secs(1))).shards(1);
    supervise(node, keyed.into_child("stations")).await;
    sleep(ms(500)).await;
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
fn work_is_followed_through_a_continuation_and_a_key_that_starts() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let tally = Arc::default();
        host_keys(&b, &tally).await;
        let home = station(&a, &tally, ms(10)).await;
        let relay = a.pid::<Station>(station(&b, &tally, secs(1)).await.any());

        let requests = a.drain_with_requests();
        relay.pass_later_through_key(vec![home]).unwrap();
        drop(requests);
        a.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 1);
    });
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
fn a_key_stays_for_the_work_that_comes_back_to_its_pid() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let tally = Arc::default();
        host_keys(&a, &tally).await;
        let home = a.keyed::<Station>("stations").get("x").pid().await.unwrap();
        host_keys(&b, &tally).await;
        let relay = station(&b, &tally, secs(1)).await;

        send(&a, &[&home, &relay, &home, &relay, &home]);
        a.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 1);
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

#[test]
fn a_node_accepts_calls_and_hands_over_while_it_waits_until_its_peer_is_lost() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world, ["a", "b", "c"]).await;
        let tally = Arc::default();
        for node in [&a, &c] {
            supervise(node, spec::<Station>((Arc::clone(&tally), ms(0))).cluster_name("one")).await;
            host_keys(node, &tally).await;
        }
        let movers = [c.names().get::<Station>("one"), c.keyed::<Station>("stations").get("x")];
        assert_eq!(movers[1].pid().await.unwrap().any().node(), a.name());
        let home = station(&a, &tally, ms(10)).await;
        send(&a, &[&home, &station(&b, &tally, secs(3600)).await]);

        drop(a.drain_with_requests());
        for _ in 0..20 {
            sleep(ms(50)).await;
            c.pid::<Station>(home.any()).ping().await.unwrap();
            for mover in &movers {
                mover.ping().await.unwrap();
            }
        }
        for mover in &movers {
            assert_eq!(mover.pid().await.unwrap().any().node(), c.name());
        }

        world.kill(&b);
        let took = time_of(a.shutdown()).await;
        assert!(took < secs(2), "{took:?}");
    });
}
