//! The elections of shards over links with a long delay.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use starlings::prelude::*;
use starlings_fixtures::world::{fix_delay, mesh, silence, simulate};
use starlings_fixtures::{ms, secs, supervise};
use starlings_runtime::internal::hosting::INTRODUCTION_MAX;
use tokio::time::{Instant, sleep};

const SHARDS: u16 = 32;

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

    fn keyed(&self) -> ChildSpec {
        let starts = self.clone();
        Keyed::<Worker>::by(move |_| starts.clone()).shards(SHARDS).into_child("workers")
    }
}

struct Worker;

#[actor(name = "long_links.worker", spawnable = false)]
impl Worker {
    fn init(starts: Starts) -> Self {
        starts.0.fetch_add(1, Ordering::Relaxed);
        Self
    }

    #[call]
    fn ping(&self) {}
}

// promise: keyed.one
#[test]
fn hosts_that_start_together_on_a_slow_network_run_each_key_once() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        let starts = Starts::default();
        fix_delay(&world, ms(400));
        let use_keys = async |node: &Node| {
            supervise(node, starts.keyed()).await;
            let workers = node.keyed::<Worker>("workers");
            join_all((0..20).map(async |key| workers.get(key.to_string()).ping().await.unwrap()))
                .await;
        };
        join_all(nodes.iter().map(use_keys)).await;
        sleep(secs(3)).await;
        assert_eq!(starts.count(), 20);
    });
}

#[test]
fn a_silent_peer_delays_a_host_and_all_singletons_of_a_supervisor_only_once() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.heartbeat(secs(10), 5)).await;
        let starts = Starts::default();
        silence(&world, &b);

        let began = Instant::now();
        supervise(&a, starts.keyed()).await;
        let tree = Supervisor::one_for_one().child(starts.singleton("one"));
        tree.child(starts.singleton("two")).start(&a).await.unwrap();
        assert_eq!(starts.count(), 2, "the singletons run when their supervisor has started");
        a.keyed::<Worker>("workers").get("key").ping().await.unwrap();
        assert!(began.elapsed() < INTRODUCTION_MAX + secs(2));
        assert_eq!(a.nodes().len(), 1);
    });
}
