//! Locks and jobs within the program's own SQL transactions, and within those of actors.

use std::time::Duration;

use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_postgres::{Postgres, Sql};
use starlings_runtime::internal::services::NodeForServices;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;
use tokio_postgres::Transaction;

use crate::common::{
    cell, listening, node_with_jobs, serve_reminders, serve_tallies, stored, tally,
};
use crate::servers::PostgresServer;

/// Passes the attempt to the test, and returns when the test has dropped its sender.
#[remote(name = "test.shown")]
async fn shown(job: Job, node: &Node) {
    let (running, mut ended) = channel(1);
    node.find_extension::<Sender<Attempt>>()
        .unwrap()
        .try_send(Attempt { job, _running: running })
        .unwrap();
    ended.recv().await;
}

struct Attempt {
    job: Job,
    _running: Sender<()>,
}

async fn serve(node: &Node, queue: Queue) -> Fallible<Receiver<Attempt>> {
    let (sender, attempts) = channel::<Attempt>(64);
    node.extension(|| sender);
    let worker = Worker::of("work").job(shown).slots(1).into_child();
    Supervisor::one_for_one().child(queue.into_child()).child(worker).start(node).await?;
    Ok(attempts)
}

/// The error is the SQLSTATE.
async fn execute(tx: &Transaction<'_>, sql: &Sql) -> Result<(), String> {
    tx.execute(sql.text, &[&sql.argument])
        .await
        .map(drop)
        .map_err(|error| error.code().unwrap().code().to_owned())
}

// promise: store.transaction
#[tokio::test(flavor = "multi_thread")]
async fn a_job_is_added_and_finished_with_the_programs_own_transaction() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let node = node_with_jobs("a@test", &pg).await;
    let (mut attempts, queue) = (serve(&node, Queue::new("work")).await?, node.queue("work"));
    let tx = client.transaction().await?;
    execute(&tx, &pg.enqueue(queue.add(shown, ()).unique("order"))?).await?;
    tx.rollback().await?;
    let job = queue.add(shown, ()).unique("order");
    let tx = client.transaction().await?;
    execute(&tx, &pg.enqueue(&job)?).await?;
    tx.commit().await?;
    let first = timeout(DEADLINE, attempts.recv()).await?.unwrap();
    assert_eq!(first.job.id(), job.id());

    // The attempt ends while its transaction is still open, which must not stall the queue.
    let finish = pg.finish(&first.job);
    let tx = client.transaction().await?;
    execute(&tx, &finish).await?;
    drop(first);
    let next = queue.add(shown, ()).await?;
    assert_eq!(timeout(DEADLINE, attempts.recv()).await?.unwrap().job.id(), next);
    tx.commit().await?;
    assert_eq!(
        execute(&client.transaction().await?, &finish).await.unwrap_err(),
        Postgres::JOB_STALE
    );
    until(DEADLINE, async || server.number("select count(*) from starlings.jobs").await == 0)
        .await?;
    assert!(attempts.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_is_paused_in_its_transaction_delays_its_successor_only_for_a_while()
-> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let node = node_with_jobs("a@test", &pg).await;
    let first = node.lock(["key"]).await?;
    let fence = pg.holds(&first)?;
    let tx = client.transaction().await?;
    execute(&tx, &fence).await?;
    drop(first);
    let _second = node.lock(["key"]).await?;
    assert!(tx.commit().await.is_err());
    assert_eq!(
        execute(&server.client().await.transaction().await?, &fence).await.unwrap_err(),
        Postgres::LOCK_LOST
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reminder_outlasts_its_node_and_no_transaction_spans_two_stores() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let start = async |name| {
        let builder = Node::builder(name).store(server.store()).jobs_in(server.store());
        let node = builder.tables(TablesConfig::alone().in_memory()).start().await.unwrap();
        serve_reminders(&node).await;
        serve_tallies(&node).await;
        node
    };
    let node = start("a@test").await;
    node.queue(Reminders::QUEUE).pause().await?;
    tally(&node, "k").add_later(5, Duration::ZERO).await??;
    assert_eq!(cell(&node, "queues", "waiting").await, Some(Cell::Count(1)));

    let (lock, job) = (node.lock(["key"]).await?, node.queue("work").add(shown, ()));
    assert!(matches!(tally(&node, "k").save_with_row().await?, Err(TableError::OtherStore)));
    assert!(matches!(node.transaction(|tx| tx.holds(&lock)).await, Err(TableError::OtherStore)));
    assert!(matches!(node.transaction(|tx| tx.enqueue(&job)).await, Err(TableError::OtherStore)));
    assert_eq!(stored(&node, "k").await, Some(0));
    node.shutdown().await;

    let node = start("b@test").await;
    node.queue(Reminders::QUEUE).resume().await?;
    until(DEADLINE, async || stored(&node, "k").await == Some(5)).await?;
    drop(node.lock(["key"]).timeout(Duration::ZERO).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_holder_of_several_keys_is_fenced_when_one_of_them_is_taken() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let node = node_with_jobs("a@test", &pg).await;
    let lock = node.lock(["tea", "jam"]).await?;
    // This is what a claim of another node leaves behind when the holder's session has expired.
    client.batch_execute("delete from starlings.locks where key = 'tea'").await?;
    assert_eq!(
        execute(&client.transaction().await?, &pg.holds(&lock)?).await.unwrap_err(),
        Postgres::LOCK_LOST
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_job_costs_the_others_neither_their_slot_nor_their_rate_nor_the_connections()
-> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let node = node_with_jobs("a@test", &pg).await;
    let queue = node.queue("work");
    let locked = queue.add(shown, ()).priority(Priority::High).unique("key").await?;
    let tx = client.transaction().await?;
    execute(&tx, &pg.cancel(queue.cancel(locked))?).await?;
    let rivals: Vec<_> =
        (0..20).map(|_| tokio::spawn(queue.add(shown, ()).unique("key").into_future())).collect();
    // Reads that are begun and then not polled must not keep their connections either.
    let states = node.tables().singleton_states::<u64>();
    let mut parked: Vec<_> = (0..20).map(|_| Box::pin(states.get("name"))).collect();
    for read in &mut parked {
        let _ = timeout(Duration::ZERO, read).await;
    }
    let other = queue.add(shown, ()).await?;
    let mut attempts = serve(&node, Queue::new("work").rate(2, Duration::from_secs(3600))).await?;
    assert_eq!(timeout(DEADLINE, attempts.recv()).await?.unwrap().job.id(), other);
    rivals.iter().for_each(tokio::task::JoinHandle::abort);
    tx.rollback().await?;
    assert_eq!(timeout(DEADLINE, attempts.recv()).await?.unwrap().job.id(), locked);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_larger_side_of_a_partition_gets_the_queue() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let start = async |name| listening(name).jobs_in(server.store()).start().await;
    let (alone, b, c) =
        (start("alone@test").await?, start("b@test").await?, start("c@test").await?);
    Supervisor::one_for_one().child(Queue::new("work").into_child()).start(&alone).await?;
    until(DEADLINE, async || {
        cell(&alone, "queues", "dispatcher").await == Some("alone@test".into())
    })
    .await?;
    b.connect(c.name(), c.address().as_deref()).await?;
    let mut attempts = serve(&b, Queue::new("work")).await?;
    let id = c.queue("work").add(shown, ()).await?;
    assert_eq!(timeout(DEADLINE, attempts.recv()).await?.unwrap().job.id(), id);
    Ok(())
}
