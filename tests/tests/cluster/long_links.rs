//! Elections, reconnections and replication over links with a long delay. A lane of a `World` carries 512 KiB in each round trip.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures_util::future::join_all;
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, mesh, silence, simulate, simulate_races};
use starlings_fixtures::{ms, secs, supervise};
use starlings_runtime::internal::hosting::INTRODUCTION_MAX;
use tokio::time::{Instant, sleep};

/// How many instances have started, on all nodes together.
#[derive(Clone, Default)]
struct Starts(Arc<AtomicUsize>);

impl Starts {
    fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn singleton(&self, name: &str) -> ChildSpec {
        spec::<Worker>(self.clone()).id(name).cluster_name(name)
    }
}

struct Worker;

#[actor(name = "long_links.worker", spawnable = false)]
impl Worker {
    fn init(starts: Starts) -> Self {
        starts.0.fetch_add(1, Ordering::Relaxed);
        Self
    }

    #[cast]
    fn take(&self, _load: Bytes) {}

    #[call]
    fn ping(&self) {}
}

/// A child that cannot start without the singleton of this name.
struct Client;

#[actor(spawnable = false)]
impl Client {
    async fn init(name: String, cx: &mut Cx<Self>) -> Result<Self, RefError> {
        cx.node().names().get::<Worker>(&name).ping().await?;
        Ok(Self)
    }
}

/// The names differ in which node they favour. The second supervisor sees the first one's candidacy, and becomes a standby.
#[test]
fn a_supervisor_that_is_starting_runs_the_singleton_before_its_next_child() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        fix_delay(&world, ms(50));
        for name in (0..6).map(|number| number.to_string()) {
            let starts = Starts::default();
            let start = async |(node, place): (&Node, u32)| {
                sleep(ms(75) * place).await;
                let tree = Supervisor::one_for_one().child(starts.singleton(&name));
                tree.child(spec::<Client>(name.clone())).start(node).await.unwrap();
            };
            join_all(nodes.iter().zip(0..).map(start)).await;
            assert_eq!(starts.count(), 1);
        }
    });
}

#[test]
fn a_relay_outlasts_a_reset_of_the_connection_to_the_node_that_needs_it() {
    simulate(async |world| {
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        world.partition(&[&a], &[&b]);
        sleep(secs(10)).await;
        let starts = Starts::default();
        supervise(&a, starts.singleton("one")).await;
        supervise(&b, starts.singleton("one")).await;
        sleep(secs(20)).await;

        let count = starts.count();
        let has_a_won = c.names().whereis("one").unwrap().node() == a.name();
        world.reset(if has_a_won { &b } else { &a }, &c);
        sleep(secs(10)).await;
        assert_eq!(starts.count(), count);
    });
}

/// The later supervisors begin before, during and after the first one's wait for its peers.
#[test]
fn supervisors_that_start_together_on_a_slow_network_run_one_singleton() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        fix_delay(&world, ms(400));
        for apart in [0, 300, 500, 900].map(ms) {
            let starts = Starts::default();
            let start = async |(node, place): (&Node, u32)| {
                sleep(apart * place).await;
                supervise(node, starts.singleton(&format!("{apart:?}"))).await;
            };
            join_all(nodes.iter().zip(0..).map(start)).await;
            sleep(secs(6)).await;
            assert_eq!(starts.count(), 1, "{apart:?} apart");
        }
    });
}

#[test]
fn a_silent_peer_delays_all_singletons_of_a_supervisor_only_once() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.heartbeat(secs(10), 5)).await;
        let starts = Starts::default();
        silence(&world, &b);

        let began = Instant::now();
        let tree = Supervisor::one_for_one().child(starts.singleton("one"));
        tree.child(starts.singleton("two")).start(&a).await.unwrap();
        assert_eq!(starts.count(), 2, "the singletons run when their supervisor has started");
        assert!(began.elapsed() < INTRODUCTION_MAX + secs(2));
        assert_eq!(a.nodes().len(), 1);
    });
}

#[test]
fn a_reset_at_a_delay_of_50_ms_starts_no_second_singleton() {
    simulate_races(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let starts = Starts::default();
        supervise(&a, starts.singleton("one")).await;
        supervise(&b, starts.singleton("one")).await;
        fix_delay(&world, ms(50));
        sleep(secs(1)).await;

        world.reset(&a, &b);
        sleep(secs(4)).await;
        assert_eq!(starts.count(), 1);
    });
}

#[test]
fn many_lanes_reconnect_in_the_time_of_two_handshakes() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.user_lanes(8)).await;
        fix_delay(&world, ms(100));
        world.reset(&a, &b);
        sleep(ms(200)).await;
        assert!(a.nodes().is_empty());
        sleep(7 * ms(200)).await;
        assert_eq!(a.nodes().len(), 1);
    });
}

#[test]
fn the_copy_of_a_cache_fills_a_long_link() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        fill(&b, "pages", 6 << 20).await;
        fix_delay(&world, ms(30));

        let began = Instant::now();
        let copy = a.open_cache("pages").await.unwrap();
        copy.ready().await;
        // The link needs 12 round trips, and a fixed window twice as many.
        assert!(began.elapsed() < 19 * ms(60), "{:?}", began.elapsed());
    });
}

#[test]
fn the_copies_of_several_caches_leave_room_for_casts() {
    const NAMES: [&str; 6] = ["one", "two", "three", "four", "five", "six"];
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder: NodeBuilder| builder.user_lanes(1)).await;
        let worker = a.spawn::<Worker>(Starts::default()).await.unwrap();
        let worker = b.pid::<Worker>(worker.any());
        for name in NAMES {
            fill(&b, name, 512 << 10).await;
        }
        fix_delay(&world, ms(30));

        let copy = async |name| a.open_cache(name).await.unwrap().ready().await;
        let cast = async {
            for _ in 0..100 {
                worker.take(vec![0; 8 << 10].into()).unwrap();
                sleep(ms(5)).await;
            }
        };
        tokio::join!(join_all(NAMES.map(copy)), cast);
    });
}

async fn fill(node: &Node, cache: &str, bytes: usize) {
    let cache = node.open_cache(cache).await.unwrap();
    let value = "x".repeat(4 << 10);
    cache.put_all((0..bytes / value.len()).map(|key| (key.to_string(), value.clone()))).unwrap();
}
