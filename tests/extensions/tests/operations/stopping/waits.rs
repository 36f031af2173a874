//! A host of keyed actors that shuts down waits for the work that can finish, and for nothing else.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

const KEYS: u32 = 12;

fn relay(node: &Node, kind: &str, key: u32) -> Ref<Relay> {
    node.keyed::<Relay>(kind).get(&*format!("k{}", key % KEYS))
}

struct Relay(Arc<Tally>);

#[actor(name = "test.stopping.keyed_relay", spawnable = false)]
impl Relay {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    /// Passes through `left` more keys, and is counted by the last.
    #[cast]
    async fn pass(&self, key: u32, left: u32, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        if left == 0 {
            self.0.hops.fetch_add(1, SeqCst);
        } else {
            relay(cx.node(), "relays", key + 1).pass(key + 1, left - 1).unwrap();
        }
    }

    #[cast]
    async fn work(&self, time: Duration) {
        sleep(time).await;
        self.0.hops.fetch_add(1, SeqCst);
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(ms(300)).await;
        self.0.terminated.fetch_add(1, SeqCst);
    }
}

async fn host(node: &Node, kinds: &[&str], tally: &Arc<Tally>) {
    let mut tree = Supervisor::one_for_one();
    for &kind in kinds {
        let tally = Arc::clone(tally);
        let relays = Keyed::<Relay>::by(move |_| Arc::clone(&tally)).shards(16);
        tree = tree.child(relays.into_child(kind));
    }
    tree.start(node).await.unwrap();
}

#[test]
fn idle_hosts_that_all_stop_do_not_wait_for_a_successor() {
    simulate(async |world| {
        let [a, b, c] =
            mesh(&world, ["a", "b", "c"], |builder| builder.drain_within(secs(15))).await;
        let tally = Arc::default();
        let kinds = ["k", "j"];
        for node in [&a, &b, &c] {
            host(node, &kinds, &tally).await;
        }
        sleep(secs(12)).await;
        for key in 0..KEYS {
            for kind in kinds {
                relay(&c, kind, key).work(Duration::ZERO).unwrap();
            }
        }
        sleep(ms(600)).await;

        let took = time_of(async { tokio::join!(a.shutdown(), b.shutdown(), c.shutdown()) }).await;
        assert!(took < secs(3), "{took:?}");
    });
}

#[test]
fn a_node_early_in_its_drain_holds_its_casts_for_the_next_host() {
    const CASTS: u32 = 340;

    simulate(async |world| {
        let [a, b, c] =
            mesh(&world, ["a", "b", "c"], |builder| builder.drain_within(secs(15))).await;
        let tally = Arc::default();
        host(&a, &["relays"], &tally).await;
        sleep(secs(16)).await;

        let send = async {
            for key in 0..CASTS {
                relay(&b, "relays", key).pass(key, 2).unwrap();
                sleep(ms(50)).await;
            }
        };
        let stop_sender = async {
            sleep(secs(9)).await;
            // This work keeps the node draining until the next host has started.
            b.spawn::<Relay>(Arc::default()).await.unwrap().work(secs(18)).unwrap();
            b.shutdown().await;
        };
        let start_next_host = async {
            sleep(secs(19)).await;
            host(&c, &["relays"], &tally).await;
        };
        tokio::join!(send, a.shutdown(), stop_sender, start_next_host);

        c.shutdown().await;
        assert_eq!(tally.hops.load(SeqCst), CASTS);
    });
}
