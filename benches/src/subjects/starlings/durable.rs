//! The workloads that are compared with etcd, on three voters with files in three processes.

use std::time::{Duration, Instant};

use starlings::prelude::*;
use tokio::task::JoinSet;

use super::PATIENCE;
use super::files::with_voters;
use super::tables::VOTERS;
use crate::child::{self, check, rate};
use crate::figure::Figure;
use crate::subjects::durable::{HOT_CALLERS, LOCK, handovers, results, total};
use crate::subjects::{Subject, not_measured};
use crate::workload::Bench;

const COUNTERS: &str = "counters";
const HOT_KEY: u64 = 0;

/// The key is the number of a caller, and the number of its put.
type Rows = Table<(u64, u64), String>;

pub fn measure(bench: Bench, time_ms: u64) -> child::Result<Figure> {
    match bench {
        Bench::DurablePut {
            callers,
            value_bytes,
        } => with_voters(move |node| puts(node, callers, value_bytes, time_ms)),
        Bench::LockHandover => with_voters(move |node| lock_handover(node, time_ms)),
        Bench::HotRowUpdate => with_voters(move |node| hot_row(node, false, time_ms)),
        Bench::HotRowAdd => with_voters(move |node| hot_row(node, true, time_ms)),
        _ => not_measured(Subject::Starlings, bench),
    }
}

/// Acquires and releases the lock in a loop, and returns the versions of the fencing tokens.
#[remote(name = "benches.contend")]
pub async fn contend(node: &Node, time_ms: u64) -> Result<Vec<u64>, TableError> {
    let end = Instant::now() + Duration::from_millis(time_ms);
    let mut versions = Vec::new();
    while Instant::now() < end {
        let lock = node.lock([LOCK]).await?;
        versions.push(lock.token().version);
        lock.unlock().await?;
    }
    Ok(versions)
}

/// Runs the callers of the hot row that belong to the voter with this index, and returns the number of their increments.
#[remote(name = "benches.increment_row")]
pub async fn increment_row(
    node: &Node,
    voter: usize,
    uses_add: bool,
    time_ms: u64,
) -> Result<u64, TableError> {
    let table = node.open_table::<u64, i64>(COUNTERS).await?;
    let end = Instant::now() + Duration::from_millis(time_ms);
    let mut tasks = JoinSet::new();
    for _ in (voter..HOT_CALLERS).step_by(VOTERS.len()) {
        tasks.spawn(increment_until(table.clone(), uses_add, end));
    }
    total(tasks).await
}

async fn puts(node: Node, callers: u64, value_bytes: usize, time_ms: u64) -> child::Result<Figure> {
    let table: Rows = node.open_table("rows").await?;
    let value = "7".repeat(value_bytes);
    // A warm-up, which the first caller overwrites.
    table.put(&(0_u64, 0_u64), &value).await?;
    check_follows(&node)?;

    let start = Instant::now();
    let end = start + Duration::from_millis(time_ms);
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        tasks.spawn(put_until(table.clone(), caller, value.clone(), end));
    }
    let count = total(tasks).await?;
    let rate = rate(count, start);
    check_follows(&node)?;
    let stored = table.fresh().await?.stats().rows;
    check("the rows", stored as u64, count)?;
    Ok(rate.into())
}

fn check_follows(node: &Node) -> child::Result<()> {
    let leads = node.tables().voters().leader.as_ref() == Some(node.name());
    check("whether the callers' node leads", leads, false)
}

async fn put_until(
    table: Rows,
    caller: u64,
    value: String,
    end: Instant,
) -> Result<u64, TableError> {
    let mut count = 0_u64;
    while Instant::now() < end {
        table.put(&(caller, count), &value).await?;
        count += 1;
    }
    Ok(count)
}

async fn lock_handover(node: Node, time_ms: u64) -> child::Result<Figure> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for name in VOTERS {
        let place: NodeId = name.parse()?;
        let run = node.on(&place).run(contend, time_ms).timeout(PATIENCE);
        tasks.spawn(async move { child::Result::Ok(run.await??) });
    }
    let versions = results(tasks).await?;
    handovers(&versions, start.elapsed())
}

async fn hot_row(node: Node, uses_add: bool, time_ms: u64) -> child::Result<Figure> {
    let table = node.open_table::<u64, i64>(COUNTERS).await?;
    table.put(&HOT_KEY, &0).await?;
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for (voter, name) in VOTERS.into_iter().enumerate() {
        let place: NodeId = name.parse()?;
        let args = (voter, uses_add, time_ms);
        let run = node.on(&place).run(increment_row, args).timeout(PATIENCE);
        tasks.spawn(async move { child::Result::Ok(run.await??) });
    }
    let count = total(tasks).await?;
    let rate = rate(count, start);
    let stored = table.fetch(&HOT_KEY).await?.unwrap_or(0);
    check("the counter", stored, i64::try_from(count)?)?;
    Ok(rate.into())
}

async fn increment_until(
    table: Table<u64, i64>,
    uses_add: bool,
    end: Instant,
) -> Result<u64, TableError> {
    let mut count = 0;
    while Instant::now() < end {
        if uses_add {
            table.add(&HOT_KEY, 1).await?;
        } else {
            table
                .update(&HOT_KEY, |old| Some(old.unwrap_or(0) + 1))
                .await?;
        }
        count += 1;
    }
    Ok(count)
}
