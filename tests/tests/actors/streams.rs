//! Tests of streaming calls. Each runs with the actor on the reader's node, and on another.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    CallError, Cx, ExitReason, ItemStream, Items, Node, Pid, SendItemError, StreamError, actor,
};
use tokio::time::{sleep, timeout};

use crate::bridge::Bridge;
use crate::captured_log::{Log, lines_containing};
use crate::fixture::{eventually, node, parts};

const UNFINISHED: &str = "the sender dropped its `Items` without finishing the stream: call `finish` after the last item, or take `&Items` in a method that sends the items itself";

struct Feed {
    sent: Arc<AtomicU32>,
    kept: Vec<Items<u32>>,
}

/// Odd numbers cannot be serialized.
#[derive(Debug, PartialEq, Deserialize)]
struct Even(u32);

impl Serialize for Even {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let odd = || serde::ser::Error::custom("odd");
        self.0.is_multiple_of(2).then_some(self.0).ok_or_else(odd)?.serialize(to)
    }
}

#[actor(name = "test.feed", spawnable = false, crate = starlings_runtime)]
impl Feed {
    fn init(sent: Arc<AtomicU32>) -> Self {
        Self { sent, kept: Vec::new() }
    }

    #[call(stream)]
    async fn count(&self, to: u32, size: usize, out: &Items<Vec<u8>>) -> Result<(), SendItemError> {
        for number in 0..to {
            out.send(vec![number as u8; size]).await?;
            self.sent.fetch_add(1, SeqCst);
        }
        Ok(())
    }

    #[call(stream)]
    async fn fail(&self, panics: bool, out: &Items<u32>) -> anyhow::Result<()> {
        out.send(1).await?;
        assert!(!panics, "on purpose");
        Err(anyhow::anyhow!("no disk").context("cannot read"))
    }

    #[call(stream)]
    fn in_task(&self, fails: bool, out: Items<u32>, cx: &mut Cx<Self>) {
        cx.task(async move {
            out.send(1).await.unwrap();
            sleep(Duration::from_secs(60)).await;
            if !fails {
                out.finish();
            }
        });
    }

    #[call(stream)]
    async fn time_out(&self, fails: bool, out: Items<u32>) -> Result<(), &'static str> {
        let send = async move {
            out.send(1).await.unwrap();
            sleep(Duration::from_secs(60)).await;
            out.finish();
        };
        timeout(Duration::from_secs(1), send).await.unwrap_err();
        if fails { Err("too slow") } else { Ok(()) }
    }

    #[call(stream)]
    fn deny(&self, out: Items<u32>, cx: &mut Cx<Self>) -> Result<(), &'static str> {
        cx.task(async move { while out.send(1).await.is_ok() {} });
        Err("denied")
    }

    #[call(stream)]
    fn keep(&mut self, out: Items<u32>) {
        self.kept.push(out);
    }

    #[call(stream)]
    async fn until_closed(&self, out: &Items<u32>) {
        out.closed().await;
        self.sent.fetch_add(1, SeqCst);
    }

    #[call(stream)]
    async fn evens(&self, out: &Items<Even>) {
        for number in [2, 3, 4] {
            let _ = out.send(Even(number)).await;
        }
    }

    #[cast]
    fn broadcast(&mut self, number: u32) {
        self.kept.retain(|out| out.try_send(number).is_ok());
    }

    #[call]
    fn ping(&self) {}

    #[info]
    fn done(&self, _: starlings_runtime::TaskDone<()>) {}
}

struct Setup {
    feed: Pid<Feed>,
    sent: Arc<AtomicU32>,
    host: Node,
    reader: Node,
    bridge: Option<Bridge>,
}

async fn setup(is_remote: bool) -> Setup {
    let (host, sent) = (node("b@h"), Arc::default());
    let reader = if is_remote { node("a@h") } else { host.clone() };
    let bridge = is_remote.then(|| Bridge::between(&reader, &host));
    let feed = reader.pid(host.spawn::<Feed>(Arc::clone(&sent)).await.unwrap().any());
    Setup { feed, sent, host, reader, bridge }
}

async fn both() -> [Setup; 2] {
    [setup(false).await, setup(true).await]
}

