//! The baseline: a task and a channel in place of an actor, and a socket in place of a node.

mod entries;
mod reads;
mod sorted;
pub mod tcp;
mod timers;

use std::time::Instant;

use tokio::sync::{mpsc, oneshot};

use super::{Subject, bytes_each, not_measured, resident_bytes};
use crate::child::{self, check, rate};
use crate::workload::Bench;

enum Message {
    Add(u64),
    Get(oneshot::Sender<u64>),
}

type Counter = mpsc::UnboundedSender<Message>;

fn counter() -> Counter {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        let mut sum = 0;
        while let Some(message) = receiver.recv().await {
            match message {
                Message::Add(k) => sum += k,
                // The caller may be gone.
                Message::Get(reply) => drop(reply.send(sum)),
            }
        }
    });
    sender
}

async fn get(counter: &Counter) -> child::Result<u64> {
    let (reply, answer) = oneshot::channel();
    counter.send(Message::Get(reply))?;
    Ok(answer.await?)
}

pub fn measure(bench: Bench, count: u64) -> child::Result<f64> {
    match bench {
        Bench::LocalCast => child::run(cast(count)),
        Bench::LocalCall => child::run(call(count)),
        Bench::SpawnBytes => child::run(spawn_bytes(count)),
        Bench::TimersSet => child::run(timers::set(count)),
        Bench::TimersFire => child::run(timers::fire(count)),
        Bench::GroupMembers => reads::clones(),
        Bench::NameWhereis => reads::lookups(count),
        Bench::TableGet | Bench::TablePut | Bench::TableLoad | Bench::TableRange => {
            sorted::measure(bench, count)
        }
        Bench::CachePut => entries::put(count),
        Bench::CacheGet => entries::get(count),
        Bench::CacheBootstrap => child::run(entries::copy(count)),
        _ => not_measured(Subject::Tokio, bench),
    }
}

async fn cast(count: u64) -> child::Result<f64> {
    let counter = counter();
    let start = Instant::now();
    for _ in 0..count {
        counter.send(Message::Add(1))?;
    }
    let sum = get(&counter).await?;
    let rate = rate(count, start);
    check("the sum", sum, count)?;
    Ok(rate)
}

async fn call(count: u64) -> child::Result<f64> {
    let counter = counter();
    counter.send(Message::Add(1))?;
    let start = Instant::now();
    let mut sum = 0;
    for _ in 0..count {
        sum += get(&counter).await?;
    }
    let rate = rate(count, start);
    check("the sum", sum, count)?;
    Ok(rate)
}

async fn spawn_bytes(count: u64) -> child::Result<f64> {
    let mut counters = Vec::with_capacity(usize::try_from(count)?);
    let before = resident_bytes()?;
    let mut sum = 0;
    for _ in 0..count {
        let counter = counter();
        sum += get(&counter).await? + 1;
        counters.push(counter);
    }
    check("the answers", sum, count)?;
    bytes_each(before, count)
}
