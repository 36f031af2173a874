//! Starlings' side of the command `jobs`. The queue, the worker and the callers run on one voter.

use std::process::Command;
use std::time::{Duration, Instant};

use starlings::NodeBuilder;
use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::runtime::internal::services::NodeForServices;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use tokio::sync::watch;
use tokio::time::sleep;

use super::large_tables::cluster::Cluster;
use super::tables::VOTERS;
use crate::child::{self, by_all, check, rate};
use crate::folder::Folder;
use crate::jobs::{CALLERS, Figures, IDLE_JOBS, JOBS, SLOTS, median};
use crate::servers::{PostgresServer, output_of};

const QUEUE: &str = "work";
const DELAYED_JOBS: u32 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    Memory,
    File,
    FileWithoutPrefetch,
    FileWithDelayedJobs,
    ThreeVoters,
}

/// How the jobs of a node are measured.
#[derive(Default)]
struct Conditions {
    delayed: u32,
    lacks_prefetch: bool,
    /// Runs before each drain on PostgreSQL, as it does for Graphile Worker.
    vacuum: Option<Command>,
}

impl Conditions {
    fn on_postgres(server: &PostgresServer) -> Self {
        Self {
            vacuum: Some(server.sql_command("vacuum analyze starlings.jobs")),
            ..Self::default()
        }
    }
}

/// How many jobs have started on a node, and when the last one did.
type Starts = watch::Sender<(u32, Instant)>;

fn starts(node: &Node) -> std::sync::Arc<Starts> {
    node.extension(|| Starts::new((0, Instant::now())))
}

#[remote(name = "bench.empty_job")]
async fn empty(_job: Job, _number: u32, node: &Node) {
    starts(node).send_modify(|(count, at)| (*count, *at) = (*count + 1, Instant::now()));
}

#[remote(name = "bench.measure_queue")]
async fn measure_remotely(node: &Node) -> Result<Figures, String> {
    measure_on(node, Conditions::default())
        .await
        .map_err(|error| error.to_string())
}

pub fn register(builder: NodeBuilder) -> NodeBuilder {
    builder.function(measure_remotely)
}

pub fn measure(folder: &Folder, setup: Setup) -> child::Result<Figures> {
    let path = folder.path().to_owned();
    child::run(async move {
        if setup == Setup::ThreeVoters {
            let mut cluster = Cluster::new(path).await?;
            for name in VOTERS {
                cluster.start(name).await?;
            }
            return Ok(cluster.run(VOTERS[0], measure_remotely, ()).await??);
        }
        let mut tables = TablesConfig::voters([VOTERS[0]]).in_memory();
        if setup != Setup::Memory {
            tables = tables.stored_in(path.join("tables"));
        }
        let node = Node::builder(VOTERS[0]).tables(tables).start().await?;
        let delayed = if setup == Setup::FileWithDelayedJobs {
            DELAYED_JOBS
        } else {
            0
        };
        let conditions = Conditions {
            delayed,
            lacks_prefetch: setup == Setup::FileWithoutPrefetch,
            vacuum: None,
        };
        let figures = measure_on(&node, conditions).await;
        node.shutdown().await;
        figures
    })
}

pub fn measure_on_postgres(folder: &Folder, lacks_prefetch: bool) -> child::Result<Figures> {
    let server = PostgresServer::start(folder.path())?;
    let conditions = Conditions {
        lacks_prefetch,
        ..Conditions::on_postgres(&server)
    };
    let url = server.url();
    child::run(async move {
        let node = start_on_postgres(&url).await?;
        let figures = measure_on(&node, conditions).await;
        node.shutdown().await;
        figures
    })
}

/// Adds and drains a batch of jobs several times, and returns the rate of each drain.
pub fn drain_batches(server: &PostgresServer, count: usize) -> child::Result<Vec<f64>> {
    let mut conditions = Conditions::on_postgres(server);
    let url = server.url();
    child::run(async move {
        let node = start_on_postgres(&url).await?;
        start_queue(&node).await?;
        let mut rates = Vec::new();
        for _ in 0..count {
            add_singly(&node).await?;
            rates.push(drain(&node, SLOTS[0], &mut conditions).await?);
        }
        node.shutdown().await;
        Ok(rates)
    })
}

