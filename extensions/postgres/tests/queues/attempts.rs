//! The identity of attempts, also across an upgrade of the schema.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;

use crate::common::{Fallible, QUEUE, execute, serve, shown, start, until_gone};
use crate::servers::PostgresServer;

#[tokio::test(flavor = "multi_thread")]
async fn an_attempt_cannot_finish_a_job_that_was_added_again_with_its_id() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, client) = (server.store(), server.client().await);
    let node = start("a@test", &server).await?;
    let mut attempts = serve(&node).await?;
    let job = node.queue(QUEUE).add(shown, ());
    let id = job.clone().await?;
    let earlier = attempts.next().await?.job;
    until_gone(&node, id).await?;
    job.await?;
    let current = attempts.next().await?;
    assert_eq!((earlier.id(), earlier.attempt()), (current.job.id(), current.job.attempt()));
    assert_eq!(execute(&client, &pg.finish(&earlier)).await, Err(Postgres::JOB_STALE.to_owned()));
    Ok(execute(&client, &pg.finish(&current.job)).await?)
}

/// The test calls the functions that a build for schema 2 calls, both before and after the migration. Its dispatcher and its
/// worker are then gone, and have left one job running and one waiting.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_schema_2_opens_and_still_serves_its_build() -> Fallible {
    const CLAIM: &str = r"select from starlings.commit_step(
        'work', head, array[head], '[]', '{test.shown}', '{1}', array['\x03774068010100'::bytea], '{1}', null, 0)";
    const HEAD: &str = r"'\x01086f6c644074657374bbbda582d7f89803160000000100'::bytea";
    let checksum = |sum: u32, byte: u8| sum.wrapping_mul(31).wrapping_add(byte.into());
    assert_eq!(
        Postgres::MIGRATIONS[1].bytes().fold(0, checksum),
        3_964_067_949,
        "it must not change"
    );
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let (pg, client) = (server.store(), server.client().await);
    client.batch_execute(&Postgres::MIGRATIONS[..2].concat()).await?;
    client
        .batch_execute(&format!("select starlings.take_queue_over('work', null, {HEAD})"))
        .await?;
    let node = start("new@test", &server).await?;
    let [running, finished, waiting] = [(); 3].map(|()| node.queue(QUEUE).add(shown, ()));
    let claim = CLAIM.replace("head", HEAD);
    execute(&client, &pg.enqueue(&running)?).await?;
    assert_eq!(client.execute(&claim, &[]).await?, 1);

    pg.migrate().await?;
    execute(&client, &pg.enqueue(&finished)?).await?;
    assert_eq!(client.execute(&claim, &[]).await?, 1);
    let id = finished.id();
    let finish = format!(r#"{{"change": "finish", "queue": "work", "id": "{id}", "attempt": 1}}"#);
    client.execute("select starlings.change_queue($1)", &[&finish]).await?;
    execute(&client, &pg.enqueue(&waiting)?).await?;

    let mut attempts = serve(&node).await?;
    assert_eq!(attempts.next().await?.job.id(), waiting.id());
    let retried = attempts.next().await?.job;
    assert_eq!((retried.id(), retried.attempt()), (running.id(), 2));
    until_gone(&node, running.id()).await?;
    until_gone(&node, finished.id()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_retry_of_a_cron_job_does_not_cover_the_next_occurrence() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    node.queue(QUEUE).add(shown, ()).cron("yearly", "0 0 1 1 *", "UTC").await?;
    server
        .client()
        .await
        .batch_execute("update starlings.jobs set due = 1000000, failures = 1")
        .await?;
    let mut attempts = serve(&node).await?;
    assert_eq!(attempts.next().await?.job.run(), 1);
    assert_eq!(attempts.next().await?.job.run(), 2);
    Ok(())
}

/// The database has schema 4 at first, which this build accepts.
#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_a_new_schedule_drops_does_not_leave_its_number_to_the_next() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let client = server.client().await;
    client.batch_execute(&Postgres::MIGRATIONS[..4].concat()).await?;
    let node = start("a@test", &server).await?;
    node.queue(QUEUE).add(shown, ()).cron("tick", "0 0 1 1 *", "UTC").await?;
    client.batch_execute("update starlings.jobs set failures = 1, error = 'no'").await?;
    server.store().migrate().await?;
    node.queue(QUEUE).add(shown, ()).cron("tick", "* * * * * *", "UTC").await?;
    assert_eq!(serve(&node).await?.next().await?.job.run(), 2);
    Ok(())
}

/// The test writes what a dispatcher leaves that has given the attempt up, and then has another one take over.
#[tokio::test(flavor = "multi_thread")]
async fn an_attempt_that_was_given_up_resumes() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    let mut attempts = serve(&node).await?;
    let id = node.queue(QUEUE).add(shown, ()).unique("key").await?;
    let running = attempts.next().await?;
    let loss =
        "update starlings.jobs set state = 0, worker = null, error = 'lost its worker (1): ';
        update starlings.queues set head = null";
    server.client().await.batch_execute(loss).await?;
    let resumed = "select count(*) from starlings.jobs where state = 1 and has_key and attempt = 1";
    until(DEADLINE, async || server.number(resumed).await == 1).await?;
    drop(running);
    until_gone(&node, id).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_waits_for_the_running_one_with_its_key_even_after_a_takeover() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    let mut attempts = serve(&node).await?;
    Supervisor::one_for_one().child(Worker::of(QUEUE).job(shown).into_child()).start(&node).await?;
    let queue = node.queue(QUEUE);
    queue.add(shown, ()).coalesce("key").await?;
    let running = attempts.next().await?;
    let add_waiting = async || -> Fallible<JobId> {
        let id = queue.add(shown, ()).coalesce("key").await?;
        until(DEADLINE, async || queue.status(id).await.unwrap().unwrap().error.is_some()).await?;
        Ok(id)
    };
    add_waiting().await?;
    server.client().await.batch_execute("update starlings.queues set head = null").await?;
    let latest = add_waiting().await?;
    drop(running);
    assert_eq!(attempts.next().await?.job.id(), latest);
    Ok(())
}

/// The test makes the job die just before it succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_success_does_not_wait_for_a_transaction_that_takes_its_key() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (node, client) = (start("a@test", &server).await?, server.client().await);
    let mut attempts = serve(&node).await?;
    let add = || node.queue(QUEUE).add(shown, ()).unique("key");
    let id = add().await?;
    let running = attempts.next().await?;
    let death = "update starlings.jobs set state = 2, worker = null, has_key = false, error = 'lost its worker (3): '";
    client.batch_execute(death).await?;
    client.batch_execute("begin").await?;
    execute(&client, &server.store().enqueue(add())?).await?;
    server.client().await.batch_execute("update starlings.queues set head = null").await?;
    drop(running);
    until_gone(&node, id).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_job_is_not_retried_while_another_has_its_coalescing_key() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (node, client) = (start("a@test", &server).await?, server.client().await);
    let queue = node.queue(QUEUE);
    for key in ["key".to_owned(), "k".repeat(200)] {
        let dead = queue.add(shown, ()).coalesce(&key).await?;
        client.batch_execute("update starlings.jobs set state = 2, has_key = false").await?;
        let newer = queue.add(shown, ()).coalesce(&key).await?;
        assert!(!queue.retry(dead).await?);
        assert!(queue.cancel(newer).await? && queue.retry(dead).await?);
    }
    Ok(())
}
