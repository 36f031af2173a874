//! A job of 0.1.4 that returns an error without serde, snoozes, gives up, and is listed.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;

#[remote(name = "compat.settle")]
fn settle(job: Job, cents: String) -> Result<(), Box<dyn std::error::Error>> {
    if job.attempt() == 1 && !job.is_cancelled() {
        job.snooze(Duration::from_millis(cents.parse()?));
    } else {
        job.give_up("declined");
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let job = Job::for_test(0);
    settle::here(job.clone(), "5".to_owned())?;
    assert_eq!((job.snoozed(), job.given_up()), (Some(Duration::from_millis(5)), None));
    assert_eq!(job.blocking(|| 7).await, 7);

    let builder = Node::builder("jobs@compat");
    let _ = starlings_testing::Schemas::of(&builder).job(settle);
    let node = builder.start().await?;
    let worker = Worker::of("work").job(settle).into_child();
    let children = Supervisor::one_for_one().child(Queue::new("work").into_child()).child(worker);
    children.start(&node).await?;
    node.queue("work").add(settle, "5".to_owned()).await?;
    let dead = || node.queue("work").jobs(JobFilter::Dead).function("compat.settle").limit(1);
    until(Duration::from_secs(60), async || dead().await.unwrap().len() == 1).await?;
    let job = dead().await?.remove(0);
    assert_eq!((job.info.failures, &*job.arguments), (1, r#"{"cents":"5"}"#));
    assert_eq!(dead().after(job.cursor).await?, []);
    Ok(())
}
