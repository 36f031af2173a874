//! The command `large-tables`: the time and memory that the maintenance of a large table takes, and its effect on a writer.
//!
//! It is not part of the default run, because three replicas need several times the size of the rows in memory and on disk.
//!
//! This process holds no rows. It directs the voters through remote functions, and reads their memory from `/proc`.
//!
//! The peak of a step is Linux's `VmHWM`, which is reset before the step. The page cache is neither counted nor
//! emptied, so files may be read from memory. The files lie in a folder `tables-PID` beside the benchmark program,
//! which is left behind only if the command is killed or interrupted.

pub mod cluster;
mod functions;
mod report;
mod writer;

use std::time::{Duration, Instant};

use super::tables::VOTERS;
use crate::child::{self, check};
use crate::folder::Folder;
use cluster::Cluster;
pub use functions::register;
use report::{Gauge, print_head, print_step};

pub const ROWS_DEFAULT: u64 = 1_000_000;

/// The size of a row's value.
const ROW_BYTES: usize = 1000;

/// How long the idle cluster is observed, and the cluster after a `clear`.
const OBSERVATION: Duration = Duration::from_secs(10);

/// The node that restores the backup. It is not a voter, so it opens no tables file when it starts.
const RESTORER: &str = "restorer@localhost";

/// Performs all steps on a table with this many rows, and prints a line after each.
pub fn run(rows: u64) -> child::Result<()> {
    let folder = Folder::create()?;
    let path = folder.path().to_owned();
    println!("{rows} rows of {ROW_BYTES} bytes, in {}", path.display());
    print_head();
    child::run(async move {
        let mut cluster = Cluster::new(path).await?;
        load(&mut cluster, rows).await?;
        idle(&cluster).await?;
        back_up(&cluster, rows).await?;
        restart(&mut cluster, rows).await?;
        copy(&mut cluster, rows).await?;
        clear(&cluster).await?;
        restore(&mut cluster, rows).await?;
        start_restored(&mut cluster, rows).await
    })
}

async fn load(cluster: &mut Cluster, rows: u64) -> child::Result<()> {
    for name in VOTERS {
        cluster.start(name).await?;
    }
    for name in VOTERS {
        cluster.run(name, functions::await_voters, ()).await??;
    }
    let (leader, _) = cluster.leader_and_follower().await?;
    let gauge = Gauge::reset(cluster.process_of(leader)?)?;
    let start = Instant::now();
    let retries = cluster.run(leader, functions::load_rows, rows).await??;
    print_step("load", start.elapsed(), &gauge, None)?;
    if retries > 0 {
        eprintln!("{retries} transactions of the load timed out, and were retried");
    }
    for name in VOTERS {
        check_rows(cluster, name, rows).await?;
    }
    Ok(())
}

async fn idle(cluster: &Cluster) -> child::Result<()> {
    let (leader, _) = cluster.leader_and_follower().await?;
    let steady = writer::start(cluster.node(), leader).await?;
    let gauge = Gauge::reset(cluster.process_of(leader)?)?;
    tokio::time::sleep(OBSERVATION).await;
    let writes = writer::stop(cluster.node(), steady).await?;
    print_step("idle", OBSERVATION, &gauge, Some(&writes))
}

async fn back_up(cluster: &Cluster, rows: u64) -> child::Result<()> {
    let (leader, _) = cluster.leader_and_follower().await?;
    let folder = cluster.folder()?;
    let steady = writer::start(cluster.node(), leader).await?;
    let gauge = Gauge::reset(cluster.process_of(leader)?)?;
    let start = Instant::now();
    let saved = cluster
        .run(leader, functions::write_backup, folder)
        .await??;
    let time = start.elapsed();
    let writes = writer::stop(cluster.node(), steady).await?;
    print_step("backup", time, &gauge, Some(&writes))?;
    check("the rows of the backup", saved, rows + writer::ROWS)
}

async fn restart(cluster: &mut Cluster, rows: u64) -> child::Result<()> {
    let (_, follower) = cluster.leader_and_follower().await?;
    cluster.kill(follower)?;
    let start = Instant::now();
    cluster.start(follower).await?;
    cluster.run(follower, functions::await_voters, ()).await??;
    let gauge = Gauge::since_start(cluster.process_of(follower)?);
    print_step("restart", start.elapsed(), &gauge, None)?;
    check_rows(cluster, follower, rows).await
}

/// A voter that starts without its file is a new member of the Raft group, and votes once it has all rows.
async fn copy(cluster: &mut Cluster, rows: u64) -> child::Result<()> {
    let (leader, follower) = cluster.leader_and_follower().await?;
    cluster.kill(follower)?;
    cluster.remove_file(follower)?;
    let steady = writer::start(cluster.node(), leader).await?;
    let sender = Gauge::reset(cluster.process_of(leader)?)?;
    let start = Instant::now();
    cluster.start(follower).await?;
    cluster.run(follower, functions::await_voters, ()).await??;
    let time = start.elapsed();
    let writes = writer::stop(cluster.node(), steady).await?;
    let receiver = Gauge::since_start(cluster.process_of(follower)?);
    print_step("copy, new voter", time, &receiver, None)?;
    print_step("copy, leader", time, &sender, Some(&writes))?;
    check_rows(cluster, follower, rows).await
}

async fn clear(cluster: &Cluster) -> child::Result<()> {
    let (leader, follower) = cluster.leader_and_follower().await?;
    let steady = writer::start(cluster.node(), leader).await?;
    let gauge = Gauge::reset(cluster.process_of(leader)?)?;
    let start = Instant::now();
    cluster.run(leader, functions::clear_rows, ()).await??;
    let time = start.elapsed();
    // The voters free their memory and rewrite their files after `clear` has returned.
    tokio::time::sleep(OBSERVATION).await;
    let writes = writer::stop(cluster.node(), steady).await?;
    print_step("clear", time, &gauge, Some(&writes))?;
    check_rows(cluster, follower, 0).await
}

async fn restore(cluster: &mut Cluster, rows: u64) -> child::Result<()> {
    for name in VOTERS {
        cluster.kill(name)?;
        cluster.remove_file(name)?;
    }
    cluster.start(RESTORER).await?;
    let folder = cluster.folder()?;
    let gauge = Gauge::reset(cluster.process_of(RESTORER)?)?;
    let start = Instant::now();
    let restored = cluster
        .run(RESTORER, functions::restore_backup, folder)
        .await??;
    print_step("restore", start.elapsed(), &gauge, None)?;
    cluster.kill(RESTORER)?;
    check("the restored rows", restored, rows + writer::ROWS)
}

/// The restored voter is the only member of a new Raft group, so it needs no other node.
async fn start_restored(cluster: &mut Cluster, rows: u64) -> child::Result<()> {
    let voter = VOTERS[0];
    let start = Instant::now();
    cluster.start(voter).await?;
    cluster.run(voter, functions::await_quorum, ()).await??;
    let gauge = Gauge::since_start(cluster.process_of(voter)?);
    print_step("start", start.elapsed(), &gauge, None)?;
    check_rows(cluster, voter, rows).await
}

async fn check_rows(cluster: &Cluster, name: &str, expected: u64) -> child::Result<()> {
    let found = cluster.run(name, functions::count_rows, ()).await??;
    check(&format!("the number of rows on {name}"), found, expected)
}
