//! The events that a node has published to its own actors are work that its drain finishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use starlings::prelude::*;
use starlings_fixtures::world::start_with;
use starlings_fixtures::{ms, secs, simulate};
use starlings_pubsub::prelude::*;
use tokio::time::sleep;

struct Auditor(Arc<AtomicU32>);

#[actor]
impl Auditor {
    fn init(count: Arc<AtomicU32>, cx: &mut Cx<Self>) -> Result<Self, TopicError> {
        cx.stream(cx.node().topic::<u32>("orders")?.subscribe()?);
        Ok(Self(count))
    }

    #[info]
    async fn record(&self, _order: TopicEvent<u32>) {
        sleep(ms(20)).await;
        self.0.fetch_add(1, SeqCst);
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_subscriber_that_is_behind() {
    let node = Node::builder("a@h").drain_within(secs(30)).start().await.unwrap();
    let count = Arc::default();
    node.spawn::<Auditor>(Arc::clone(&count)).await.unwrap();

    let orders = node.topic::<u32>("orders").unwrap();
    for order in 0..100 {
        orders.publish(order).unwrap();
    }
    node.shutdown().await;
    assert_eq!(count.load(SeqCst), 100);
}

/// Publishes the next number of a countdown to the topic of its sibling.
struct Relay {
    count: Arc<AtomicU32>,
    next: Topic<u32>,
}

#[actor]
impl Relay {
    fn init(count: Arc<AtomicU32>, is_left: bool, cx: &mut Cx<Self>) -> Result<Self, TopicError> {
        let [own, next] = if is_left { ["left", "right"] } else { ["right", "left"] };
        cx.stream(cx.node().topic::<u32>(own)?.subscribe()?);
        Ok(Self { count, next: cx.node().topic(next)? })
    }

    #[info]
    async fn relay(&self, event: TopicEvent<u32>) {
        sleep(ms(100)).await;
        self.count.fetch_add(1, SeqCst);
        if let TopicEvent::Published(hops) = event
            && *hops > 1
        {
            self.next.publish(*hops - 1).unwrap();
        }
    }
}

struct Owner;

#[actor]
impl Owner {
    async fn init(count: Arc<AtomicU32>, cx: &mut Cx<Self>) -> Self {
        for is_left in [true, false] {
            cx.child::<Relay>((Arc::clone(&count), is_left), |child| child).await.unwrap();
        }
        Self
    }
}

#[test]
fn the_children_of_an_owner_finish_what_they_publish_to_each_other() {
    simulate(async |world| {
        let node = start_with(&world, "a", |builder| builder).await;
        let count = Arc::default();
        let owner = node.spawn::<Owner>(Arc::clone(&count)).await.unwrap();
        node.topic::<u32>("left").unwrap().publish(30).unwrap();
        sleep(ms(50)).await;

        node.stop_within(&owner, ExitReason::Shutdown, secs(30)).await;
        assert_eq!(count.load(SeqCst), 30);
    });
}
