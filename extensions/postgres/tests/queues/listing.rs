//! The list of jobs, and the names of their arguments.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;

use crate::common::{Fallible, QUEUE, shown, start};
use crate::servers::PostgresServer;

#[remote(name = "test.refund")]
async fn old_refund(_job: Job, _customer: u64, _cents: u64) {}

#[remote(name = "test.refund")]
async fn refund(job: Job, cents: u64, customer: u64) {
    job.give_up(format!("{cents} cents to {customer}"));
}

/// Starts a worker for `refund`, and returns the error of the first job that gives up.
async fn first_refund(node: &Node) -> Fallible<String> {
    let supervisor = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child());
    supervisor.child(Worker::of(QUEUE).job(refund).into_child()).start(node).await?;
    let dead = async || node.queue(QUEUE).dead_jobs(1).await.unwrap().pop();
    until(DEADLINE, async || dead().await.is_some()).await?;
    Ok(dead().await.unwrap().error.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_are_listed_in_pages_and_keep_the_names_of_their_arguments() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    let queue = node.queue(QUEUE);
    queue.add(old_refund, (7, 500)).await?;
    queue.add(refund, (1, 2)).cron("yearly", "0 0 1 1 *", "UTC").await?;
    queue.add(old_refund, (8, 600)).cron("yearly", "0 0 1 1 *", "UTC").await?;
    let later = queue.add(shown, ()).after(Duration::from_secs(1 << 26)).await?;
    assert_eq!(first_refund(&node).await?, "500 cents to 7");
    let first = queue.jobs(JobFilter::All).limit(1).await?.remove(0);
    assert_eq!(first.info.id, later);
    assert_eq!(queue.jobs(JobFilter::All).after(first.cursor).await?.len(), 2);
    assert_eq!(queue.jobs(JobFilter::Retrying).await?, []);
    let cron = queue.jobs(JobFilter::Waiting).function("test.refund").await?;
    assert_eq!((cron.len(), &*cron[0].arguments), (1, r#"{"cents":600,"customer":8}"#));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn schema_4_keeps_no_names_and_its_jobs_survive_the_migration() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let client = server.client().await;
    for version in 1..=4 {
        let path = format!("{}/migrations/{version}.sql", env!("CARGO_MANIFEST_DIR"));
        client.batch_execute(&std::fs::read_to_string(path)?).await?;
    }
    let node = start("a@test", &server).await?;
    let queue = node.queue(QUEUE);
    queue.add(refund, (500, 7)).await?;
    let waiting = queue.add(refund, (600, 8)).after(Duration::from_secs(3600)).await?;
    assert_eq!(first_refund(&node).await?, "500 cents to 7");
    server.store().migrate().await?;
    queue.retry(waiting).await?;
    queue.add(old_refund, (9, 700)).await?;
    until(DEADLINE, async || queue.dead_jobs(9).await.unwrap().len() == 3).await?;
    let mut errors: Vec<_> =
        queue.dead_jobs(2).await?.into_iter().filter_map(|it| it.error).collect();
    errors.sort();
    assert_eq!(errors, ["600 cents to 8", "700 cents to 9"]);
    Ok(())
}
