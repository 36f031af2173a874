//! The events that a node has published to its own actors are work that its drain finishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use starlings::prelude::*;
use starlings_fixtures::{ms, secs};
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
