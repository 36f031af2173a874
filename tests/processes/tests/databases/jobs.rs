//! Jobs in Postgres, where a step deletes and claims in separate transactions.

use std::sync::atomic::{AtomicU32, Ordering};

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::common::{cell, node_with_jobs, serve_reminders, serve_tallies, tally};
use crate::servers::PostgresServer;

#[remote(name = "test.count_run")]
fn count_run(_job: Job, node: &Node) {
    node.extension(AtomicU32::default).fetch_add(1, Ordering::SeqCst);
}

/// The second job has the id and the attempt number of the first, whose outcome the same step may still be recording.
#[tokio::test(flavor = "multi_thread")]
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

#[tokio::test(flavor = "multi_thread")]
async fn reminders_are_refused_until_a_copy_has_taken_them_along_with_the_jobs() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, folder) = (server.store(), tempfile::tempdir()?);
    let tables = || TablesConfig::alone().stored_in(folder.path().join("tables"));
    let on_tables = || Node::builder("a@test").tables(tables()).start();
    let on_pg = || Node::builder("a@test").tables(tables()).store(pg.clone()).jobs_in(pg.clone());

    let node = on_tables().await?;
    serve_reminders(&node).await;
    serve_tallies(&node).await;
    node.queue(Reminders::QUEUE).pause().await?;
    tally(&node, "k").add_later(5, std::time::Duration::ZERO).await??;
    let job = node.queue("work").add(count_run, ()).await?;
    node.shutdown().await;

    let node = on_pg().start().await?;
    let reminders = Supervisor::one_for_one().child(Queue::new(Reminders::QUEUE).into_child());
    let refusal = reminders.start(&node).await.unwrap_err().to_string();
    assert!(refusal.contains("copy_jobs_to"), "{refusal}");
    node.shutdown().await;

    let node = on_tables().await?;
    assert_eq!(node.tables().copy_all_to(pg.clone()).await?, 3);
    assert_eq!(node.tables().copy_all_to(pg.clone()).await?, 0);
    node.shutdown().await;

    let node = on_pg().start().await?;
    serve_reminders(&node).await;
    serve_tallies(&node).await;
    assert!(node.queue("work").status(job).await?.is_some());
    node.queue(Reminders::QUEUE).resume().await?;
    until(DEADLINE, async || matches!(tally(&node, "k").add(0).await, Ok(Ok(5)))).await?;
    let again = node.tables().copy_jobs_to(pg.clone()).await;
    assert!(matches!(again, Err(TableError::WrongStore(_))), "{again:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_does_not_run_the_jobs_of_an_outdated_copy() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, folder) = (server.store(), tempfile::tempdir()?);
    let tables = || TablesConfig::alone().stored_in(folder.path().join("tables"));
    let node = Node::builder("a@test").tables(tables()).start().await?;
    serve_tallies(&node).await;
    node.queue("work").add(count_run, ()).await?;
    node.tables().copy_all_to(pg.clone()).await?;
    tally(&node, "k").add(1).await??;
    node.shutdown().await;

    let node =
        Node::builder("a@test").tables(tables()).store(pg.clone()).jobs_in(pg).start().await?;
    Supervisor::one_for_one().child(Queue::new("work").into_child()).start(&node).await?;
    let is_refused =
        async || cell(&node, "problems", "kind").await == Some("JobStoreUnusable".into());
    until(DEADLINE, is_refused).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reminder_that_was_postponed_is_copied_with_its_own_due_time() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    let tables = || TablesConfig::alone().stored_in(folder.path().join("tables"));
    let node = Node::builder("a@test").tables(tables()).start().await?;
    serve_reminders(&node).await;
    serve_tallies(&node).await;
    node.queue(Reminders::QUEUE).pause().await?;
    tally(&node, "k").add_later(5, std::time::Duration::ZERO).await??;
    node.tables().copy_jobs_to(server.store()).await?;
    node.shutdown().await;
    let query = "select due, encode(id, 'hex') from starlings.jobs";
    let row = server.client().await.query_one(query, &[]).await?;
    let id = row.get::<_, &str>(1).parse()?;

    // No node runs the actor.
    let node = Node::builder("a@test").tables(tables()).start().await?;
    serve_reminders(&node).await;
    let queue = node.queue(Reminders::QUEUE);
    queue.resume().await?;
    until(DEADLINE, async || queue.status(id).await.unwrap().unwrap().error.is_some()).await?;
    node.tables().copy_jobs_to(server.store()).await?;
    assert_eq!(server.number(query).await, row.get::<_, i64>(0));
    Ok(())
}
