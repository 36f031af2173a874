//! A drain follows its work through keyed actors on other nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_testing::World;
use tokio::time::sleep;

/// The stations that a parcel still has to visit.
type Route = Vec<Pid<Station>>;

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
