//! Invalid names, settings and sizes.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::prelude::*;

use crate::common::Task::Succeed;
use crate::common::{QUEUE, simulate, work};

#[remote(name = "test.large")]
fn large(_job: Job, _text: String) -> Result<(), String> {
    Err("€".repeat(10_000))
}

async fn alone() -> Fallible<Node> {
    Ok(Node::builder("shop@localhost").tables(TablesConfig::alone().in_memory()).start().await?)
}

#[tokio::test(start_paused = true)]
async fn a_bad_job_is_refused_with_its_cause() -> Fallible {
    let node = alone().await?;
    let job = |queue: &str| node.queue(queue).add(work, (1, Succeed));
    for (job, cause) in [
        (job(""), "invalid name \"\""),
        (job("a\tb"), "no control characters"),
        (job(&"q".repeat(129)), "1 to 128 bytes"),
        (job(QUEUE).unique("k".repeat(513)), "513 bytes of a key, but the maximum is 512"),
        (job(QUEUE).timeout(Duration::ZERO), "must not be zero"),
        (job(QUEUE).max_failures(0), "must not be zero"),
        (job(QUEUE).cron("", "* * * * *", "UTC"), "invalid name"),
        (job(QUEUE).cron("c", "0 0 31 2 *", "UTC"), "matches no future time"),
        (job(QUEUE).cron("c", "* * * * *", "Mars/Olympus"), "the time zone \"Mars/Olympus\""),
        (node.queue(QUEUE).add(large, "x".repeat(300_000)), "bytes of arguments"),
    ] {
        let error = job.await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    job("Grüße/\"<b>").unique("\0\n").after(Duration::MAX).timeout(Duration::MAX).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_child_with_a_bad_setting_does_not_start() -> Fallible {
    let node = alone().await?;
    let worker = || Worker::of(QUEUE).job(work);
    for (child, cause) in [
        (Queue::new("").into_child(), "invalid name"),
        (Queue::new(QUEUE).limit(0).into_child(), "must not be zero"),
        (Queue::new(QUEUE).rate(0, secs(1)).into_child(), "must not be zero"),
        (Queue::new(QUEUE).rate(1, secs(0)).into_child(), "must not be zero"),
        (Pool::new("\n").into_child(), "invalid name"),
        (worker().slots(0).into_child(), "at least one slot"),
        (worker().slots(usize::MAX).into_child(), "slots of a worker"),
        (worker().job(work).into_child(), "the same name"),
        (worker().through("no name").into_child(), "bad gateway"),
        (Worker::of(QUEUE).into_child(), "one function"),
        (Gateway::on(node.clone()).queues([QUEUE]).into_child(), "a second node"),
        (Gateway::on(alone().await?).into_child(), "at least one queue"),
    ] {
        let error = Supervisor::one_for_one().child(child).start(&node).await.unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    Ok(())
}

#[test]
fn a_node_that_does_not_share_its_tables_is_refused() {
    simulate(async |world| {
        let [node] = world.start(["a"], async |builder: NodeBuilder| builder.start().await).await?;
        assert!(matches!(
            node.queue(QUEUE).add(work, (1, Succeed)).await,
            Err(JobError::NotShared)
        ));
        let started = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child()).start(&node);
        assert!(started.await.unwrap_err().to_string().contains("does not share the cluster"));
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_refuses_jobs_until_one_is_removed() -> Fallible {
    let node = alone().await?;
    let job = || node.queue(QUEUE).add(large, "x".repeat(256_000));
    let first = job().await?;
    let mut count = 1;
    while job().await.is_ok() {
        count += 1;
        assert!(count < 1100);
    }
    assert!(count > 1000 && matches!(job().await, Err(JobError::Full(_))), "{count}");
    assert!(node.queue(QUEUE).cancel(first).await?);
    job().await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_long_error_is_cut_between_characters() -> Fallible {
    let node = alone().await?;
    let supervisor = Supervisor::one_for_one().child(Queue::new(QUEUE).into_child());
    supervisor.child(Worker::of(QUEUE).job(large).into_child()).start(&node).await?;
    node.queue(QUEUE).add(large, String::new()).max_failures(1).await?;
    tokio::time::sleep(secs(5)).await;
    assert_eq!(node.queue(QUEUE).dead_jobs(1).await?[0].error, Some("€".repeat(1365)));
    Ok(())
}

#[remote(name = "test.reject")]
async fn reject(_job: Job, _body: String) -> Result<(), String> {
    tokio::task::yield_now().await;
    Err("gone".to_owned())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn dead_jobs_make_room_for_new_ones() -> Fallible {
    let node = Node::builder("a@h").tables(TablesConfig::alone().in_memory()).start().await?;
    let worker = Worker::of(QUEUE).job(reject).into_child();
    Supervisor::one_for_one()
        .child(Queue::new(QUEUE).into_child())
        .child(worker)
        .start(&node)
        .await?;
    let (queue, body) = (node.queue(QUEUE), "x".repeat(250_000));
    let oldest = queue.add(reject, body.clone()).max_failures(1).await?;
    for _ in 0..1100 {
        queue.add(reject, body.clone()).max_failures(1).await?;
    }
    starlings::until(secs(60), async || queue.status(oldest).await.unwrap().is_none()).await?;
    // The worker may still be running the latest jobs.
    starlings::until(secs(60), async || queue.dead_jobs(1000).await.unwrap().len() == 1000).await?;
    Ok(())
}

#[test]
fn a_node_that_has_shut_down_refuses_jobs_as_closed() {
    simulate(async |world| {
        let node = crate::common::Cluster::start(&world).await?.voters().remove(0);
        let earlier = node.queue(QUEUE);
        node.shutdown().await;
        for queue in [earlier, node.queue(QUEUE)] {
            let outcome = queue.add(work, (1, Succeed)).await;
            assert!(matches!(outcome, Err(JobError::Table(TableError::Closed))), "{outcome:?}");
        }
        Ok(())
    });
}
