//! Keyed actors finish their work when their hosts drain, even if no host stays.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::drain::{Stage, Tally, draining, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use tokio::time::sleep;

const KEYS: u32 = 12;

fn meter(node: &Node, key: u32) -> Ref<Meter> {
    node.keyed::<Meter>("meters").get(&*format!("meter-{key}"))
}

struct Meter(Arc<Tally>);

#[actor(name = "test.stopping.meter", spawnable = false)]
impl Meter {
    /// The keys first start during the shutdown, and must still be able to spawn a helper.
    async fn init(tally: Arc<Tally>, cx: &mut Cx<Self>) -> Self {
        cx.spawn::<Stage>(Arc::default()).linked().await.unwrap();
        Self(tally)
    }

    /// Passes through all lower keys, and is counted by the last.
    #[cast]
    async fn add(&self, key: u32, cx: &mut Cx<Self>) {
        sleep(ms(5)).await;
        if key == 0 {
            self.0.hops.fetch_add(1, SeqCst);
        } else {
            meter(cx.node(), key - 1).add(key - 1).unwrap();
        }
    }
}

/// Casts to every key at the end of its `terminate`.
struct Buffer {
    delay: Duration,
}

#[actor]
impl Buffer {
    fn init(delay: Duration) -> Self {
        Self { delay }
    }

    async fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        sleep(self.delay).await;
        for key in 0..KEYS {
            meter(cx.node(), key).add(key).unwrap();
        }
    }
}

async fn host(node: &Node, tally: &Arc<Tally>, delay: Duration) {
    let tally = Arc::clone(tally);
    let meters = Keyed::<Meter>::by(move |_| Arc::clone(&tally)).shards(6).into_child("meters");
    let tree = Supervisor::one_for_one().child(meters).child(spec::<Buffer>(delay));
    tree.start(node).await.unwrap();
}

#[test]
fn the_only_host_handles_what_a_terminate_sends_to_its_keys() {
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::default();
        host(&node, &tally, Duration::ZERO).await;

        let took = time_of(node.shutdown()).await;
        assert_eq!(tally.hops.load(SeqCst), KEYS);
        assert!(took < secs(2), "{took:?}");
    });
}

#[test]
#[ignore = "very slow"]
fn hosts_that_all_stop_handle_what_a_terminate_sends_to_their_keys() {
    for signal_gap in [0, 1, 50, 150].map(ms) {
        for terminate_gap in [0, 3, 700].map(ms) {
            simulate(async |world| {
                let [a, b, c] =
                    mesh(&world, ["a", "b", "c"], |builder| builder.drain_within(secs(20))).await;
                let tally = Arc::default();
                host(&a, &tally, 2 * terminate_gap).await;
                host(&b, &tally, terminate_gap).await;
                host(&c, &tally, Duration::ZERO).await;
                // The shards are spread evenly by then.
                sleep(secs(15)).await;

                let stop = async |node: &Node, delay| {
                    sleep(delay).await;
                    node.shutdown().await;
                };
                let took = time_of(async {
                    tokio::join!(a.shutdown(), stop(&b, signal_gap), stop(&c, 2 * signal_gap));
                })
                .await;

                let case = format!("{signal_gap:?}, {terminate_gap:?}");
                assert_eq!(tally.hops.load(SeqCst), 3 * KEYS, "{case}");
                assert!(took < secs(4), "{case}: {took:?}");
            });
        }
    }
}
