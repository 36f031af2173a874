//! Jobs in Postgres, where a step deletes and claims in separate transactions.

use std::sync::atomic::{AtomicU32, Ordering};

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::common::{DEADLINE, Fallible, node_with_jobs, serve_reminders, serve_tallies, tally};
use crate::servers::PostgresServer;

#[remote(name = "test.count_run")]
fn count_run(_job: Job, node: &Node) {
    node.extension(AtomicU32::default).fetch_add(1, Ordering::SeqCst);
}

/// The second job has the id and the attempt number of the first, whose outcome the same step may still be recording.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "second stage"]
async fn a_job_that_is_added_again_right_after_it_has_succeeded_runs_again() -> Fallible {
    const CALLERS: u32 = 6;
    const ROUNDS: u32 = 150;
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = node_with_jobs("a@test", &server.store()).await;
    let worker = Worker::of("work").job(count_run).into_child();
    let children = Supervisor::one_for_one().child(Queue::new("work").into_child()).child(worker);
    children.start(&node).await?;
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        let queue = node.queue("work");
        let job = queue.add(count_run, ());
        callers.spawn(async move {
            for _ in 0..ROUNDS {
                let id = job.clone().await.unwrap();
                let ends = async { while queue.status(id).await.unwrap().is_some() {} };
                timeout(DEADLINE, ends).await.unwrap();
            }
        });
    }
    callers.join_all().await;
    assert_eq!(node.extension(AtomicU32::default).load(Ordering::SeqCst), CALLERS * ROUNDS);
    Ok(())
}

// promise: reminder.owner
#[tokio::test(flavor = "multi_thread")]
async fn an_instance_that_was_replaced_sets_no_reminder() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let old = node_with_jobs("old@test", &server.store()).await;
    let new = node_with_jobs("new@test", &server.store()).await;
    serve_reminders(&old).await;
    serve_tallies(&old).await;
    serve_tallies(&new).await;
    let refused = tokio::spawn(tally(&old, "key").remind_twice().timeout(DEADLINE).into_future());
    until(DEADLINE, async || server.number("select count(*) from starlings.jobs").await == 1)
        .await?;
    tally(&new, "key").add(1).await??;
    old.extension(tokio::sync::Notify::new).notify_one();
    assert!(refused.await??);
    Ok(())
}