async fn all<T: Send + 'static>(mut stream: ItemStream<T>) -> Vec<Result<T, StreamError>> {
    let mut all = Vec::new();
    while let Some(item) = stream.next().await {
        all.push(item);
    }
    assert!(stream.next().await.is_none());
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn all_items_arrive_in_order() {
    for it in both().await {
        for (count, size) in [(0, 1), (20_000, 1), (5, 300_000), (3000, 0)] {
            let expected: Vec<_> = (0..count).map(|number| Ok(vec![number as u8; size])).collect();
            assert!(all(it.feed.count(count, size).await.unwrap()).await == expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_stops_reading_stops_the_sender_and_one_that_leaves_frees_it() {
    for it in both().await {
        for (size, sent_max) in [(1, 3 * 1024), (100_000, 17)] {
            it.sent.store(0, SeqCst);
            let mut stream = it.feed.count(u32::MAX, size).await.unwrap();
            stream.next().await.unwrap().unwrap();
            sleep(Duration::from_secs(3600)).await;
            assert!(it.sent.load(SeqCst) <= sent_max, "{:?}", it.sent);
            stream.next().await.unwrap().unwrap();
            drop(stream);
            assert_eq!(it.feed.ping().await, Ok(()));
        }
        if let Some(bridge) = it.bridge {
            let [_was_used, is_needed] = [(); 2].map(|()| bridge.is_needed(&it.host));
            assert!(!is_needed, "the host has forgotten both streams");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_is_the_last_item_and_the_actor_keeps_running() {
    for it in both().await {
        let failed = |text: &str| vec![Ok(1), Err(StreamError::Failed(text.to_owned()))];
        assert_eq!(all(it.feed.fail(false).await.unwrap()).await, failed("cannot read: no disk"));
        assert_eq!(all(it.feed.in_task(true).await.unwrap()).await, failed(UNFINISHED));
        assert_eq!(all(it.feed.in_task(false).await.unwrap()).await, [Ok(1)]);
    }
}

// promise: stream.end
#[tokio::test(start_paused = true)]
async fn every_open_stream_reports_the_exit_of_its_actor() {
    for way in ["panic", "stop", "kill"] {
        for it in both().await {
            let mut streams =
                vec![it.feed.keep().await.unwrap(), it.feed.in_task(false).await.unwrap()];
            let exit = it.reader.monitor(&it.feed);
            match way {
                "panic" => streams.push(it.feed.fail(true).await.unwrap()),
                "stop" => it.reader.stop(&it.feed, ExitReason::Normal),
                _ => {
                    streams.push(it.feed.until_closed().await.unwrap());
                    it.reader.kill(&it.feed);
                }
            }
            let down = Err(CallError::Down(exit.await.reason).into());
            for stream in streams {
                assert_eq!(all(stream).await.last(), Some(&down), "{way}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_lets_a_stream_finish() {
    for it in both().await {
        let stream = it.feed.in_task(false).await.unwrap();
        let drained = it.reader.drain(&it.feed, Duration::from_secs(90));
        assert_eq!(tokio::join!(drained, all(stream)), (ExitReason::Shutdown, vec![Ok(1)]));
    }
}

#[tokio::test(start_paused = true)]
async fn the_drain_of_a_node_waits_for_a_slow_reader_but_not_for_one_that_has_left() {
    let mut parts = parts("b@h", 1);
    parts.drain_within(Duration::from_secs(30));
    let (reader, host) = (node("a@h"), parts.start());
    let _bridge = Bridge::between(&reader, &host);
    let feed: Pid<Feed> = reader.pid(host.spawn::<Feed>(Arc::default()).await.unwrap().any());
    drop(feed.keep().await.unwrap());
    let unread = feed.count(3, 0).await.unwrap();
    let shutdown = tokio::spawn(async move { host.shutdown().await });
    sleep(Duration::from_secs(5)).await;
    assert!(!shutdown.is_finished());
    assert_eq!(all(unread).await, vec![Ok(vec![]); 3]);
    sleep(Duration::from_secs(5)).await;
    assert!(shutdown.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_ends_both_sides_even_if_another_replaces_it() {
    let it = setup(true).await;
    let (waiting, unread) = (it.feed.keep().await.unwrap(), it.feed.until_closed().await.unwrap());
    let waiting = tokio::spawn(all(waiting));
    sleep(Duration::from_secs(1)).await;
    it.bridge.unwrap().cut();
    let lost = [Err(CallError::NoConnection(it.host.name().clone()).into())];
    assert_eq!(waiting.await.unwrap(), lost);
    let _bridge = Bridge::between(&it.reader, &it.host);
    assert_eq!(all(unread).await, lost);
    assert_eq!((it.feed.ping().await, it.sent.load(SeqCst)), (Ok(()), 1));
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_opening_times_out_is_closed() {
    let it = setup(true).await;
    let bridge = it.bridge.unwrap();
    bridge.hold(&it.host);
    assert_eq!(it.feed.until_closed().await.unwrap_err(), CallError::Timeout);
    bridge.release(&it.host);
    assert_eq!((it.feed.ping().await, it.sent.load(SeqCst)), (Ok(()), 1));
}

#[tokio::test(start_paused = true)]
async fn an_item_that_cannot_be_sent_fails_the_stream() {
    let it = setup(true).await;
    let items = all(it.feed.evens().await.unwrap()).await;
    assert!(
        matches!(&items[..], [Ok(Even(2)), Err(StreamError::Call(CallError::BadMessage(_)))]),
        "{items:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn owned_items_that_their_method_drops_unfinished_fail_the_stream() {
    for it in both().await {
        for (fails, text) in [(false, UNFINISHED), (true, "too slow")] {
            let items = all(it.feed.time_out(fails).await.unwrap()).await;
            assert_eq!(items, [Ok(1), Err(StreamError::Failed(text.to_owned()))]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_sees_the_error_of_a_method_whose_task_keeps_sending() {
    for it in both().await {
        let mut stream = it.feed.deny().await.unwrap();
        let mut last = None;
        for _ in 0..100 {
            sleep(Duration::from_millis(1)).await;
            last = stream.next().await.or(last);
        }
        assert_eq!(last, Some(Err(StreamError::Failed("denied".to_owned()))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_batch_waits_for_room_in_a_full_lane() {
    let it = setup(true).await;
    let bridge = it.bridge.unwrap();
    bridge.set_congested(&it.host, true);
    let mut stream = it.feed.count(2, 1).await.unwrap();
    timeout(Duration::from_secs(10), stream.next()).await.unwrap_err();
    bridge.set_congested(&it.host, false);
    assert_eq!(all(stream).await, [Ok(vec![0]), Ok(vec![1])]);
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_skips_a_slow_reader_and_keeps_one_that_follows_its_bursts() {
    for is_remote in [false, true] {
        let nodes = setup(is_remote).await;
        let slow = nodes.feed.keep().await.unwrap();
        let mut quick = nodes.feed.keep().await.unwrap();
        for burst in [0..600, 600..1200] {
            burst.clone().for_each(|number| nodes.feed.broadcast(number).unwrap());
            for number in burst {
                assert_eq!(quick.next().await, Some(Ok(number)));
            }
        }

        let end = Err(StreamError::Failed(SendItemError::Full.to_string()));
        assert_eq!(all(slow).await, Vec::from_iter((0..1024).map(Ok).chain([end])));
    }
}

/// Has no handler for the end of its stream.
struct Unaware;

#[actor(crate = starlings_runtime)]
impl Unaware {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.stream(ItemStream::<u32>::from_iter([]));
        cx.task(async {});
        Self
    }
}

#[tokio::test(start_paused = true)]
async fn the_unhandled_end_of_a_stream_causes_a_warning_and_that_of_a_task_does_not() {
    let log = Log::default();
    let _listening = log.listen();
    node("a@h").spawn::<Unaware>(()).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    let lines = lines_containing(&log, "WARN");
    assert!(matches!(&lines[..], [line] if line.contains("a stream has ended")), "{lines:#?}");
}

/// Has no handler for `Result<u32, StreamError>`.
struct Mistaken(bool);

#[actor(crate = starlings_runtime)]
impl Mistaken {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.stream((0..3).collect::<ItemStream<u32>>());
        Self(false)
    }

    #[info]
    fn item(&self, _: u32) {}

    #[info]
    fn done(&mut self, _: starlings_runtime::TaskDone<()>) {
        self.0 = true;
    }

    #[call]
    fn is_done(&self) -> bool {
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_items_have_no_handler_causes_one_warning_that_names_their_type() {
    let log = Log::default();
    let _listening = log.listen();
    let reader = node("a@h").spawn::<Mistaken>(()).await.unwrap();
    eventually("the end of the stream", async || reader.is_done().await.unwrap()).await;
    let lines = lines_containing(&log, "no handler for the items of a stream");
    let [line] = &lines[..] else { panic!("{lines:#?}") };
    assert!(line.starts_with("WARN") && line.contains("Result<u32, "), "{line}");
}
