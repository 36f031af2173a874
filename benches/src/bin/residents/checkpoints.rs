//! Compares confirmed checkpoints with the commits of durable actors, and checkpoints among 5,000 and 50,000 residents.
//!
//! It fails if a change is lost or made twice, or if a checkpoint among 50,000 costs more than twice as much processor
//! time as one among 5,000.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use starlings::prelude::*;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::Fallible;
use crate::actors::{
    DurableCounter, DurableCounterMethods as _, ResidentCounter, ResidentCounterMethods as _,
};
use crate::cluster::{Cluster, KIND, Subject};
use crate::folder::Folder;

const ROUNDS: usize = 5;
const ROUND_TIME: Duration = Duration::from_secs(1);
const CALLERS: u64 = 256;

/// A cluster with counters, whose callers take the keys in turn.
struct Counters {
    label: &'static str,
    cluster: Cluster,
    target: Arc<Target>,
}

/// What the callers share.
struct Target {
    node: Node,
    is_durable: bool,
    key_count: u64,
    call_count: AtomicU64,
}

/// One workload, and its figure from each round.
struct Row<'a> {
    counters: &'a Counters,
    callers: u64,
    calls_per_second: Vec<f64>,
    cpu_micros_per_call: Vec<f64>,
}

pub async fn run() -> Fallible {
    compare_with_durable_actors().await?;
    compare_sizes().await
}

async fn compare_with_durable_actors() -> Fallible {
    let folder = Folder::create()?;
    let on_files = Subject::DurableOnFiles(folder.path().to_owned());
    let subjects = [
        Counters::start("checkpoints", Subject::Checkpoints, 1_000).await?,
        Counters::start("durable, on files", on_files, 1_000).await?,
        Counters::start("durable, in memory", Subject::DurableInMemory, 1_000).await?,
    ];

    for callers in [1, CALLERS] {
        let mut rows = subjects
            .each_ref()
            .map(|counters| Row::new(counters, callers));
        measure_in_turn(&mut rows).await?;

        let [checkpoints, on_files, in_memory] = rows.map(|row| median(&row.calls_per_second));
        println!(
            "checkpoints reach {:.2} times the rate of durable actors on files, and {:.2} times that in memory",
            checkpoints / on_files,
            checkpoints / in_memory,
        );
    }

    for counters in subjects {
        counters.verify_and_stop().await?;
    }
    Ok(())
}

async fn compare_sizes() -> Fallible {
    let few = Counters::start("checkpoints", Subject::Checkpoints, 5_000).await?;
    let many = Counters::start("checkpoints", Subject::Checkpoints, 50_000).await?;

    let mut rows = [Row::new(&few, CALLERS), Row::new(&many, CALLERS)];
    measure_in_turn(&mut rows).await?;
    let [among_few, among_many] = rows.map(|row| median(&row.cpu_micros_per_call));
    let ratio = among_many / among_few;
    println!("a checkpoint among 50,000 costs {ratio:.2} times as much as one among 5,000");

    few.verify_and_stop().await?;
    many.verify_and_stop().await?;
    if ratio > 2.0 {
        return Err("the ratio must be at most 2".into());
    }
    Ok(())
}

/// The rows alternate, so that other load on the machine affects them alike.
async fn measure_in_turn(rows: &mut [Row<'_>]) -> Fallible {
    for _ in 0..ROUNDS {
        for row in rows.iter_mut() {
            row.measure().await?;
        }
    }

    for row in rows {
        println!(
            "{}, {} keys, {} callers: {:.0} calls/s {:.0?}, {:.1} µs of processor time per call {:.1?}",
            row.counters.label,
            row.counters.target.key_count,
            row.callers,
            median(&row.calls_per_second),
            row.calls_per_second,
            median(&row.cpu_micros_per_call),
            row.cpu_micros_per_call,
        );
    }
    Ok(())
}

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

impl<'a> Row<'a> {
    fn new(counters: &'a Counters, callers: u64) -> Self {
        Self {
            counters,
            callers,
            calls_per_second: Vec::new(),
            cpu_micros_per_call: Vec::new(),
        }
    }

    async fn measure(&mut self) -> Fallible {
        let Counters {
            cluster, target, ..
        } = self.counters;
        let cpu_before = cluster.processor_time().await?;
        let began = Instant::now();

        let counts = by_all(self.callers, |_| {
            let target = Arc::clone(target);
            async move {
                let mut count = 0;
                while began.elapsed() < ROUND_TIME {
                    Arc::clone(&target).add_to_next().await?;
                    count += 1;
                }
                Ok(count)
            }
        });
        let calls = counts.await? as f64;

        let rate = calls / began.elapsed().as_secs_f64();
        let cpu = cluster.processor_time().await? - cpu_before;
        self.calls_per_second.push(rate);
        self.cpu_micros_per_call
            .push(cpu.as_secs_f64() * 1e6 / calls);
        Ok(())
    }
}

impl Counters {
    /// Returns once every counter runs, and has made one change.
    async fn start(label: &'static str, subject: Subject, key_count: u64) -> Fallible<Self> {
        let cluster = Cluster::start(&subject).await?;
        let target = Arc::new(Target {
            node: cluster.client.clone(),
            is_durable: !matches!(subject, Subject::Checkpoints),
            key_count,
            call_count: AtomicU64::new(key_count),
        });

        sum_over_keys(&target, Target::start).await?;
        Ok(Self {
            label,
            cluster,
            target,
        })
    }

    async fn verify_and_stop(self) -> Fallible {
        let sum = sum_over_keys(&self.target, Target::add).await?;
        let expected = self.target.call_count.load(Relaxed) + self.target.key_count;
        if sum != expected {
            return Err(format!("{}: counted {sum} of {expected} calls", self.label).into());
        }

        self.cluster.client.shutdown().await;
        Ok(())
    }
}

impl Target {
    async fn start(self: Arc<Self>, key: String) -> Fallible<u64> {
        if !self.is_durable {
            self.node
                .keyed::<ResidentCounter>(KIND)
                .start(&key, ())
                .await?;
        }
        self.add(key).await
    }

    async fn add_to_next(self: Arc<Self>) -> Fallible<u64> {
        let key = self.call_count.fetch_add(1, Relaxed) % self.key_count;
        self.add(key.to_string()).await
    }

    /// Returns the counter's new value.
    async fn add(self: Arc<Self>, key: String) -> Fallible<u64> {
        if self.is_durable {
            let counter = self.node.keyed::<DurableCounter>(KIND).via(key);
            Ok(counter.call(|counter| counter.add()).await?)
        } else {
            let counter = self.node.keyed::<ResidentCounter>(KIND).via(key);
            Ok(counter.call(|counter| counter.add()).await??)
        }
    }
}

async fn sum_over_keys<F>(target: &Arc<Target>, act: fn(Arc<Target>, String) -> F) -> Fallible<u64>
where
    F: Future<Output = Fallible<u64>> + Send + 'static,
{
    by_all(CALLERS, |first| {
        let target = Arc::clone(target);
        async move {
            let mut sum = 0;
            for key in (first..target.key_count).step_by(CALLERS as usize) {
                sum += act(Arc::clone(&target), key.to_string()).await?;
            }
            Ok(sum)
        }
    })
    .await
}

/// Runs each caller in a task, and returns the sum of their results.
async fn by_all<F>(callers: u64, caller: impl FnMut(u64) -> F) -> Fallible<u64>
where
    F: Future<Output = Fallible<u64>> + Send + 'static,
{
    let tasks: JoinSet<_> = (0..callers).map(caller).collect();
    tasks.join_all().await.into_iter().sum()
}
