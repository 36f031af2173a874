//! Nodes that drain at the same time keep their keyed actors running for each other's work.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::ChildSpec;
use starlings_fixtures::drain::{Tally, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_testing::World;
use tokio::time::{sleep, timeout};

struct Sink(Arc<Tally>);

#[actor(name = "test.stopping.together.sink", spawnable = false)]
impl Sink {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[cast]
    async fn add(&self) {
        sleep(ms(50)).await;
        self.0.hops.fetch_add(1, SeqCst);
    }
}

struct Source {
    at_exit: Option<Ref<Sink>>,
}

#[actor(name = "test.stopping.together.source", spawnable = false)]
impl Source {
    fn init(at_exit: Option<Ref<Sink>>) -> Self {
        Self { at_exit }
    }

    /// Works in several messages of one second each, and then casts.
    #[cast]
    async fn work(&self, seconds: u32, sink: Ref<Sink>, cx: &mut Cx<Self>) {
        sleep(secs(1)).await;
        if seconds > 1 {
            let _ = cx.pid().work(seconds - 1, sink);
        } else {
            sink.add().unwrap();
        }
    }

    #[cast]
    async fn nap(&self, time: Duration) {
        sleep(time).await;
    }

    async fn terminate(&mut self, _: &ExitReason) {
        if let Some(sink) = &self.at_exit {
            sleep(secs(1)).await;
            sink.add().unwrap();
            sink.add().unwrap();
        }
    }
}

async fn cluster(world: &World) -> [Node; 3] {
    mesh(world, ["a", "b", "c"], |builder| builder.drain_within(secs(15))).await
}

fn keyed_sinks(kind: &str, tally: &Arc<Tally>) -> ChildSpec {
    let tally = Arc::clone(tally);
    Keyed::<Sink>::by(move |_| Arc::clone(&tally)).shards(4).into_child(kind)
}

fn singleton_sink(tally: &Arc<Tally>) -> ChildSpec {
    spec::<Sink>(Arc::clone(tally)).cluster_name("sink")
}

async fn stop_both(a: &Node, b: &Node) -> Duration {
    time_of(async { _ = tokio::join!(a.shutdown(), b.shutdown()) }).await
}

#[test]
fn an_idle_node_handles_what_the_work_of_a_draining_peer_sends() {
    simulate(async |world| {
        let [a, b, _c] = cluster(&world).await;
        let tally = Arc::default();
        supervise(&a, keyed_sinks("sinks", &tally)).await;
        supervise(&a, singleton_sink(&tally)).await;
        a.spawn::<Sink>(Arc::clone(&tally)).cluster_name("plain").await.unwrap();
        sleep(secs(1)).await;

        for sink in [b.keyed("sinks").get("key"), b.names().get("sink"), b.names().get("plain")] {
            b.spawn::<Source>(None).await.unwrap().work(3, sink).unwrap();
        }
        let took = stop_both(&a, &b).await;

        assert_eq!(tally.hops.load(SeqCst), 3);
        assert!(took < secs(4), "{took:?}");
    });
}

#[test]
fn nodes_that_host_different_kinds_can_use_each_others_keys_in_terminate() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world).await;
        let tally = Arc::default();
        for (node, own, other) in [(&a, "left", "right"), (&b, "right", "left")] {
            let source = spec::<Source>(Some(node.keyed(other).get("key")));
            let tree = Supervisor::one_for_one().child(keyed_sinks(own, &tally)).child(source);
            tree.start(node).await.unwrap();
        }
        c.spawn::<Source>(Some(c.keyed("left").get("key"))).await.unwrap();
        sleep(secs(1)).await;

        let stop_later = async {
            sleep(ms(700)).await;
            c.shutdown().await;
        };
        let (took, ()) = tokio::join!(stop_both(&a, &b), stop_later);

        assert_eq!(tally.hops.load(SeqCst), 6);
        assert!(took < secs(3), "{took:?}");
    });
}

#[test]
fn singletons_on_different_nodes_stop_in_the_reverse_order_of_their_tree() {
    simulate(async |world| {
        let [a, b, _c] = cluster(&world).await;
        let tally = Arc::default();
        let start_tree = async |node: &Node| {
            let source = spec::<Source>(Some(node.names().get("sink"))).id("source");
            let tree = Supervisor::one_for_one().child(singleton_sink(&tally));
            // Only one node runs the keys below this singleton, which must not put the nodes out of step.
            let branch = Supervisor::one_for_one().child(keyed_sinks("nested", &tally));
            let branch = branch.into_child("branch").cluster_name("branch");
            let tree = tree.child(source.cluster_name("source")).child(branch);
            let supervisor = tree.start(node).await.unwrap();
            sleep(secs(1)).await;
            supervisor
        };
        let on_a = start_tree(&a).await;
        start_tree(&b).await;

        // The sink stays on `a`, and the others move to `b`.
        for id in ["branch", "source"] {
            on_a.terminate_child(id.into()).await.unwrap().unwrap();
        }
        sleep(secs(1)).await;
        let source = b.names().get::<Source>("source").pid().await.unwrap();
        assert_eq!(source.any().node(), b.name());
        tally.hops.store(0, SeqCst);

        let took = stop_both(&a, &b).await;
        assert_eq!(tally.hops.load(SeqCst), 2);
        assert!(took < secs(3), "{took:?}");
    });
}

#[test]
fn a_waiting_node_takes_its_shards_back_if_the_busy_peer_is_killed() {
    simulate(async |world| {
        let [a, b, _c] = cluster(&world).await;
        let tally = Arc::default();
        for node in [&a, &b] {
            let source = spec::<Source>(Some(node.keyed("sinks").get("key")));
            let tree = Supervisor::one_for_one().child(keyed_sinks("sinks", &tally)).child(source);
            tree.start(node).await.unwrap();
            sleep(secs(1)).await;
        }
        b.spawn::<Source>(None).await.unwrap().nap(secs(4)).unwrap();

        let stop_and_kill = async {
            timeout(secs(1), b.shutdown()).await.unwrap_err();
            world.kill(&b);
        };
        let (took, ()) = tokio::join!(time_of(a.shutdown()), stop_and_kill);

        assert_eq!(tally.hops.load(SeqCst), 2);
        assert!(took < secs(5), "{took:?}");
    });
}
