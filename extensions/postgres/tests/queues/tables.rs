//! Tables that other transactions have locked.

use starlings::prelude::*;
use starlings::store::DatabaseError;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use tokio::time::timeout;

use crate::common::{Fallible, QUEUE, shown};
use crate::servers::{PostgresServer, Process, url};

const WAITING: &str = "select pid from pg_stat_activity where wait_event_type = 'Lock'";

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_gives_way_to_an_open_transaction_and_names_it_as_the_cause() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let (mut client, other) = (server.client().await, server.client().await);
    client.batch_execute(&Postgres::MIGRATIONS[..2].concat()).await?;
    let tx = client.transaction().await?;
    tx.batch_execute("select from starlings.jobs").await?;
    let start_migration = async || {
        let pg = server.store();
        let migration = tokio::spawn(async move { pg.migrate().await });
        let waits = async || !other.query(WAITING, &[]).await.unwrap().is_empty();
        until(DEADLINE, waits).await.map(|()| migration)
    };

    let migration = start_migration().await?;
    timeout(DEADLINE, other.batch_execute("select from starlings.jobs, starlings.queues"))
        .await??;
    let error = timeout(DEADLINE, migration).await??.unwrap_err();
    assert!(matches!(&error, DatabaseError::Unavailable(why) if why.contains("open transaction")));
    assert_eq!(server.number("select version::bigint from starlings.meta").await, 2);

    let migration = start_migration().await?;
    tx.commit().await?;
    Ok(migration.await??)
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_were_given_up_do_not_keep_their_backends() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let Some(pooler) = Process::pgbouncer(server.address).await else { return Ok(()) };
    let (mut client, other) = (server.client().await, server.client().await);
    for address in [server.address, pooler.address] {
        let node = Node::builder("a@test").jobs_in(Postgres::new(&url(address))?).start().await?;
        let id = node.queue(QUEUE).add(shown, ()).await?;
        let tx = client.transaction().await?;
        tx.batch_execute("lock table starlings.jobs").await?;
        // The program's own statement has the same user and application name, and may wait for as long as it likes.
        let program = server.client().await;
        program.batch_execute("set application_name = starlings").await?;
        let own = tokio::spawn(async move { program.batch_execute("table starlings.jobs").await });
        let waiting_count = async || other.query(WAITING, &[]).await.unwrap().len();
        until(DEADLINE, async || waiting_count().await == 1).await?;
        assert!(node.queue(QUEUE).status(id).await.is_err());
        until(DEADLINE, async || waiting_count().await <= 1).await?;
        tx.rollback().await?;
        own.await??;
    }
    Ok(())
}
