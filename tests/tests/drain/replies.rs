//! A stop delivers the replies that its actors have given, and waits for no other peer.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::drain::time_of;
use starlings_fixtures::world::{fix_delay, plain};
use starlings_fixtures::{ms, secs, seeds};
use starlings_testing::World;
use tokio::time::sleep;

const LONG_BYTES: usize = 1 << 20;

struct Archive;

#[actor(name = "test.stopping.archive")]
impl Archive {
    fn init() -> Self {
        Self
    }

    #[call]
    fn fetch(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

/// Starts a caller and a server, whose connections carry about 0.6 MiB/s each.
async fn slow_pair(world: &World, drain_time: Duration) -> (Node, Pid<Archive>) {
    let start = async move |builder: NodeBuilder| {
        plain(builder.spawnable::<Archive>().drain_within(drain_time)).await
    };
    let [a, b] = world.start(["a", "b"], start).await.unwrap();
    let archive = a.on(b.name()).spawn::<Archive>(()).await.unwrap();
    fix_delay(world, ms(400));
    (b, archive)
}

/// Shuts the server down while four long replies are on their way. Returns how long that took, and how many arrived.
async fn stop_during_replies(world: &World, drain_time: Duration) -> (Duration, usize) {
    let (server, archive) = slow_pair(world, drain_time).await;
    let calls = [(); 4].map(|()| archive.fetch(LONG_BYTES).timeout(secs(60)).send());
    sleep(ms(500)).await;

    let took = time_of(server.shutdown()).await;
    let mut answered = 0;
    for call in calls {
        answered += usize::from(call.await.is_ok());
    }
    (took, answered)
}

// promise: shutdown.drain
#[test]
fn a_drain_delivers_long_replies() {
    seeds(1).run(async |world| {
        let (took, answered) = stop_during_replies(&world, secs(60)).await;
        assert_eq!(answered, 4);
        assert!(took < secs(15), "{took:?}");
        Ok(())
    });
}

#[test]
fn long_replies_outlast_the_drain_time() {
    for drain_time in [secs(0), secs(1)] {
        seeds(1).run(async |world| {
            assert_eq!(stop_during_replies(&world, drain_time).await.1, 4);
            Ok(())
        });
    }
}

#[test]
fn a_silent_peer_that_has_its_replies_does_not_prolong_a_drain() {
    seeds(1).run(async |world| {
        let (server, archive) = slow_pair(&world, secs(60)).await;
        archive.fetch(LONG_BYTES).await?;
        archive.fetch(1).await?;
        // The next heartbeat acknowledges the replies.
        sleep(secs(2)).await;

        world.pause(&world.nodes()[0]);
        let took = time_of(server.shutdown()).await;
        assert!(took < secs(3), "{took:?}");
        Ok(())
    });
}
