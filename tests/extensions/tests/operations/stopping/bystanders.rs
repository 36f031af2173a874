//! Hung keyed actors do no harm to the other actors of a node that drains.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::prelude::*;
use starlings_fixtures::drain::{Stage, Tally, draining};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{secs, simulate};
use starlings_runtime::internal::builder::NodeForBuilder;
use tokio::time::sleep;

#[derive(Debug)]
struct Refresh;

struct Client;

#[actor(name = "test.stopping.client")]
impl Client {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_every(secs(60), || Refresh);
        Self
    }

    #[info]
    fn refresh(&self, _: Refresh) {}

    #[cast]
    async fn hang(&self) {
        pending::<()>().await;
    }
}

/// A healthy actor whose linked helper hangs.
struct Parent(Arc<Tally>);

#[actor]
impl Parent {
    async fn init(tally: Arc<Tally>, cx: &mut Cx<Self>) -> Self {
        cx.spawn::<Client>(()).linked().await.unwrap().hang().unwrap();
        Self(tally)
    }

    fn terminate(&mut self, _: &ExitReason) {
        self.0.terminated.fetch_add(1, SeqCst);
    }
}

fn client(name: &str) -> ChildSpec {
    spec::<Client>(()).id(name).name(name)
}

#[test]
fn hung_children_keys_and_helpers_leave_time_for_the_terminate_of_healthy_actors() {
    for deadline in [secs(9), secs(27), secs(81)] {
        simulate(async |world| {
            let (node, tally) = (draining(&world).await, Arc::<Tally>::default());
            let names: Vec<_> = (0..100).map(|number| format!("client-{number}")).collect();
            let clients =
                names.iter().fold(Supervisor::one_for_all(), |tree, name| tree.child(client(name)));
            let tree = Supervisor::one_for_one()
                .child(spec::<Stage>(Arc::clone(&tally)))
                .child(spec::<Parent>(Arc::clone(&tally)))
                .child(Keyed::<Client>::by(|_| ()).shards(4).into_child("keys"))
                .child(clients.into_child("clients"))
                .child(client("last"));
            tree.start(&node).await.unwrap();

            // The second cast would make a restarted key hang again.
            for name in names.iter().map(String::as_str).chain(["last"]) {
                node.get::<Client>(name).hang().unwrap();
                for _ in 0..2 {
                    node.keyed::<Client>("keys").get(name).hang().unwrap();
                }
            }
            sleep(secs(1)).await;

            node.shutdown_within(deadline).await;
            assert_eq!(tally.terminated.load(SeqCst), 2, "{deadline:?}");
            assert_eq!(node.late_phase(), None, "{deadline:?}");
        });
    }
}

#[test]
fn nodes_that_all_stop_with_hung_handlers_run_terminate() {
    for deadline in [secs(9), secs(27)] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
            let tally = Arc::<Tally>::default();
            for node in [&a, &b] {
                let tree = Supervisor::one_for_one()
                    .child(spec::<Stage>(Arc::clone(&tally)))
                    .child(Keyed::<Client>::by(|_| ()).shards(4).into_child("keys"))
                    .child(client("first"))
                    .child(client("second"));
                tree.start(node).await.unwrap();
            }
            sleep(secs(15)).await;
            for name in ["first", "second"] {
                for node in [&a, &b] {
                    node.get::<Client>(name).hang().unwrap();
                    node.keyed::<Client>("keys").get(name).hang().unwrap();
                }
            }

            tokio::join!(a.shutdown_within(deadline), b.shutdown_within(deadline));
            assert_eq!(tally.terminated.load(SeqCst), 2, "{deadline:?}");
        });
    }
}
