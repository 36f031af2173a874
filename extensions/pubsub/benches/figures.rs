//! Measures topics and presence: `cargo bench -p starlings-pubsub --bench figures`.
//!
//! Add `-- NAME` to run one of `fanout`, `topics`, `throughput`, `stalled` and `presence`, or `-- small` to try all at a
//! hundredth of their size. Each runs in a process of its own, and `topics` reads its memory from Linux's `/proc`.

use std::error::Error;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use starlings::prelude::*;
use starlings_pubsub::Subscription;
use starlings_pubsub::prelude::*;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

const WORKLOADS: [&str; 5] = ["fanout", "topics", "throughput", "stalled", "presence"];

/// How many events a publisher sends between two acknowledgements. A round fits into a ring.
const ROUND: usize = 500;

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Fallible {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let has = |word: &str| arguments.iter().any(|it| it == word);
    let size = if has("small") { 1000 } else { 100_000 };
    if let Some(address) = arguments.iter().find_map(|it| it.strip_prefix("--publish-to=")) {
        return publish_to(address, 20 * size).await;
    }
    match WORKLOADS.into_iter().find(|name| has(name)) {
        Some("fanout") => {
            tokio::spawn(async move { fanout(size).await.map_err(|it| it.to_string()) }).await??;
        }
        Some("topics") => topics(size).await?,
        Some("throughput") => throughput(20 * size, &arguments).await?,
        Some("stalled") => stalled(20 * size).await?,
        Some(_) => presence(size).await?,
        // `cargo test --benches` passes neither.
        None if !has("--bench") && !has("small") => {}
        None => {
            for name in WORKLOADS {
                let status =
                    Command::new(std::env::current_exe()?).arg(name).args(&arguments).status()?;
                status.success().then_some(()).ok_or_else(|| format!("{name} has failed"))?;
            }
        }
    }
    Ok(())
}

async fn start(name: &str) -> Fallible<Node> {
    let builder = Node::builder(name).cookie("figures").listen("127.0.0.1:0").port_mapper(None);
    Ok(builder.start().await?)
}

async fn pair() -> Fallible<[Node; 2]> {
    let a = start("a@localhost").await?;
    let b = start("b@localhost").await?;
    b.connect(a.name(), a.address().as_deref()).await?;
    Ok([a, b])
}

fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    times.sort();
    times.get(times.len() * percent / 100).copied().unwrap_or_default()
}

