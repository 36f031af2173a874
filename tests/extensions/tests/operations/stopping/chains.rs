//! A drain does not wait for a cast that a timer on another node sends back, but no such cast vanishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::sleep;

/// Each chain stays on the other node for two milliseconds longer, so that some come back in every phase of the shutdown.
const CHAIN_COUNT: u64 = 500;

#[derive(Debug, Default)]
struct Tally {
    returned: AtomicU64,
    refused: AtomicU64,
}

enum Address {
    Pid(Pid<Origin>),
    Ref(Ref<Origin>),
}

struct Origin(Arc<Tally>);

struct Relay {
    origin: Address,
    tally: Arc<Tally>,
}

#[derive(Debug)]
struct Due;

#[actor(name = "test.chains.origin", spawnable = false)]
impl Origin {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[cast]
    fn begin(&self, relay: Pid<Relay>) {
        for chain in 0..CHAIN_COUNT {
            relay.hold(ms(2 * chain)).unwrap();
        }
    }

    #[cast]
    fn finish(&self) {
        self.0.returned.fetch_add(1, SeqCst);
    }
}

#[actor(name = "test.chains.relay", spawnable = false)]
impl Relay {
    fn init(origin: Address, tally: Arc<Tally>) -> Self {
        Self { origin, tally }
    }

    #[cast]
    fn hold(&self, time: Duration, cx: &mut Cx<Self>) {
        cx.send_after(time, Due);
    }

    #[info]
    fn send_back(&self, _due: Due) {
        let outcome = match &self.origin {
            Address::Pid(origin) => origin.finish(),
            Address::Ref(origin) => origin.finish(),
        };
        self.tally.refused.fetch_add(outcome.is_err().into(), SeqCst);
    }
}

#[test]
fn a_cast_that_comes_back_reaches_a_name_or_key_and_to_a_pid_is_refused_or_counted() {
    for how in ["name", "key", "pid"] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
            let tally = Arc::<Tally>::default();
            for node in [&a, &b] {
                let shared = Arc::clone(&tally);
                let keyed = Keyed::<Origin>::by(move |_| Arc::clone(&shared)).shards(1);
                supervise(node, keyed.into_child("origins")).await;
                supervise(node, spec::<Origin>(Arc::clone(&tally)).cluster_name("origin")).await;
                sleep(ms(500)).await;
            }

            let origin = a.spawn::<Origin>(Arc::clone(&tally)).await.unwrap();
            let address = match how {
                "name" => Address::Ref(b.names().get("origin")),
                "key" => Address::Ref(b.keyed("origins").get("x")),
                _ => Address::Pid(b.pid(origin.any())),
            };
            let relay = b.spawn::<Relay>((address, Arc::clone(&tally))).await.unwrap();
            origin.begin(a.pid(relay.any())).unwrap();
            a.shutdown().await;
            sleep(secs(40)).await;

            let counts = [a, b].map(|node| node.counters().read());
            let counted: u64 =
                counts.iter().map(|counts| counts.discarded + counts.undeliverable).sum();
            let lost = CHAIN_COUNT - tally.returned.load(SeqCst);
            assert_eq!(lost, tally.refused.load(SeqCst) + counted, "{how}: {tally:?}, {counts:?}");
            assert_eq!(lost > 0, how == "pid", "{how}");
        });
    }
}
