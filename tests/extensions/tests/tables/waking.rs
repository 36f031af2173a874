//! A wait for the voters ends at the virtual instant at which its condition becomes true.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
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

#[tokio::test(start_paused = true)]
async fn a_wait_for_all_voters_ends_when_the_node_has_left() {
    let network = MemoryNetwork::default();
    let voter = |name| {
        builder(&network, name)
            .tables(TablesConfig::voters(["a@test", "b@test", "c@test"]).in_memory())
    };
    let a = voter("a").start().await.unwrap();
    let join_a = |name| voter(name).keep_connected("a@test", "memory:a").start();
    let (_b, c) = (join_a("b").await.unwrap(), join_a("c").await.unwrap());
    let tables = a.tables();
    timeout(DEADLINE, tables.all_voters_ready()).await.unwrap().unwrap();
    c.shutdown().await;
    until(DEADLINE, async || a.nodes().len() == 1).await.unwrap();

    let whole =
        async { assert!(matches!(tables.all_voters_ready().await, Err(TableError::Closed))) };
    let shutdown = async {
        sleep(ms(7003)).await;
        a.shutdown().await;
    };
    let (whole, shutdown) = join!(time_of(whole), time_of(shutdown));
    assert!((ms(7003)..=shutdown).contains(&whole), "{whole:?}, {shutdown:?}");
}

/// Takes this long to stop.
struct SlowStop(Duration);

#[actor(name = "test.slow_stop", spawnable = false)]
impl SlowStop {
    fn init(time: Duration) -> Self {
        Self(time)
    }

    async fn terminate(&mut self, _reason: &ExitReason) {
        sleep(self.0).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_stops_when_the_actors_of_its_peer_have_stopped() {
    assert_follows_its_cause(async |delay| {
        let network = MemoryNetwork::default();
        let voter = builder(&network, "a")
            .tables(TablesConfig::voters(["a@test"]).in_memory())
            .start()
            .await
            .unwrap();
        let peer = builder(&network, "b").start().await.unwrap();
        voter.tables().ready().await.unwrap();
        peer.connect(voter.name(), Some("memory:a")).await.unwrap();
        peer.spawn::<SlowStop>(delay).await.unwrap();
        sleep(secs(1)).await;
        join!(peer.shutdown(), time_of(voter.shutdown())).1
    })
    .await;
}