/// One topic with many subscribers, while another topic measures its latency.
async fn fanout(subscribers: usize) -> Fallible {
    let node = start("a@localhost").await?;
    let (topic, other) = (node.topic::<u8>("large")?, node.topic::<u8>("other")?);
    let received = Arc::new(AtomicUsize::new(0));
    for _ in 0..subscribers {
        let (mut events, received) = (topic.subscribe()?, Arc::clone(&received));
        tokio::spawn(async move {
            while events.next().await.is_some() {
                received.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    let mut echoes = other.subscribe()?;
    let (mut publishing, mut reaching, mut latencies) = (Vec::new(), Vec::new(), Vec::new());
    for round in 1..=20 {
        sleep(Duration::from_millis(100)).await;
        let began = Instant::now();
        topic.publish(0)?;
        publishing.push(began.elapsed());
        while received.load(Ordering::Relaxed) < round * subscribers {
            let sent = Instant::now();
            // Polled first, so that the subscriber has to be woken like any other.
            let (_, published) = tokio::join!(biased; echoes.next(), async { other.publish(0) });
            published?;
            latencies.push(sent.elapsed());
        }
        reaching.push(began.elapsed());
    }
    println!(
        "fanout to {subscribers}: median publish {:?}, all reached after {:?}; p99 of another topic {:?}",
        percentile(&mut publishing, 50),
        percentile(&mut reaching, 50),
        percentile(&mut latencies, 99)
    );
    Ok(())
}

fn resident_bytes() -> Fallible<usize> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<usize>()? * 1024)
}

/// Many topics, each with two waiting subscribers on one node. Later rounds show that the memory is used again.
async fn topics(count: usize) -> Fallible {
    let [a, b] = pair().await?;
    drop(b.topic::<u8>("unused")?);
    let before = resident_bytes()?;
    for round in 1..=3 {
        let mut all = Vec::new();
        for number in 0..2 * count {
            let mut events = a.topic::<u8>(&format!("room:{}", number / 2))?.subscribe()?;
            let _ = futures_util::FutureExt::now_or_never(events.next());
            all.push(events);
        }
        all.last().ok_or("no topics")?.ready().await;
        let each = resident_bytes()?.saturating_sub(before) / count;
        drop(all);
        while b.report(b.name(), "topics").await?.total > 0 {
            sleep(Duration::from_millis(100)).await;
        }
        let left = a.report(a.name(), "topics").await?.total;
        println!(
            "{count} topics, round {round}: {each} bytes each on both nodes together; {left} left"
        );
    }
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

/// Events of 64 bytes from another process, which stays a bounded number of rounds ahead.
async fn throughput(count: usize, arguments: &[String]) -> Fallible {
    let node = start("a@localhost").await?;
    let (mut events, rounds) = (node.topic::<Bytes>("data")?.subscribe()?, node.topic("rounds")?);
    let to = format!("--publish-to={}", node.address().ok_or("no address")?);
    let mut publisher = Command::new(std::env::current_exe()?)
        .arg(to)
        .args(arguments)
        .stdin(Stdio::null())
        .spawn()?;
    read(&mut events, 1, || {}).await;
    let began = Instant::now();
    let missed = read(&mut events, count, || drop(rounds.publish(()))).await;
    let rate = (count - missed) as f64 / began.elapsed().as_secs_f64();
    println!(
        "between two processes: {rate:.0} events received a second; {missed} of {count} missed"
    );
    publisher.kill()?;
    publisher.wait()?;
    Ok(())
}

async fn publish_to(address: &str, count: usize) -> Fallible {
    const ROUNDS_AHEAD: usize = 16;
    let node = start("b@localhost").await?;
    node.connect(&"a@localhost".parse()?, Some(address)).await?;
    let (topic, mut rounds) =
        (node.topic::<Bytes>("data")?, node.topic::<()>("rounds")?.subscribe()?);
    rounds.ready().await;
    let event = Bytes::from(vec![0; 64]);
    topic.publish(event.clone())?;
    for round in 0..count / ROUND + ROUNDS_AHEAD {
        if round >= ROUNDS_AHEAD {
            rounds.next().await;
        }
        if round < count / ROUND {
            (0..ROUND).try_for_each(|_| topic.publish(event.clone()))?;
        }
    }
    node.shutdown().await;
    Ok(())
}

/// The time for `count` local events, without and with a subscriber that does not read.
async fn stalled(count: usize) -> Fallible {
    let node = start("a@localhost").await?;
    let (topic, event) = (node.topic::<Bytes>("data")?, Bytes::from(vec![0; 64]));
    for has_stalled in [false, true, false, true] {
        let stalled = has_stalled.then(|| topic.subscribe()).transpose()?;
        let (mut events, round) = (topic.subscribe()?, Arc::new(Notify::new()));
        let done = Arc::clone(&round);
        let reader =
            tokio::spawn(async move { read(&mut events, count, || done.notify_one()).await });
        let began = Instant::now();
        for _ in 0..count / ROUND {
            (0..ROUND).try_for_each(|_| topic.publish(event.clone()))?;
            round.notified().await;
        }
        println!(
            "stalled subscriber: {has_stalled}; {:?}; the other missed {}",
            began.elapsed(),
            reader.await?
        );
        if let Some(mut events) = stalled {
            let missed = read(&mut events, count, || {}).await;
            println!("  the stalled one received {} and missed {missed}", count - missed);
        }
    }
    Ok(())
}

/// The time until another node lists all entries, and until they have gone again.
async fn presence(count: usize) -> Fallible {
    let [a, b] = pair().await?;
    let (room, copy) = (a.presence::<u32>("room")?, b.presence::<u32>("room")?);
    copy.ready().await;
    let reaches = async |len| {
        while copy.list().len() != len {
            sleep(Duration::from_millis(50)).await;
        }
    };
    let began = Instant::now();
    let track = |number| room.track(&format!("user:{number}"), &0);
    let _entries = (0..count).map(track).collect::<Result<Vec<_>, _>>()?;
    reaches(count).await;
    let (converged, began) = (began.elapsed(), Instant::now());
    a.shutdown().await;
    reaches(0).await;
    println!(
        "{count} presence entries: converged in {converged:?}, gone {:?} after a shutdown",
        began.elapsed()
    );
    Ok(())
}
