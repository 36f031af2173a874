//! How fast events reach their subscribers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use starlings::prelude::*;
use starlings_pubsub::Subscription;
use starlings_pubsub::prelude::*;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{EVENT_BYTES, start};
use crate::child::{Result, Server, check, payload, rate};
use crate::jobs::median;

const SUBSCRIBERS: usize = 100_000;

const EVENTS: usize = 2_000_000;

/// How many events a publisher sends between two confirmations. A round fits into a ring.
const ROUND: usize = 500;

fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    times.sort();
    times
        .get(times.len() * percent / 100)
        .copied()
        .unwrap_or_default()
}

/// One topic with many subscribers, while another topic measures its latency.
pub async fn wake() -> Result<()> {
    let node = start("a@localhost").await?;
    let (topic, other) = (node.topic::<u8>("large")?, node.topic::<u8>("other")?);
    let unused = node.topic::<u8>("unused")?;
    let received = Arc::new(AtomicUsize::new(0));
    for _ in 0..SUBSCRIBERS {
        let (mut events, received) = (topic.subscribe()?, Arc::clone(&received));
        tokio::spawn(async move {
            while events.next().await.is_some() {
                received.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    let mut echoes = other.subscribe()?;
    let (mut publishing, mut reaching, mut latencies) = (Vec::new(), Vec::new(), Vec::new());
    let mut first_publishing = Vec::new();
    for round in 1..=20 {
        sleep(Duration::from_millis(100)).await;
        // After the pause, the processor's caches are cold, so the first call is slow even without a subscriber.
        let began = Instant::now();
        unused.publish(0)?;
        first_publishing.push(began.elapsed());
        let began = Instant::now();
        topic.publish(0)?;
        publishing.push(began.elapsed());
        while received.load(Ordering::Relaxed) < round * SUBSCRIBERS {
            let sent = Instant::now();
            // Polled first, so that the subscriber has to be woken like any other.
            let (_, published) = tokio::join!(biased; echoes.next(), async { other.publish(0) });
            published?;
            latencies.push(sent.elapsed());
        }
        reaching.push(began.elapsed());
    }
    println!(
        "wake {SUBSCRIBERS} subscribers: first publish after a pause {:?}, publish to them {:?}, all reached after {:?}; p99 of another topic {:?}",
        percentile(&mut first_publishing, 50),
        percentile(&mut publishing, 50),
        percentile(&mut reaching, 50),
        percentile(&mut latencies, 99)
    );
    Ok(())
}

/// Reads `count` events, calls `on_round` after each round, and returns how many were missed.
async fn read(events: &mut Subscription<Bytes>, count: usize, on_round: impl Fn()) -> usize {
    let (mut seen, mut missed, mut rounds) = (0, 0, 0);
    while seen < count {
        match events.next().await {
            Some(TopicEvent::Published(_)) => seen += 1,
            Some(TopicEvent::Missed(gap)) => {
                let count = gap.count().and_then(|it| it.try_into().ok()).unwrap_or(0);
                (seen, missed) = (seen + count, missed + count);
            }
            None => break,
        }
        while rounds < seen / ROUND {
            rounds += 1;
            on_round();
        }
    }
    missed
}

/// Events from another process, which stays a bounded number of rounds ahead.
pub async fn throughput() -> Result<()> {
    let node = start("a@localhost").await?;
    let mut events = node.topic::<Bytes>("data")?.subscribe()?;
    let rounds = node.topic("rounds")?;
    let address = node.address().ok_or("no address")?;
    let _publisher = Server::start_self(&["topics-process", "throughput", &address])?;
    read(&mut events, 1, || {}).await;
    let began = Instant::now();
    let missed = read(&mut events, EVENTS, || drop(rounds.publish(()))).await;
    let rate = rate((EVENTS - missed) as u64, began);
    println!("throughput: {rate:.0} events received a second; {missed} of {EVENTS} missed");
    Ok(())
}

pub async fn publish_to(address: String) -> Result<()> {
    const ROUNDS_AHEAD: usize = 16;
    let node = start("b@localhost").await?;
    node.connect(&"a@localhost".parse()?, Some(&address))
        .await?;
    let topic = node.topic::<Bytes>("data")?;
    let mut rounds = node.topic::<()>("rounds")?.subscribe()?;
    rounds.ready().await;
    println!("ready");
    let event = Bytes::from(payload(EVENT_BYTES));
    topic.publish(event.clone())?;
    for round in 0..EVENTS / ROUND {
        if round >= ROUNDS_AHEAD {
            rounds.next().await;
        }
        (0..ROUND).try_for_each(|_| topic.publish(event.clone()))?;
    }
    node.shutdown().await;
    Ok(())
}

/// Compares the time for local events without and with a subscriber that does not read, in alternating runs.
pub async fn stalled() -> Result<()> {
    const PAIRS: usize = 41;
    const COUNT: usize = EVENTS / 10;
    let node = start("a@localhost").await?;
    let topic = node.topic::<Bytes>("data")?;
    let mut ratios = Vec::new();
    for _ in 0..PAIRS {
        let without = time_to_deliver(&topic, COUNT).await?;
        let mut stalled = topic.subscribe()?;
        ratios.push(
            time_to_deliver(&topic, COUNT)
                .await?
                .div_duration_f64(without),
        );
        // This returns only if the received and the missed events add up.
        read(&mut stalled, COUNT, || {}).await;
    }
    let ratio = median(ratios).unwrap_or_default();
    println!("stalled: another subscriber takes {ratio:.3} times as long");
    Ok(())
}

async fn time_to_deliver(topic: &Topic<Bytes>, count: usize) -> Result<Duration> {
    let event = Bytes::from(payload(EVENT_BYTES));
    let mut events = topic.subscribe()?;
    let round = Arc::new(Notify::new());
    let done = Arc::clone(&round);
    let reader = tokio::spawn(async move { read(&mut events, count, || done.notify_one()).await });
    let began = Instant::now();
    for _ in 0..count / ROUND {
        (0..ROUND).try_for_each(|_| topic.publish(event.clone()))?;
        round.notified().await;
    }
    let time = began.elapsed();
    check("the number of missed events", reader.await?, 0)?;
    Ok(time)
}
