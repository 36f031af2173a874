//! Measures the latency of calls to a remote actor, first alone and then while large messages go to another actor on the
//! same node. All Rust subjects share this code.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::child::{Result, SMALL_BYTES, check, payload, rate, weight};
use crate::cost::Meter;
use crate::figure::Figure;

/// The size of each large message in `latency_under_bulk`.
pub const BULK_BYTES: u32 = 100_000_000;

/// The calls stop after this many seconds, even if not all have been made.
pub const CALLING_SECONDS_MAX: u64 = 10;

/// The two actors on the other node.
pub trait Actors: Send + Sync + 'static {
    /// Calls the first actor for its sum. That actor has received one small payload.
    fn call(&self) -> impl Future<Output = Result<u64>> + Send;

    /// Sends the second actor a payload of [`BULK_BYTES`], and waits if too much is in flight.
    fn send(&self) -> impl Future<Output = Result<()>> + Send;

    /// Returns the second actor's sum, once it has received everything that was sent.
    fn sum_of_bulk(&self) -> impl Future<Output = Result<u64>> + Send;
}

/// Returns the ratio of the p99 latency under bulk traffic to the p99 without it. The secondary metrics are both p99
/// values, the highest latency under bulk traffic, and the bulk throughput, since calls are also fast if the bulk stalls.
/// The cost of the calls includes the cost of the bulk traffic.
pub async fn latency(actors: impl Actors, server: u32, count: u64) -> Result<Figure> {
    let actors = Arc::new(actors);
    let alone = call(&*actors, count).await?.p99;
    let stop = Arc::new(AtomicBool::new(false));
    let (going, goes) = oneshot::channel();
    let start = Instant::now();
    let sender = tokio::spawn(send(actors.clone(), going, stop.clone()));
    if goes.await.is_err() {
        sender.await??;
        return Err("the bulk did not begin".into());
    }
    let meter = Meter::start(server)?;
    let under = call(&*actors, count).await?;
    let figure = meter.stop(Figure::from(under.p99 / alone), under.count)?;
    stop.store(true, Ordering::Relaxed);
    let (sent, sum) = sender.await??;
    let bulk_rate = rate(sent * u64::from(BULK_BYTES), start);
    check("the sum", sum, sent * weight(&payload(BULK_BYTES)))?;
    let figure = figure
        .beside("p99_alone_us", alone)
        .beside("p99_bulk_us", under.p99)
        .beside("max_bulk_us", under.max);
    Ok(figure.beside("bulk_mb_per_s", bulk_rate / 1e6))
}

/// Sends large messages until it is told to stop, and returns their number and their sum. This task must ask for the sum
/// itself, because messages are ordered only for each sender.
async fn send(
    actors: Arc<impl Actors>,
    going: oneshot::Sender<()>,
    stop: Arc<AtomicBool>,
) -> Result<(u64, u64)> {
    actors.send().await?;
    let mut sent = 1;
    going.send(()).map_err(|()| "nobody waits")?;
    while !stop.load(Ordering::Relaxed) {
        actors.send().await?;
        sent += 1;
    }
    Ok((sent, actors.sum_of_bulk().await?))
}

/// The number of calls, and their latencies in microseconds.
struct Calls {
    count: u64,
    p99: f64,
    max: f64,
}

/// Makes sequential calls, and measures their latencies.
async fn call(actors: &impl Actors, count: u64) -> Result<Calls> {
    let expected = weight(&payload(SMALL_BYTES));
    let mut took = Vec::with_capacity(usize::try_from(count)?);
    let begun = Instant::now();
    let until = Duration::from_secs(CALLING_SECONDS_MAX);
    while (took.len() as u64) < count && begun.elapsed() < until {
        let start = Instant::now();
        let sum = actors.call().await?;
        took.push(start.elapsed());
        check("the answer", sum, expected)?;
    }
    took.sort_unstable();
    let at = |index: usize| {
        let took = took.get(index).ok_or("no calls")?;
        Result::Ok(took.as_secs_f64() * 1e6)
    };
    Ok(Calls {
        count: took.len() as u64,
        p99: at(took.len() * 99 / 100)?,
        max: at(took.len().saturating_sub(1))?,
    })
}
