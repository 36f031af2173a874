//! Streams that actors read, also in keyed actors that are passivated or move.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use starlings::prelude::*;
use starlings::{TaskDone, TaskRef, until};
use starlings_fixtures::world::plain;
use starlings_fixtures::{DEADLINE, seeds};
use starlings_pubsub::Tracked;
use starlings_pubsub::prelude::*;
use tokio::time::sleep;

use super::common::{alone, rows};

struct Reader {
    stream: TaskRef,
    items: Vec<u32>,
    ends: Vec<bool>,
}

#[actor]
impl Reader {
    fn init(stream: BoxStream<'static, u32>, cx: &mut Cx<Self>) -> Self {
        Self { stream: cx.stream(stream), items: Vec::new(), ends: Vec::new() }
    }
    #[info]
    fn item(&mut self, item: u32) {
        self.items.push(item);
    }
    #[info]
    fn ended(&mut self, done: TaskDone<()>) {
        assert_eq!(done.task, self.stream);
        self.ends.push(done.result.is_ok());
    }
    #[call]
    fn seen(&self) -> (Vec<u32>, Vec<bool>) {
        (self.items.clone(), self.ends.clone())
    }
    #[call]
    fn cancel(&self, cx: &mut Cx<Self>) -> bool {
        cx.cancel_task(self.stream)
    }
}

// promise: task.stream: An actor polls a stream only when it can handle the item, in turn with its messages, and is
// told once of its end or panic.
#[tokio::test(start_paused = true)]
async fn items_arrive_in_order_and_then_the_end_or_the_panic() {
    let node = alone().await;
    for ends_well in [true, false] {
        let items = stream::iter(0..3).then(move |item| async move {
            sleep(Duration::from_millis(1)).await;
            assert!(ends_well || item < 2, "a panic requested by the test");
            item
        });
        let reader = node.spawn::<Reader>(items.boxed()).await.unwrap();
        let expected = (if ends_well { vec![0, 1, 2] } else { vec![0, 1] }, vec![ends_well]);
        until(DEADLINE, async || reader.seen().await.unwrap() == expected).await.unwrap();
        assert_eq!(reader.cancel().await, Ok(false));
    }
}

// promise: task.stream
#[tokio::test(start_paused = true)]
async fn an_endless_stream_leaves_room_for_calls_is_not_read_ahead_and_can_be_cancelled() {
    let node = alone().await;
    let polled = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&polled);
    let items = stream::repeat_with(move || counter.fetch_add(1, Ordering::Relaxed));
    let reader = node.spawn::<Reader>(items.boxed()).await.unwrap();
    while reader.seen().await.unwrap().0.len() < 100 {}
    assert_eq!(reader.cancel().await, Ok(true));
    assert_eq!(Arc::strong_count(&polled), 1);
    let all = (0..polled.load(Ordering::Relaxed)).collect();
    assert_eq!(reader.seen().await, Ok((all, vec![])));
}

struct Listener {
    heard: Vec<u8>,
    _entry: Tracked<()>,
}

#[actor(name = "test.listener")]
impl Listener {
    async fn init(key: String, cx: &mut Cx<Self>) -> Result<Self, TopicError> {
        let events = cx.node().topic::<u8>("news")?.subscribe()?;
        events.ready().await;
        cx.stream(events);
        Ok(Self { heard: Vec::new(), _entry: cx.node().presence("news")?.track(&key, &())? })
    }
    #[info]
    fn on_event(&mut self, event: TopicEvent<u8>) {
        if let TopicEvent::Published(event) = event {
            self.heard.push(*event);
        }
    }
    #[call]
    fn heard(&self) -> Vec<u8> {
        self.heard.clone()
    }
}

