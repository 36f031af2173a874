//! Starlings, through its public API.

pub mod cache;
pub mod durable;
pub mod feature_costs;
mod files;
mod handoff;
pub mod hosted;
mod keyed;
pub mod large_tables;
mod mesh;
mod monitors;
mod observer;
mod persist;
pub mod queues;
pub mod registry;
pub mod remote;
mod supervision;
pub mod tables;
mod timers;

use std::time::{Duration, Instant};

use starlings::prelude::*;

use super::{Subject, bytes_each, not_measured, resident_bytes};
use crate::child::{self, check, rate};
use crate::workload::Bench;

/// The timeout for a call that is queued behind the messages of a whole run.
const PATIENCE: Duration = Duration::from_secs(100);

struct Counter(u64);

#[actor]
impl Counter {
    fn init() -> Self {
        Self(0)
    }
    #[cast]
    fn add(&mut self, k: u64) {
        self.0 += k;
    }
    #[call]
    fn get(&self) -> u64 {
        self.0
    }
}

pub fn measure(bench: Bench, count: u64) -> child::Result<f64> {
    match bench {
        Bench::LocalCast => child::run(cast(count)),
        Bench::LocalCall => child::run(call(count)),
        Bench::SpawnBytes => child::run(spawn_bytes(count)),
        Bench::TimersSet => child::run(timers::set(count)),
        Bench::TimersFire => child::run(timers::fire(count)),
        Bench::SupervisorRestart => child::run(supervision::restart(count)),
        Bench::SupervisorChildren => child::run(supervision::children(count)),
        Bench::KeyedStart => child::run(async move {
            let node = node().await?;
            keyed::start(&node, node.name(), count).await
        }),
        Bench::Mesh => child::run(mesh::start(count)),
        Bench::MeshIdle => child::run(mesh::idle(count)),
        Bench::ObserverList => child::run(observer::list(count)),
        Bench::ObserverIdle => child::run(observer::cores(count, false)),
        Bench::ObserverOpen => child::run(observer::cores(count, true)),
        _ => not_measured(Subject::Starlings, bench),
    }
}

async fn node() -> child::Result<Node> {
    let builder = Node::builder("bench@localhost").function(keyed::declare);
    observer::if_wanted(builder.start().await?).await
}

/// Spawns a counter whose mailbox holds `count` messages and the call that follows them.
async fn counter(node: &Node, count: u64) -> child::Result<Pid<Counter>> {
    let room = usize::try_from(count)? + 1;
    Ok(node.spawn::<Counter>(()).capacity(room).await?)
}

async fn cast(count: u64) -> child::Result<f64> {
    let node = node().await?;
    let counter = counter(&node, count).await?;
    let start = Instant::now();
    for _ in 0..count {
        counter.add(1)?;
    }
    let sum = counter.get().timeout(PATIENCE).await?;
    let rate = rate(count, start);
    check("the sum", sum, count)?;
    Ok(rate)
}

async fn call(count: u64) -> child::Result<f64> {
    let node = node().await?;
    let counter = counter(&node, 1).await?;
    counter.add(1)?;
    let start = Instant::now();
    let mut sum = 0;
    for _ in 0..count {
        sum += counter.get().await?;
    }
    let rate = rate(count, start);
    check("the sum", sum, count)?;
    Ok(rate)
}

async fn spawn_bytes(count: u64) -> child::Result<f64> {
    let node = node().await?;
    let mut counters = Vec::with_capacity(usize::try_from(count)?);
    let before = resident_bytes()?;
    let mut sum = 0;
    for _ in 0..count {
        let counter = node.spawn::<Counter>(()).await?;
        sum += counter.get().await? + 1;
        counters.push(counter);
    }
    check("the answers", sum, count)?;
    bytes_each(before, count)
}
