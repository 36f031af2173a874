//! `Node::end_requests`, which ends the streams of request handlers, and no others.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::stream::{BoxStream, StreamExt as _};
use starlings::prelude::*;
use starlings::{TaskDone, until};
use starlings_fixtures::{DEADLINE, alone_with_tables};
use starlings_pubsub::prelude::*;
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::{sleep, timeout};

/// Opens one stream of each kind.
async fn streams(node: &Node) -> [BoxStream<'static, ()>; 4] {
    let table = node.open_table::<u32, u32>("table").await.unwrap();
    let cache = node.open_cache("cache").await.unwrap();
    [
        node.topic::<u32>("topic").unwrap().subscribe().unwrap().map(drop).boxed(),
        node.presence::<u32>("room").unwrap().changes().unwrap().map(drop).boxed(),
        table.changes(..).unwrap().1.map(drop).boxed(),
        cache.changes("").await.unwrap().map(drop).boxed(),
    ]
}

/// Reads streams that were opened elsewhere, by itself and in tasks.
#[derive(Default)]
struct Holder {
    items: u32,
    ends: u32,
}

#[actor]
impl Holder {
    fn init() -> Self {
        Self::default()
    }
    #[cast]
    #[local]
    fn attach(&self, stream: BoxStream<'static, ()>, cx: &mut Cx<Self>) {
        cx.stream(stream);
    }
    #[cast]
    #[local]
    fn read_in_task(&self, stream: BoxStream<'static, ()>, cx: &mut Cx<Self>) {
        cx.task(stream.collect::<()>());
    }
    #[info]
    fn item(&mut self, _item: ()) {
        self.items += 1;
    }
    #[info]
    fn ended(&mut self, _done: TaskDone<()>) {
        self.ends += 1;
    }
    #[call]
    fn seen(&self) -> (u32, u32) {
        (self.items, self.ends)
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_streams_end_and_so_do_later_ones_while_the_node_keeps_running() {
    let node = alone_with_tables().await;
    let readers = streams(&node).await.map(|stream| tokio::spawn(stream.count()));
    sleep(Duration::from_secs(1)).await;
    assert!(readers.iter().all(|reader| !reader.is_finished()));
    node.end_requests();
    for reader in readers {
        timeout(DEADLINE, reader).await.unwrap().unwrap();
    }
    node.end_requests();
    for stream in streams(&node).await {
        assert_eq!(timeout(DEADLINE, stream.count()).await, Ok(0));
    }
    assert!(!node.is_leaving());
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_for_the_task_that_has_polled_it_last() {
    let node = alone_with_tables().await;
    let mut events = node.topic::<u32>("topic").unwrap().subscribe().unwrap();
    assert!(timeout(Duration::from_secs(1), events.next()).await.is_err());
    let reader = tokio::spawn(events.count());
    sleep(Duration::from_secs(1)).await;
    node.end_requests();
    assert_eq!(timeout(DEADLINE, reader).await.unwrap().unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn streams_that_an_actor_or_its_task_reads_continue() {
    let node = alone_with_tables().await;
    let holder = node.spawn::<Holder>(()).await.unwrap();
    node.end_requests();
    streams(&node).await.into_iter().for_each(|stream| holder.attach(stream).unwrap());
    streams(&node).await.into_iter().for_each(|stream| holder.read_in_task(stream).unwrap());
    node.topic::<u32>("topic").unwrap().publish(1).unwrap();
    // The event, and the snapshots of the presence and the cache.
    until(DEADLINE, async || holder.seen().await.unwrap().0 == 3).await.unwrap();
    sleep(DEADLINE).await;
    assert_eq!(holder.seen().await, Ok((3, 0)));
}

#[tokio::test(start_paused = true)]
async fn streams_that_a_task_or_blocking_work_of_the_node_reads_continue() {
    let node = alone_with_tables().await;
    let subscribe = || node.topic::<u32>("topic").unwrap().subscribe().unwrap();
    let (in_task, mut in_thread) = (subscribe(), subscribe());
    node.end_requests();
    assert!(timeout(DEADLINE, node.task(in_task.count())).await.is_err());
    let polled = node.platform().spawn_program_blocking(move || in_thread.next().now_or_never());
    assert!(polled.await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_plain_shutdown_delivers_what_was_published_before_it() {
    let node = alone_with_tables().await;
    let topic = node.topic::<u32>("topic").unwrap();
    let events = topic.subscribe().unwrap();
    topic.publish(1).unwrap();
    node.shutdown().await;
    assert_eq!(events.count().await, 1);
}