#[test]
fn a_keyed_subscriber_moves_and_is_passivated_with_its_subscription_and_its_entry() {
    seeds(3).run(async |world| {
        let host = async |builder| {
            let node = plain(builder).await?;
            let kind = Keyed::<Listener>::by(|key| key).idle(Duration::from_secs(20));
            Supervisor::one_for_one().child(kind.into_child("listeners")).start(&node).await?;
            Ok::<_, Box<dyn std::error::Error>>(node)
        };
        let hosts = world.start(["a", "b"], host).await?;
        let [c] = world.start(["c"], plain).await?;
        let (news, present) = (c.topic::<u8>("news")?, c.presence::<()>("news")?);
        let listener = c.keyed::<Listener>("listeners").get("ada");
        let hears = async |number| {
            listener.heard().await.unwrap();
            news.publish(number).unwrap();
            until(DEADLINE, async || listener.heard().await == Ok(vec![number])).await?;
            until(DEADLINE, async || present.list().len() == 1).await
        };
        hears(1).await?;
        let first = present.list().iter().next().unwrap().node().clone();
        hosts.iter().find(|host| *host.name() == first).unwrap().shutdown().await;
        hears(2).await?;
        assert!(present.list().iter().all(|entry| *entry.node() != first));

        sleep(DEADLINE).await;
        assert!(present.list().is_empty() && rows(&c, "topics").await.is_empty());
        hears(3).await?;
        Ok(())
    });
}

struct Worker {
    events: u32,
    reply: Option<Reply<u32>>,
}

#[actor(name = "test.worker")]
impl Worker {
    /// The stream ends after `len` events.
    fn init(len: usize, cx: &mut Cx<Self>) -> Result<Self, TopicError> {
        cx.stream(cx.node().topic::<u32>("t")?.subscribe()?.take(len));
        Ok(Self { events: 0, reply: None })
    }
    #[info]
    fn on_event(&mut self, event: TopicEvent<u32>) {
        if let TopicEvent::Published(number) = event {
            self.events += 1;
            if let Some(reply) = self.reply.take_if(|_| *number > 0) {
                reply.send(*number);
            }
        }
    }
    #[info]
    fn ended(&mut self, done: TaskDone<()>) {
        assert!(done.result.is_ok());
    }
    #[call]
    async fn work(&mut self) -> u32 {
        sleep(Duration::from_millis(1)).await;
        self.events
    }
    /// Replies with the next event that is not 0.
    #[call]
    fn next_positive(&mut self, reply: Reply<u32>) {
        self.reply = Some(reply);
    }
}

// promise: task.stream
#[tokio::test(start_paused = true)]
async fn a_busy_actor_keeps_up_with_its_stream() {
    let node = alone().await;
    let worker = node.spawn::<Worker>(usize::MAX).await.unwrap();
    for _ in 0..100 {
        let worker = worker.clone();
        node.task(async move { while worker.work().await.is_ok() {} });
    }
    let topic = node.topic::<u32>("t").unwrap();
    for number in 0..500 {
        topic.publish(number).unwrap();
        sleep(Duration::from_millis(10)).await;
    }
    let events = worker.work().await.unwrap();
    assert!(events > 450, "only {events} events were handled");
}

#[test]
fn passivation_waits_for_a_deferred_reply_until_the_stream_has_ended() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], plain).await?;
        let kind = Keyed::<Worker>::by(|_: String| 1);
        Supervisor::one_for_one().child(kind.into_child("workers")).start(&a).await?;
        let workers = a.keyed::<Worker>("workers");
        for number in [7, 0] {
            let worker = workers.get("ada");
            let call = world.spawn(async move { worker.next_positive().await });
            sleep(Duration::from_millis(100)).await;
            workers.passivate("ada").await?;
            sleep(Duration::from_millis(100)).await;
            a.topic::<u32>("t")?.publish(number)?;
            let reply = tokio::time::timeout(Duration::from_millis(100), call).await??;
            assert_eq!(reply.ok(), (number > 0).then_some(number));
        }
        Ok(())
    });
}

struct SlowReader;

#[actor]
impl SlowReader {
    fn init(cx: &mut Cx<Self>) -> Result<Self, TopicError> {
        cx.stream(cx.node().topic::<u32>("t")?.subscribe()?);
        Ok(Self)
    }

    #[info]
    async fn heard(&mut self, _event: TopicEvent<u32>) {
        sleep(Duration::from_millis(100)).await;
    }

    #[call]
    fn ping(&self) {}
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_slow_items_does_not_hold_up_a_call() {
    let node = alone().await;
    let reader = node.spawn::<SlowReader>(()).await.unwrap();
    for _ in 0..64 {
        reader.ping().await.unwrap();
    }
    let topic = node.topic::<u32>("t").unwrap();
    (0..200).for_each(|number| topic.publish(number).unwrap());
    sleep(Duration::from_millis(50)).await;
    reader.ping().timeout(Duration::from_millis(500)).await.unwrap();
}
