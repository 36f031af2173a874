//! Casts that come late in a drain are handled, or wait for a successor.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, draining, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::sleep;

struct Sink {
    tally: Arc<Tally>,
    time: Duration,
    next: Option<Pid<Self>>,
}

#[actor(name = "test.stopping.sink", spawnable = false)]
impl Sink {
    fn init(tally: Arc<Tally>, time: Duration, next: Option<Pid<Self>>) -> Self {
        Self { tally, time, next }
    }

    #[cast]
    async fn put(&self) {
        sleep(self.time).await;
        match &self.next {
            Some(next) => next.put().unwrap(),
            None => _ = self.tally.hops.fetch_add(1, SeqCst),
        }
    }

    #[call]
    fn ping(&self) {}

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(ms(300)).await;
        self.tally.terminated.fetch_add(1, SeqCst);
    }
}

struct Flusher(Ref<Sink>);

#[actor]
impl Flusher {
    fn init(sink: Ref<Sink>) -> Self {
        Self(sink)
    }

    #[call]
    async fn spawn_sink(&self, tally: Arc<Tally>, cx: &mut Cx<Self>) {
        cx.spawn::<Sink>((tally, ms(100), None)).linked().name("sink").await.unwrap();
    }

    fn terminate(&mut self, _: &ExitReason) {
        for _ in 0..10 {
            self.0.put().unwrap();
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Receiver {
    Singleton,
    SupervisedMember,
    RootMember,
    Pipeline,
}

/// Starts a receiver that cannot keep up with a cast every 20 ms.
async fn start(receiver: Receiver, node: &Node, tally: &Arc<Tally>) {
    let mut next = None;
    if receiver == Receiver::Pipeline {
        next = Some(node.spawn::<Sink>((Arc::clone(tally), ms(22), None)).await.unwrap());
    }

    let args = (Arc::clone(tally), ms(22), next);
    match receiver {
        Receiver::Singleton | Receiver::Pipeline => {
            supervise(node, spec::<Sink>(args).cluster_name("sink")).await;
        }
        Receiver::SupervisedMember => _ = supervise(node, spec::<Sink>(args).group("sinks")).await,
        Receiver::RootMember => _ = node.spawn::<Sink>(args).group("sinks").await.unwrap(),
    }
    sleep(ms(500)).await;
}

#[test]
fn steady_casts_through_a_ref_survive_the_restart_of_their_only_receiver() {
    use Receiver::{Pipeline, RootMember, Singleton, SupervisedMember};

    for receiver in [Singleton, SupervisedMember, RootMember, Pipeline] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(6))).await;
            let tally = Arc::default();
            start(receiver, &a, &tally).await;
            let sink = match receiver {
                Singleton | Pipeline => b.names().get::<Sink>("sink"),
                SupervisedMember | RootMember => b.groups().get::<Sink>("sinks", Pick::RoundRobin),
            };

            let cast = async {
                for _ in 0..400 {
                    sink.put().unwrap();
                    sleep(ms(20)).await;
                }
            };
            tokio::join!(cast, a.shutdown());

            start(receiver, &world.restart(&a).await.unwrap(), &tally).await;
            sleep(secs(15)).await;
            assert_eq!(tally.hops.load(SeqCst), 400, "{receiver:?}");
        });
    }
}

#[test]
fn what_a_terminate_sends_to_an_earlier_sibling_is_handled_within_the_drain_time() {
    // The casts take longer than the child's `shutdown` time, which is left for its `terminate`.
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::<Tally>::default();
        let tree = Supervisor::one_for_one()
            .child(spec::<Sink>((Arc::clone(&tally), ms(700), None)).name("sink"))
            .child(spec::<Flusher>(node.get::<Sink>("sink")));
        tree.start(&node).await.unwrap();

        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 10);
        assert_eq!(tally.terminated.load(SeqCst), 1);
    });
}

#[test]
fn what_a_terminate_sends_to_a_linked_helper_is_handled() {
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::<Tally>::default();
        let parent = node.spawn::<Flusher>(node.get::<Sink>("sink")).await.unwrap();
        parent.spawn_sink(Arc::clone(&tally)).await.unwrap();

        node.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), 10);
        assert_eq!(tally.terminated.load(SeqCst), 1);
    });
}

#[test]
fn a_singleton_in_use_moves_although_another_actor_uses_up_the_drain() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(6))).await;
        for node in [&a, &b] {
            start(Receiver::Singleton, node, &Arc::default()).await;
        }
        a.spawn::<Sink>((Arc::default(), secs(3600), None)).await.unwrap().put().unwrap();

        let sink = b.names().get::<Sink>("sink");
        let use_sink = async {
            for _ in 0..100 {
                sink.put().unwrap();
                let took = time_of(async { sink.ping().await.unwrap() }).await;
                assert!(took < secs(1), "{took:?}");
                sleep(ms(50)).await;
            }
        };
        tokio::join!(use_sink, a.shutdown());
    });
}
