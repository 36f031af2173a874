//! Nodes that drain at the same time keep their actors running for each other's work.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings::supervision::ChildSpec;
use starlings_fixtures::drain::{Tally, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_testing::World;
use tokio::time::sleep;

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

    #[call]
    async fn ping(&self) {
        sleep(ms(1)).await;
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

fn singleton_sink(tally: &Arc<Tally>) -> ChildSpec {
    spec::<Sink>(Arc::clone(tally)).cluster_name("sink")
}

async fn stop_both(a: &Node, b: &Node) -> Duration {
    time_of(async { _ = tokio::join!(a.shutdown(), b.shutdown()) }).await
}

#[test]
fn endless_requests_leave_time_for_what_a_terminate_sends() {
    simulate(async |world| {
        let [a, b, _c] = cluster(&world).await;
        let tally = Arc::default();
        supervise(&a, singleton_sink(&tally)).await;
        supervise(&b, spec::<Source>(Some(b.names().get("sink")))).await;
        sleep(secs(1)).await;

        let _requests = [a.drain_with_requests(), b.drain_with_requests()];
        stop_both(&a, &b).await;
        assert_eq!(tally.hops.load(SeqCst), 2);
    });
}

#[test]
fn a_node_serves_while_it_waits_for_a_stuck_peer_and_keeps_time_for_its_own_actors() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world).await;
        let tally = Arc::default();
        let source = spec::<Source>(Some(a.names().get("sink")));
        let tree = Supervisor::one_for_one().child(singleton_sink(&tally)).child(source);
        tree.start(&a).await.unwrap();
        b.spawn::<Source>(None).await.unwrap().work(3600, b.names().get("sink")).unwrap();

        let call = async {
            sleep(secs(3)).await;
            c.names().get::<Sink>("sink").ping().await.unwrap();
        };
        let (took, (), ()) = tokio::join!(time_of(a.shutdown()), b.shutdown(), call);

        assert_eq!(tally.hops.load(SeqCst), 2);
        assert!(took < secs(17), "{took:?}");
    });
}

#[test]
fn a_standby_takes_over_although_its_node_has_begun_to_drain_during_the_move() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world).await;
        let tally = Arc::default();
        supervise(&c, singleton_sink(&tally)).await;
        for node in [&a, &b] {
            let source = spec::<Source>(Some(node.names().get("sink")));
            supervise(node, source.cluster_name("source")).await;
            sleep(secs(1)).await;
        }

        let stop_standby = async {
            // The singleton is in its `terminate` by then.
            sleep(ms(600)).await;
            b.names().get::<Source>("source").work(1, b.names().get("sink")).unwrap();
            b.shutdown().await;
        };
        tokio::join!(a.shutdown(), stop_standby);
        c.shutdown().await;

        // One cast comes from the work, and two from the `terminate` of each instance.
        assert_eq!(tally.hops.load(SeqCst), 5);
    });
}

/// Counts its running instances in `hops`.
struct Unique(Arc<Tally>);

#[actor(name = "test.stopping.together.unique", spawnable = false)]
impl Unique {
    fn init(tally: Arc<Tally>) -> Self {
        assert_eq!(tally.hops.fetch_add(1, SeqCst), 0, "two instances run at once");
        Self(tally)
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(secs(1)).await;
        self.0.hops.fetch_sub(1, SeqCst);
    }
}

#[test]
fn only_one_of_two_draining_standbys_takes_over() {
    for [delay_of_b, delay_of_c] in [[0, 700], [700, 0], [700, 700]] {
        simulate(async |world| {
            let [a, b, c] = cluster(&world).await;
            let tally = Arc::<Tally>::default();
            for node in [&a, &b, &c] {
                supervise(node, spec::<Unique>(Arc::clone(&tally)).cluster_name("unique")).await;
                sleep(secs(1)).await;
            }

            let stop = async |node: &Node, delay| {
                sleep(ms(delay)).await;
                node.shutdown().await;
            };
            tokio::join!(a.shutdown(), stop(&b, delay_of_b), stop(&c, delay_of_c));
            assert_eq!(tally.hops.load(SeqCst), 0);
        });
    }
}
