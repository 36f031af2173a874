//! Rows that other transactions have locked.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::common::{Attempts, Fallible, QUEUE, execute, serve, shown, start, until_gone};
use crate::servers::PostgresServer;

// promise: store.transaction: A job is added or finished if and only if the program's own SQL transaction commits, and
// the queue continues while an open transaction has locked some of its jobs. Locked jobs slow the queue down, and stall
// it only if one pass over them exceeds 5 s.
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

/// The trigger holds each call until both have reached the server, before either has locked a row.
#[tokio::test(flavor = "multi_thread")]
async fn replacements_of_one_key_overlap_while_they_meet_no_conflict() -> Fallible {
    const MEET: &str = "
        create sequence arrivals;
        create function meet() returns trigger language plpgsql as $$ begin
            perform nextval('arrivals');
            while (select last_value from arrivals) < 2 loop perform pg_sleep(0.01); end loop;
            return new;
        end $$;
        create trigger meet before insert on starlings.jobs for each row execute function meet()";
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    server.client().await.batch_execute(MEET).await?;
    let queue = start("a@test", &server).await?.queue(QUEUE);
    let replace = || queue.add(shown, ()).replace("key").into_future();
    tokio::try_join!(replace(), replace())?;
    assert_eq!(server.number("select count(*) from starlings.jobs").await, 1);
    Ok(())
}

// promise: store.transaction
#[tokio::test(flavor = "multi_thread")]
async fn locked_jobs_are_passed_over_once_per_poll_instead_of_in_each_step() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (node, mut client) = (start("a@test", &server).await?, server.client().await);
    add_jobs(&server, &node, 1000).await?;
    let tx = client.transaction().await?;
    tx.batch_execute("select from starlings.jobs for update").await?;
    let began = Instant::now();
    let attempts = serve(&node).await?;
    check_rows_read(&server, node, attempts, began, 2 * 1000).await
}

// promise: store.transaction
#[tokio::test(flavor = "multi_thread")]
async fn deferred_outcomes_are_retried_once_per_poll_instead_of_in_each_step() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (node, mut client) = (start("a@test", &server).await?, server.client().await);
    add_jobs(&server, &node, 50).await?;
    let tx = client.transaction().await?;
    let began = Instant::now();
    let mut attempts = serve(&node).await?;
    for _ in 0..50 {
        let running = attempts.next().await?;
        let lock = "select from starlings.jobs where id = $1 for update";
        tx.execute(lock, &[&running.job.id().to_bytes().as_slice()]).await?;
    }
    check_rows_read(&server, node, attempts, began, 6 * 50).await
}

async fn add_jobs(server: &PostgresServer, node: &Node, count: usize) -> Fallible {
    let (pg, queue) = (server.store(), node.queue(QUEUE));
    let additions: Vec<_> =
        (0..count).map(|_| pg.enqueue(queue.add(shown, ())).unwrap().argument).collect();
    let add_all = "select starlings.change_queue(change) from unnest($1::text[]) change";
    Ok(server.client().await.execute(add_all, &[&additions]).await.map(drop)?)
}

/// Runs 100 jobs, and checks how many rows the node has read. A slower machine polls more often, and may read more.
async fn check_rows_read(
    server: &PostgresServer,
    node: Node,
    mut attempts: Attempts,
    began: Instant,
    rows_per_poll: i64,
) -> Fallible {
    // A backend publishes its statistics when it exits.
    const END_BACKENDS: &str = "select count(pg_terminate_backend(pid)) from pg_stat_activity where application_name = 'starlings'";
    const READ: &str = "select idx_tup_fetch from pg_stat_user_tables where relname = 'jobs'";
    add_jobs(server, &node, 100).await?;
    for _ in 0..100 {
        attempts.next().await?;
    }
    node.shutdown().await;
    let poll_count = i64::try_from(began.elapsed().as_millis() / 200)? + 2;
    until(DEADLINE, async || server.number(END_BACKENDS).await == 0).await?;
    let read = server.number(READ).await;
    assert!(read < poll_count * rows_per_poll + 3000, "{read} rows in {poll_count} polls");
    Ok(())
}