async fn start_on_postgres(url: &str) -> child::Result<Node> {
    let pg = Postgres::new(url)?;
    pg.migrate().await?;
    let builder = Node::builder(VOTERS[0]).store(pg.clone()).jobs_in(pg);
    Ok(builder.start().await?)
}

async fn start_queue(node: &Node) -> child::Result<()> {
    node.tables().all_voters_ready().await?;
    Supervisor::one_for_one()
        .child(Queue::new(QUEUE).into_child())
        .start(node)
        .await?;
    Ok(())
}

async fn measure_on(node: &Node, mut conditions: Conditions) -> child::Result<Figures> {
    start_queue(node).await?;
    add_delayed(node, conditions.delayed).await?;

    let added_per_s = add_singly(node).await?;
    let with_few_slots = drain(node, SLOTS[0], &mut conditions).await?;
    add_singly(node).await?;
    let drained_per_s = [
        with_few_slots,
        drain(node, SLOTS[1], &mut conditions).await?,
    ];
    Ok(Figures {
        added_per_s,
        drained_per_s,
        idle_ms: idle_ms(node).await?,
    })
}

async fn add_singly(node: &Node) -> child::Result<f64> {
    let start = Instant::now();
    let add = |count| {
        let queue = node.queue(QUEUE);
        async move {
            for number in 0..count as u32 {
                queue.add(empty, number).await?;
            }
            Ok(count)
        }
    };
    Ok(rate(by_all(CALLERS.into(), JOBS.into(), add).await?, start))
}

async fn add_delayed(node: &Node, count: u32) -> child::Result<()> {
    let queue = node.queue(QUEUE);
    for _ in 0..count / 1000 {
        let jobs: Vec<_> = (0..1000)
            .map(|number| queue.add(empty, number).after(Duration::from_hours(24)))
            .collect();
        let adding =
            node.transaction(|tx| jobs.iter().try_for_each(|job| tx.enqueue(job).map(drop)));
        adding.await?;
    }
    Ok(())
}

async fn start_worker(node: &Node, slots: u32, prefetch: u32) -> child::Result<Pid<Supervisor>> {
    let worker = Worker::of(QUEUE)
        .job(empty)
        .slots(slots as usize)
        .prefetch(prefetch as usize)
        .into_child();
    Ok(Supervisor::one_for_one().child(worker).start(node).await?)
}

/// Times the jobs from the start of the worker until their deletion has been committed.
async fn drain(node: &Node, slots: u32, conditions: &mut Conditions) -> child::Result<f64> {
    if let Some(vacuum) = &mut conditions.vacuum {
        output_of(vacuum)?;
    }
    let prefetch = if conditions.lacks_prefetch { 0 } else { slots };
    let mut started = starts(node).subscribe();
    let expected = started.borrow().0 + JOBS;
    let start = Instant::now();
    let supervisor = start_worker(node, slots, prefetch).await?;
    while started.borrow_and_update().0 < expected {
        sleep(Duration::from_millis(2)).await;
    }
    // The worker exits when its outcomes are acknowledged.
    node.stop(&supervisor, ExitReason::Shutdown);
    node.monitor(&supervisor).await;
    let drained_per_s = rate(JOBS.into(), start);
    let report = node.report(node.name(), Query::new("queues")).await?;
    for (column, count) in [("waiting", conditions.delayed), ("running", 0)] {
        check(
            column,
            report.cell(0, column).unwrap_or(&Cell::Empty),
            &Cell::Count(count.into()),
        )?;
    }
    Ok(drained_per_s)
}

async fn idle_ms(node: &Node) -> child::Result<Option<f64>> {
    start_worker(node, SLOTS[0], 0).await?;
    let mut started = starts(node).subscribe();
    let mut times = Vec::new();
    for number in 0..IDLE_JOBS {
        sleep(Duration::from_millis(10)).await;
        let start = Instant::now();
        node.queue(QUEUE).add(empty, number).await?;
        started.changed().await?;
        times.push((started.borrow_and_update().1 - start).as_secs_f64() * 1000.0);
    }
    Ok(median(times))
}
