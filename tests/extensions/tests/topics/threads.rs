//! What needs real threads or sockets: races, blocking calls, gossip, idle sessions and hidden nodes.

use std::time::Duration;

use starlings::actors::Recipient;
use starlings::nodes::{MembershipConfig, NodeBuilder};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, connect, tcp};
use starlings_pubsub::prelude::*;

use super::common::{alone, next, published, rows};

struct Sum(u32);

#[actor(name = "test.sum")]
impl Sum {
    fn init() -> Self {
        Self(0)
    }
    #[cast]
    fn add(&mut self, amount: u32) {
        self.0 += amount;
    }
    #[call]
    fn take(&mut self) -> u32 {
        std::mem::take(&mut self.0)
    }
    #[call]
    async fn hang(&self) {
        std::future::pending::<()>().await;
    }
}

fn builder(name: &str) -> NodeBuilder {
    tcp::builder(name).spawnable::<Sum>()
}

async fn pair(other: NodeBuilder) -> [Node; 2] {
    let nodes = [builder("a@localhost").start().await.unwrap(), other.start().await.unwrap()];
    connect(&nodes[1], &nodes[0]).await;
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn recipients_and_blocking_calls_reach_local_and_remote_actors() {
    let nodes = pair(builder("b@localhost")).await;
    for node in &nodes {
        let sum = nodes[0].on(node.name()).spawn::<Sum>(()).await.unwrap();
        let recipient =
            Recipient::new(&sum, |amount: u8| SumMessage::Add { amount: amount.into() });
        assert_eq!(recipient.pid(), sum.any());
        let thread = std::thread::spawn(move || {
            recipient.cast(3).unwrap();
            assert_eq!(sum.take().wait(), Ok(3));
            sum.hang().timeout(Duration::from_millis(20)).wait()
        });
        let answer = tokio::task::spawn_blocking(|| thread.join().unwrap()).await.unwrap();
        assert_eq!(answer, Err(CallError::Timeout));
    }
    let spec = spec::<Sum>(()).cluster_name("sum");
    Supervisor::one_for_one().child(spec).start(&nodes[0]).await.unwrap();
    let named = nodes[1].names().get::<Sum>("sum");
    assert_eq!(tokio::task::spawn_blocking(move || named.take().wait()).await.unwrap(), Ok(0));
}

#[tokio::test(start_paused = true)]
async fn waiting_in_async_code_panics_before_the_call_is_sent() {
    let sum = alone().await.spawn::<Sum>(()).await.unwrap();
    sum.add(1).unwrap();
    let call = sum.take();
    assert!(tokio::spawn(async move { call.wait() }).await.unwrap_err().is_panic());
    assert_eq!(sum.take().await, Ok(1));
}

/// Source: akka/akka-core#19017, where subscribing races with the removal of the topic.
// promise: topic.ready
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn subscribing_while_the_last_subscriber_leaves_loses_nothing() {
    let node = alone().await;
    let churn = |own: u8| {
        let node = node.clone();
        tokio::spawn(async move {
            for _ in 0..2000 {
                let topic = node.topic::<u8>("t").unwrap();
                let mut events = topic.subscribe().unwrap();
                topic.publish(own).unwrap();
                // The other task may push this event out of the ring, which is then reported.
                while next(&mut events).await == published(1 - own) {}
            }
        })
    };
    for task in [churn(0), churn(1)] {
        task.await.unwrap();
    }
    assert_eq!(rows(&node, "topics").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_hidden_node_takes_no_part() {
    let [a, hidden] = pair(builder("b@localhost").hidden()).await;
    let topics = [&a, &hidden].map(|node| node.topic::<u8>("t").unwrap());
    let mut events = topics[0].subscribe().unwrap();
    events.ready().await;
    topics[1].publish(1).unwrap();
    hidden.shutdown().await;
    topics[0].publish(2).unwrap();
    assert_eq!(next(&mut events).await, published(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn under_gossip_a_subscription_opens_a_session_and_keeps_it_open() {
    const IDLE: Duration = Duration::from_millis(300);
    let start = async |name, seeds: Vec<String>| {
        let gossip = MembershipConfig::new(seeds);
        builder(name).gossip(gossip).close_idle(IDLE).start().await.unwrap()
    };
    let a = start("a@localhost", Vec::new()).await;
    let b = start("b@localhost", a.address().into_iter().collect()).await;
    let topic = b.topic::<u8>("t").unwrap();
    let mut events = a.topic::<u8>("t").unwrap().subscribe().unwrap();
    until(DEADLINE, async || rows(&b, "topics").await == ["t 0 1 0 0"]).await.unwrap();
    events.ready().await;
    assert!(tokio::time::timeout(5 * IDLE, events.next()).await.is_err());
    topic.publish(1).unwrap();
    assert_eq!(next(&mut events).await, published(1));
    drop(events);
    until(DEADLINE, async || rows(&b, "sessions").await.is_empty()).await.unwrap();
}
