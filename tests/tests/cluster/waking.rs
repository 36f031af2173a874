//! A wait for the state of a node ends at the virtual instant at which its condition becomes true.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::discovery::{DiscoveredNode, DiscoveryError, DiscoveryStrategy, LocalNode};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::runtime::BoxFuture;
use starlings_fixtures::{DEADLINE, ms, secs};
use tokio::join;
use tokio::time::{Instant, sleep, timeout};

fn builder(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let builder = Node::builder(&format!("{name}@test")).cookie("the cookie of this test");
    let builder = builder.port_mapper(None).without_own_threads();
    builder.pipe(network.pipe(name)).listen(format!("memory:{name}"))
}

async fn time_of(wait: impl Future) -> Duration {
    let began = Instant::now();
    timeout(DEADLINE, wait).await.unwrap();
    began.elapsed()
}

/// Asserts that a wait ends one millisecond later for each millisecond by which its cause is delayed. A poll would
/// notice several of those causes at the same instant.
async fn assert_follows_its_cause(wait_with_delay: impl AsyncFn(Duration) -> Duration) {
    let mut lags = Vec::new();
    for delay in (1011..1017).map(ms) {
        lags.push(wait_with_delay(delay).await.checked_sub(delay).unwrap());
    }
    assert!(lags.iter().all(|lag| *lag == lags[0] && *lag < ms(500)), "{lags:?}");
}

/// Finds no node, and takes this long for it.
#[derive(Debug)]
struct SlowSearch(Duration);

impl DiscoveryStrategy for SlowSearch {
    fn url(&self) -> String {
        "slow:".to_owned()
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let end = Instant::now() + self.0;
        Box::pin(async move {
            tokio::time::sleep_until(end).await;
            Ok(Vec::new())
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_and_its_cache_are_ready_when_discovery_settles() {
    let builder = builder(&MemoryNetwork::default(), "a");
    let node = builder.discover_by(SlowSearch(ms(7003))).starting().start().await.unwrap();
    let cache = async { node.open_cache("numbers").await.unwrap().ready().await };
    assert_eq!(join!(time_of(node.ready()), time_of(cache)), (ms(7003), ms(7003)));
}

#[tokio::test(start_paused = true)]
async fn a_node_is_ready_when_the_dial_of_its_last_peer_fails_or_is_given_up() {
    let network = MemoryNetwork::default();
    let b = builder(&network, "b").start().await.unwrap();
    network.swallow("b");
    let start =
        |name| builder(&network, name).keep_connected("b@test", "memory:b").starting().start();
    let a = start("a").await.unwrap();
    let dial = async { a.connect(b.name(), None).await.unwrap_err() };
    let (ready, dial) = join!(time_of(a.ready()), time_of(dial));
    assert_eq!(ready, dial);

    let c = start("c").await.unwrap();
    let give_up = async {
        sleep(ms(1003)).await;
        c.disconnect(b.name())
    };
    assert_eq!(join!(time_of(c.ready()), give_up).0, ms(1003));
}

/// Hands a number on to its successor.
struct Owner(u8);

#[actor(name = "test.owner")]
impl Owner {
    fn init(cx: &mut Cx<Self>) -> Self {
        Self(cx.handed_on::<u8>().unwrap_or(0))
    }

    #[call]
    fn number(&self) -> u8 {
        self.0
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        cx.hand_on(&7_u8).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_stops_when_a_successor_has_taken_its_handoff_state() {
    assert_follows_its_cause(async |delay| {
        let network = MemoryNetwork::default();
        let a = builder(&network, "a").start().await.unwrap();
        let b = builder(&network, "b").start().await.unwrap();
        a.connect(b.name(), Some("memory:b")).await.unwrap();
        a.spawn::<Owner>(()).cluster_name("owner").await.unwrap();
        sleep(secs(1)).await;
        let succeed = async {
            sleep(delay).await;
            let began = Instant::now();
            let successor = b.spawn::<Owner>(()).cluster_name("owner").await.unwrap();
            assert!(began.elapsed() < ms(20));
            assert_eq!(successor.number().await, Ok(7));
        };
        join!(time_of(a.shutdown()), succeed).0
    })
    .await;
}
