//! Rows that other transactions have locked.

use std::time::Duration;

use starlings_jobs::prelude::*;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::common::{Fallible, QUEUE, execute, serve, shown, start, until_gone};
use crate::servers::PostgresServer;

// promise: store.transaction
#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_locked_jobs_do_not_stall_the_others() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let node = start("a@test", &server).await?;
    let queue = node.queue(QUEUE);
    let job = || queue.add(shown, ()).priority(Priority::High);
    let additions: Vec<_> = (0..2000).map(|_| pg.enqueue(job()).unwrap().argument).collect();
    let add_all = "select starlings.change_queue(change) from unnest($1::text[]) change";
    client.execute(add_all, &[&additions]).await?;
    let tx = client.transaction().await?;
    tx.batch_execute("select from starlings.jobs for update").await?;
    let free = [job().await?, queue.add(shown, ()).await?];
    let mut attempts = serve(&node).await?;
    for id in free {
        assert_eq!(attempts.next().await?.job.id(), id);
    }
    tx.rollback().await?;
    attempts.next().await.map(drop)
}

/// The job succeeds while the transaction has locked its row. Its worker and its dispatcher are gone before the rollback.
#[tokio::test(flavor = "multi_thread")]
async fn a_job_whose_replacement_is_rolled_back_after_the_queue_has_moved_does_not_run_again()
-> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let first = start("a@test", &server).await?;
    let mut attempts = serve(&first).await?;
    let job = || first.queue(QUEUE).add(shown, ());
    let id = job().replace("key").await?;
    let running = attempts.next().await?;
    let tx = client.transaction().await?;
    execute(&tx, &pg.enqueue(job().replace("key"))?).await?;
    drop(running);
    let other = job().await?;
    drop(attempts.next().await?);
    until_gone(&first, other).await?;
    first.shutdown().await;

    let second = start("b@test", &server).await?;
    let mut attempts = serve(&second).await?;
    let other = second.queue(QUEUE).add(shown, ()).await?;
    assert_eq!(attempts.next().await?.job.id(), other);
    tx.rollback().await?;
    until_gone(&second, id).await?;
    assert!(attempts.0.is_empty(), "the job has run again");
    Ok(())
}

/// The trigger plays an overloaded server: each call holds the row for longer than another waits for it, and all of them
/// together take longer than an operation is retried.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_replacements_of_one_key_all_succeed_on_a_slow_server() -> Fallible {
    const SLOW_DOWN: &str = "
        create function slow() returns trigger language plpgsql as 'begin perform pg_sleep(0.08); return null; end';
        create trigger slow after insert on starlings.jobs for each row execute function slow()";
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    server.client().await.batch_execute(SLOW_DOWN).await?;
    let queue = start("a@test", &server).await?.queue(QUEUE);
    let replace = |_| queue.add(shown, ()).replace("key").into_future();
    for outcome in (0..100).map(replace).collect::<JoinSet<_>>().join_all().await {
        outcome?;
    }
    assert_eq!(server.number("select count(*) from starlings.jobs").await, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn replacements_that_wait_for_an_open_transaction_fail_together() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let node = start("a@test", &server).await?;
    let job = || node.queue(QUEUE).add(shown, ()).replace("key");
    let tx = client.transaction().await?;
    execute(&tx, &pg.enqueue(job())?).await?;
    let began = Instant::now();
    let calls: JoinSet<_> = (0..1000).map(|_| job().into_future()).collect();
    for outcome in calls.join_all().await {
        let error = outcome.unwrap_err();
        assert!(error.is_retry_safe() && error.to_string().contains("has locked a row"), "{error}");
    }
    assert!(began.elapsed() < Duration::from_secs(30), "{:?}", began.elapsed());
    tx.rollback().await?;
    Ok(job().await.map(drop)?)
}
