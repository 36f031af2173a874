//! etcd, if it is installed: three members in three processes, and the callers in this one.
//! Like Starlings, etcd appends to a write-ahead log, and syncs once for each save.
//!
//! `lock_handover` uses etcd's lock service, with one lease for each caller. etcd serves waiters in order, whereas
//! Starlings may grant the lock to the same node again, which counts only in `grants_per_s`. The callers of a hot row
//! all race in a compare-and-swap loop, whereas `update` queues the callers of each node.

mod client;
mod members;
mod protobuf;

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::durable::{HOT_CALLERS, LOCK, handovers, results, total};
use super::{Subject, not_measured};
use crate::child::{Result, check, rate};
use crate::figure::Figure;
use crate::folder::Folder;
use crate::workload::Bench;
use client::{Client, Swap};
use members::Members;

/// How many callers of `durable_put` share one HTTP/2 connection.
const CALLERS_PER_CONNECTION: u64 = 32;

/// How much longer than planned a measurement may take. It must fail before the harness kills this process, which would
/// leave the members running.
const OVERTIME_MAX: Duration = Duration::from_secs(60);

const HOT_KEY: &[u8] = b"hot";

pub fn measure(bench: Bench, time_ms: u64) -> Result<Figure> {
    let time = Duration::from_millis(time_ms);
    let folder = Folder::create()?;
    let members = Members::start(folder.path())?;
    let work = async {
        let clients = members.connect().await?;
        match bench {
            Bench::DurablePut {
                callers,
                value_bytes,
            } => puts(&clients, callers, value_bytes, time).await,
            Bench::LockHandover => lock_handover(&clients, time).await,
            Bench::HotRowUpdate | Bench::HotRowAdd => hot_row(&clients, time).await,
            _ => not_measured(Subject::Etcd, bench),
        }
    };
    // The client takes one thread, so that it leaves as much of the machine as possible to the members.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { tokio::time::timeout(time + OVERTIME_MAX, work).await? })
}

async fn puts(
    clients: &[Client],
    callers: u64,
    value_bytes: usize,
    time: Duration,
) -> Result<Figure> {
    let follower = find_follower(clients).await?;
    let mut connections = Vec::new();
    for _ in 0..callers.div_ceil(CALLERS_PER_CONNECTION) {
        connections.push(Client::connect(follower.address()).await?);
    }
    let value = vec![b'7'; value_bytes];
    // A warm-up, which the first caller overwrites.
    follower.put(b"0/0", &value).await?;

    let start = Instant::now();
    let tasks: JoinSet<_> = (0..callers)
        .zip(connections.iter().cycle())
        .map(|(caller, client)| put_until(client.clone(), caller, value.clone(), start + time))
        .collect();
    let count = total(tasks).await?;
    let rate = rate(count, start);
    check(
        "whether the callers' member leads",
        follower.is_leader().await?,
        false,
    )?;
    check("the rows", follower.count_keys().await?, count)?;
    Ok(rate.into())
}

async fn find_follower(clients: &[Client]) -> Result<&Client> {
    for client in clients {
        if !client.is_leader().await? {
            return Ok(client);
        }
    }
    Err("no member of etcd is a follower".into())
}

async fn put_until(client: Client, caller: u64, value: Vec<u8>, end: Instant) -> Result<u64> {
    let mut count = 0;
    while Instant::now() < end {
        let key = format!("{caller}/{count}");
        client.put(key.as_bytes(), &value).await?;
        count += 1;
    }
    Ok(count)
}

async fn lock_handover(clients: &[Client], time: Duration) -> Result<Figure> {
    let mut leases = Vec::new();
    for client in clients {
        leases.push(client.grant_lease(time + OVERTIME_MAX).await?);
    }
    let start = Instant::now();
    let tasks: JoinSet<_> = clients
        .iter()
        .zip(leases)
        .map(|(client, lease)| lock_until(client.clone(), lease, start + time))
        .collect();
    let revisions = results(tasks).await?;
    handovers(&revisions, start.elapsed())
}

/// Returns the revisions at which this caller held the lock.
async fn lock_until(client: Client, lease: u64, end: Instant) -> Result<Vec<u64>> {
    let mut revisions = Vec::new();
    while Instant::now() < end {
        let grant = client.lock(LOCK, lease).await?;
        revisions.push(grant.revision);
        client.unlock(&grant).await?;
    }
    Ok(revisions)
}

async fn hot_row(clients: &[Client], time: Duration) -> Result<Figure> {
    let first = clients.first().ok_or("etcd has no members")?;
    first.put(HOT_KEY, &0_u64.to_be_bytes()).await?;
    let start = Instant::now();
    let tasks: JoinSet<_> = clients
        .iter()
        .cycle()
        .take(HOT_CALLERS)
        .map(|client| increment_until(client.clone(), start + time))
        .collect();
    let count = total(tasks).await?;
    let rate = rate(count, start);
    check("the counter", first.counter(HOT_KEY).await?.value, count)?;
    Ok(rate.into())
}

/// Each attempt returns the counter for the next one, so only the first attempt needs a read.
async fn increment_until(client: Client, end: Instant) -> Result<u64> {
    let mut counter = client.counter(HOT_KEY).await?;
    let mut count = 0;
    while Instant::now() < end {
        counter = match client
            .swap(HOT_KEY, counter.revision, counter.value + 1)
            .await?
        {
            Swap::Written(written) => {
                count += 1;
                written
            }
            Swap::Refused(current) => current,
        };
    }
    Ok(count)
}
