//! Starts 5,000 and then 50,000 residents on three host processes, kills one host, and waits until all run again.
//!
//! It fails if a start among 50,000 costs more than twice as much as one among 5,000, or if a resident does not run again.

use std::time::Duration;

use starlings::inspection::Query;
use starlings::prelude::*;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::Fallible;
use crate::actors::Match;
use crate::cluster::{Cluster, DEADLINE, KIND, Subject};

const CALLERS: usize = 64;

/// Waits until the hosts that answer run this many residents. It sends no message to a resident, which could start it.
async fn until_running(node: &Node, total: usize) -> Fallible {
    let began = Instant::now();
    loop {
        let stats = node.kind_stats(KIND).await;
        let actors: u64 = stats
            .iter()
            .flat_map(|(_, stats)| stats)
            .map(|stats| stats.actors)
            .sum();
        let mut running = 0;
        // The report is too costly to poll, so it waits until all instances exist.
        if actors == total as u64 {
            for (host, _) in &stats {
                let query = Query::new("residents").filter("running").limit(1);
                running += node
                    .report(host, query)
                    .await
                    .map_or(0, |report| report.total);
            }
        }

        if running == total as u64 {
            return Ok(());
        }
        if began.elapsed() > DEADLINE {
            return Err(format!("{actors} of {total} residents exist, and {running} run").into());
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the time per start.
async fn measure(total: usize) -> Fallible<Duration> {
    let mut cluster = Cluster::start(&Subject::Matches).await?;
    let node = cluster.client.clone();

    let matches = node.keyed::<Match>(KIND);
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for first in 0..CALLERS {
        let matches = matches.clone();
        callers.spawn(async move {
            for number in (first..total).step_by(CALLERS) {
                matches.start(&format!("m{number}"), number).await?;
            }
            Fallible::Ok(())
        });
    }
    callers.join_all().await.into_iter().collect::<Fallible>()?;
    let per_start = began.elapsed() / u32::try_from(total)?;
    until_running(&node, total).await?;

    let began = Instant::now();
    cluster.kill_one_host();
    until_running(&node, total).await?;
    let recovery = began.elapsed();

    let began = Instant::now();
    assert_eq!(matches.list().await?.len(), total);
    let listing = began.elapsed();
    for number in (0..total).step_by(97) {
        assert_eq!(matches.get(format!("m{number}")).number().await?, number);
    }

    println!(
        "{total} residents: {per_start:.1?} per start, all run {recovery:.2?} after a kill, `list` takes {listing:.1?}"
    );
    node.shutdown().await;
    Ok(per_start)
}

pub async fn run() -> Fallible {
    let few = measure(5_000).await?;
    let many = measure(50_000).await?;
    let ratio = many.as_secs_f64() / few.as_secs_f64();
    println!("a start among 50,000 costs {ratio:.2} times as much as one among 5,000");
    if ratio > 2.0 {
        return Err("the ratio must be at most 2".into());
    }
    Ok(())
}
