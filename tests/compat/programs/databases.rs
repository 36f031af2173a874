//! A program for 0.1.3 that keeps its state in Postgres or Redis. No server listens, so it sees the errors of an outage.

use std::time::Duration;

use starlings::prelude::*;
use starlings::store::{DatabaseError, Store};
use starlings::tables::NoQuorumCause;
use starlings_jobs::prelude::*;
use starlings_postgres::{Postgres, Sql};
use starlings_redis::Redis;

#[remote(name = "compat.bill")]
async fn bill(job: Job, _order: u64) {
    let pg = Postgres::new("postgres://db/shop").unwrap();
    let _finish: Sql = pg.finish(&job);
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    assert!(matches!(Postgres::new("mysql://db"), Err(DatabaseError::Misconfigured(_))));
    let pg = Postgres::new(&format!(
        "postgres://shop:secret@{address}/shop?sslmode=disable&pool_size=2"
    ))?;
    assert!(matches!(pg.migrate().await, Err(DatabaseError::Unavailable(_))));
    assert!(Postgres::MIGRATIONS[0].contains("starlings.states") && !pg.name().contains("secret"));
    assert_eq!((Postgres::LOCK_LOST, Postgres::JOB_STALE), ("SL001", "SL002"));

    let builder =
        Node::builder("shop@localhost").listen("127.0.0.1:0").cookie("a cookie").port_mapper(None);
    let node = builder
        .store(pg.clone())
        .jobs_in(pg.clone())
        .discover_by(pg.discovery("shop"))
        .start()
        .await?;
    let queue = node.queue("billing");
    let sql = pg.enqueue(queue.add(bill, 7))?;
    let (text, _argument): (&'static str, String) = (sql.text, sql.argument);
    assert!(text.contains("$1") && pg.cancel(queue.cancel_key("order"))?.text.contains("$1"));
    let error = queue.add(bill, 7).await.unwrap_err();
    assert!(matches!(error, JobError::Table(TableError::NoQuorum(NoQuorumCause::Database(_)))));
    assert!(
        node.lock(["key"]).timeout(Duration::from_millis(100)).await.unwrap_err().is_retry_safe()
    );
    node.shutdown().await;

    let redis = Redis::new(&format!("redis://{address}/0"))?.accept_lost_writes();
    let _builder =
        Node::builder("shop@localhost").store(redis.clone()).discover_by(redis.discovery("shop"));
    let node = Node::builder("old@localhost").start().await?;
    assert!(matches!(pg.holds(&node.lock(["key"]).await?), Err(TableError::OtherStore)));
    assert_eq!(node.tables().copy_states_to(redis).await?, 0);
    assert!(node.tables().keyed_states::<u64>("carts").first(.., 10).await?.is_empty());
    Ok(())
}
