//! A voter or a worker of a job queue: `job-node NUMBER HOST VOTER_HOST FOLDER JOBS`. The numbers 0 to 2 are the voters, which
//! add the jobs 1 to `JOBS`. Each job adds its number to a table.
//!
//! For each line of its input, a voter prints how many jobs have added their number, their sum, and how many jobs are left.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_processes::shop::COOKIE;
use starlings_tables::internal::testing::TablesConfigForTests as _;
use tokio::io::{AsyncBufReadExt as _, BufReader};

type Failure = Box<dyn Error + Send + Sync>;

const QUEUE: &str = "sums";
const VOTERS: u16 = 3;
const FIRST_PORT: u16 = 4000;

/// The jobs are spread over this many rows, each with a count and a sum.
const ROWS: u64 = 1024;

/// How many jobs one transaction adds.
const BATCH: u64 = 100;

async fn sums(node: &Node) -> Result<Table<u64, (u64, u64)>, TableError> {
    node.open_table("sums").await
}

#[remote(name = "test.add")]
async fn add(job: Job, number: u64, node: &Node) -> Result<(), TableError> {
    let (sums, key) = (sums(node).await?, number % ROWS);
    let adding = node.transaction(|tx| {
        tx.finish(&job)?;
        let (count, sum) = tx.get(&sums, &key)?.unwrap_or_default();
        tx.put(&sums, &key, &(count + 1, sum + number))
    });
    adding.await
}

/// Adds the next batch of jobs, together with a cursor. Returns whether all jobs have been added.
async fn add_batch(node: &Node, jobs: u64) -> Result<bool, TableError> {
    let cursor = node.open_table::<u8, u64>("cursor").await?;
    let adding = node.transaction(|tx| {
        let added = tx.get(&cursor, &0)?.unwrap_or(0);
        let last = jobs.min(added + BATCH);
        for number in added + 1..=last {
            tx.enqueue(node.queue(QUEUE).add(add, number))?;
        }
        tx.put(&cursor, &0, &last).map(|()| last == jobs)
    });
    adding.await
}

async fn progress(node: &Node) -> Result<[u64; 3], Failure> {
    let report = node.report(node.name(), Query::new("queues")).await?;
    let cells = ["waiting", "running", "dead"].into_iter().flat_map(|it| report.column(it));
    let left = cells.map(|cell| if let Cell::Count(count) = cell { *count } else { 0 }).sum();
    let rows = sums(node).await?.range(..)?.collect::<Result<Vec<_>, _>>()?;
    let (counts, sums): (Vec<u64>, Vec<u64>) = rows.into_iter().map(|(_, row)| row).unzip();
    Ok([counts.iter().sum(), sums.iter().sum(), left])
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Failure> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [number, host, voter_host, folder, jobs] = &args[..] else {
        return Err("bad usage".into());
    };
    let (number, jobs): (u16, u64) = (number.parse()?, jobs.parse()?);
    let name = |number: u16| format!("n{number}@test");
    let tables = TablesConfig::voters((0..VOTERS).map(name)).replicas_max(VOTERS.into());
    let mut builder = Node::builder(&name(number)).cookie(COOKIE).port_mapper(None);
    builder = builder.listen(format!("{host}:{}", FIRST_PORT + number));
    for voter in (0..VOTERS).filter(|voter| *voter != number) {
        builder =
            builder.keep_connected(name(voter), format!("{voter_host}:{}", FIRST_PORT + voter));
    }
    let node =
        builder.tables(tables.stored_in(Path::new(folder).join(name(number)))).start().await?;
    let child = if number < VOTERS {
        let node = node.clone();
        tokio::spawn(async move {
            while !matches!(add_batch(&node, jobs).await, Ok(true)) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
        Queue::new(QUEUE).into_child()
    } else {
        Worker::of(QUEUE).job(add).slots(16).into_child()
    };
    Supervisor::one_for_one().child(child).start(&node).await?;
    let mut questions = BufReader::new(tokio::io::stdin()).lines();
    while questions.next_line().await?.is_some() {
        println!("{:?}", progress(&node).await.unwrap_or_default());
    }
    Ok(())
}
