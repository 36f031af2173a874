//! Changing the heartbeat of connected nodes, tested on a simulated network that goes silent.

use std::time::Duration;

use starlings::nodes::{DownReason, HeartbeatError};
use starlings::prelude::*;
use starlings::runtime::internal::builder::NodeParts;
use starlings::runtime::{Incarnation, NodeInstance};
use starlings_fixtures::world::start_with;
use starlings_fixtures::{DEADLINE, simulate};
use starlings_testing::World;
use starlings_transport::StartError;
use tokio::sync::broadcast::Receiver;
use tokio::time::{Instant, timeout};

/// Five of these intervals are far longer than any wait in these tests, but still a valid setting.
const SLOW: Duration = Duration::from_secs(600);
const FAST: Duration = Duration::from_millis(200);

const MISSED_MAX: u32 = 5;

async fn start(world: &World, name: &str, heartbeat: Duration) -> Node {
    start_with(world, name, move |builder| builder.heartbeat(heartbeat, MISSED_MAX)).await
}

async fn connect(a: &Node, b: &Node) {
    let mut events = b.node_events();
    a.connect(b.name(), b.address().as_deref()).await.unwrap();
    assert!(matches!(events.recv().await, Ok(NodeEvent::Up { .. })));
}

async fn is_down(events: &mut Receiver<NodeEvent>) {
    let event = timeout(DEADLINE, events.recv()).await.expect("the silent peer should be detected");
    let Ok(NodeEvent::Down { reason, .. }) = event else { panic!("{event:?}") };
    assert_eq!(reason, DownReason::HeartbeatTimeout);
}

/// Goal: an existing session uses the longer of the two nodes' intervals at both ends.
/// Method: first one node shortens its interval, which changes nothing, and then the other does too.
#[test]
fn a_heartbeat_that_both_ends_shorten_finds_a_silent_peer_at_both() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a", SLOW).await, start(&world, "b", SLOW).await);
        connect(&a, &b).await;
        let (mut at_a, mut at_b) = (a.node_events(), b.node_events());
        a.set_heartbeat(FAST, MISSED_MAX).unwrap();
        b.set_heartbeat(FAST, MISSED_MAX).unwrap();
        // The change does not drop the session, and both nodes know of it after this wait.
        assert!(timeout(2 * MISSED_MAX * FAST, at_a.recv()).await.is_err());
        world.partition(&[&a], &[&b]);
        is_down(&mut at_a).await;
        is_down(&mut at_b).await;
    });
}

/// Goal: when one node lengthens its interval, the other node adopts it.
/// Method: the network stays silent for longer than the original timeout.
#[test]
fn a_heartbeat_that_one_end_prolongs_counts_at_both() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a", FAST).await, start(&world, "b", FAST).await);
        connect(&a, &b).await;
        let (mut at_a, mut at_b) = (a.node_events(), b.node_events());
        a.set_heartbeat(SLOW, MISSED_MAX).unwrap();
        // A reply to a later request proves that the other node has received the change.
        let lookup = a.on(b.name()).whereis("nobody").await;
        assert_eq!(lookup, Ok(None));
        assert!(timeout(MISSED_MAX * FAST, at_b.recv()).await.is_err());
        world.partition(&[&a], &[&b]);
        let silent = Instant::now();
        for events in [&mut at_a, &mut at_b] {
            let event = timeout(2 * MISSED_MAX * FAST, events.recv()).await;
            assert!(event.is_err(), "{event:?} after {:?}", silent.elapsed());
        }
    });
}

#[test]
fn a_heartbeat_that_cannot_be_is_refused_and_changes_nothing() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a", SLOW).await, start(&world, "b", FAST).await);
        connect(&a, &b).await;
        let (mut at_a, mut at_b) = (a.node_events(), b.node_events());
        let day = Duration::from_secs(24 * 60 * 60);
        for (interval, missed_max) in
            [(Duration::ZERO, 5), (FAST, 0), (50 * day, 1), (day, 50), (Duration::MAX, u32::MAX)]
        {
            let refused = a.set_heartbeat(interval, missed_max);
            let is_bad = matches!(refused, Err(HeartbeatError::Bad(StartError::BadHeartbeat)));
            assert!(is_bad, "{interval:?} {missed_max}: {refused:?}");
        }
        world.partition(&[&a], &[&b]);
        for events in [&mut at_a, &mut at_b] {
            let event = timeout(2 * MISSED_MAX * FAST, events.recv()).await;
            assert!(event.is_err(), "{event:?}");
        }
        let instance =
            NodeInstance { node: "c@localhost".parse().unwrap(), incarnation: Incarnation(1) };
        let alone = NodeParts::new(instance).start();
        let refused = alone.set_heartbeat(FAST, MISSED_MAX);
        assert!(matches!(refused, Err(HeartbeatError::NoTransport)), "{refused:?}");
    });
}
