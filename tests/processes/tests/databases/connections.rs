//! Servers that refuse connections for a while, and passwords that rotate.

use futures_util::future::join_all;
use starlings::prelude::*;
use starlings::store::{DatabaseError, Store};
use starlings::until;
use starlings_conformance::{Link, Relay};
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use starlings_redis::Redis;

use crate::common::{Log, cell, node_with_jobs};
use crate::servers::{PASSWORD, PostgresServer, Process, url};

#[remote(name = "test.waiting")]
async fn waiting(_job: Job) {}

/// The first renewal takes the only place in the server.
#[tokio::test(flavor = "multi_thread")]
async fn at_the_connection_limit_all_operations_share_the_open_connections() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let script = format!(
        "create role shop login password '{PASSWORD}' connection limit 1;
        grant usage on schema starlings to shop;
        grant all on all tables in schema starlings to shop"
    );
    server.client().await.batch_execute(&script).await?;
    let pg = Postgres::new(&format!("{}?user=shop", url(server.address)))?;
    let node = node_with_jobs("a@test", &pg).await;
    tokio::time::timeout(DEADLINE, node.tables().ready()).await??;
    let add = async |_| node.queue("mail").add(waiting, ()).await;
    for outcome in join_all((0..50).map(add)).await {
        outcome?;
    }
    Ok(until(DEADLINE, async || cell(&node, "store", "is_up").await == Some(true.into())).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_are_not_needed_are_closed() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, mut client) = (server.store(), server.client().await);
    let count = "select count(*) from pg_stat_activity where application_name = 'starlings'";
    let tx = client.transaction().await?;
    tx.batch_execute("lock table starlings.locks").await?;
    let reads = async {
        loop {
            join_all((0..8).map(|_| pg.held_keys(1))).await;
        }
    };
    tokio::select! {
        () = reads => {}
        outcome = until(DEADLINE, async || server.number(count).await >= 6) => outcome?,
    }
    tx.rollback().await?;
    let _node = crate::common::node_with("a@test", pg).await;
    Ok(until(DEADLINE, async || server.number(count).await <= 3).await?)
}

/// The link opens as soon as a later operation has failed, so the first attempt to add the job has failed too.
#[tokio::test(flavor = "multi_thread")]
async fn adding_a_job_outlasts_a_short_outage() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let relay = Relay::to(server.address).await?;
    let is_added = async || {
        relay.set(Link::Cut);
        let pg = Postgres::new(&url(relay.address())).unwrap();
        let node = Node::builder("a@test").jobs_in(pg.clone()).start().await.unwrap();
        let began = tokio::time::Instant::now();
        let add = async { node.queue("mail").add(waiting, ()).await };
        let outage = async {
            for _ in 0..3 {
                assert!(matches!(pg.held_keys(1).await, Err(DatabaseError::Unavailable(_))));
            }
            relay.set(Link::Open);
        };
        let (outcome, ()) = tokio::join!(add, outage);
        // A stalled machine may make the outage a long one, and then the test begins again.
        assert!(outcome.is_ok() || began.elapsed().as_secs() >= 5, "{outcome:?}");
        node.shutdown().await;
        outcome.is_ok()
    };
    Ok(until(DEADLINE, is_added).await?)
}

#[tokio::test]
async fn a_pool_that_cannot_grow_warns_once() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (pg, log) = (server.store(), Log::capture());
    until(DEADLINE, async || pg.held_keys(1).await.is_ok()).await?;
    server.client().await.batch_execute("alter role postgres password 'rotated'").await?;
    let warnings = async || {
        join_all((0..50).map(|_| pg.held_keys(1))).await;
        log.text().matches("cannot open another connection").count()
    };
    until(DEADLINE, async || warnings().await > 0).await?;
    assert_eq!(warnings().await, 1);
    assert!(!log.text().contains(PASSWORD));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_list_of_hosts_fails_over_in_both_directions() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let relays = [Relay::to(server.address).await?, Relay::to(server.address).await?];
    let (host, [a, b]) = ("127.0.0.1", relays.each_ref().map(|it| it.address().port()));
    let login = format!("postgres://postgres:{PASSWORD}@");
    for url in [
        format!("{login}{host}:{a},{host}:{b}/postgres"),
        format!("{login}/postgres?host={host},{host}&port={a},{b}"),
        format!("{login}/postgres?host={host}&port={a}&host={host}&port={b}"),
        format!("user=postgres password={PASSWORD} host={host},{host} port={a},{b}"),
    ] {
        let pg = Postgres::new(&url)?;
        for (cut, open) in [(0, 1), (1, 0)] {
            relays[cut].set(Link::Cut);
            relays[open].set(Link::Open);
            until(DEADLINE, async || pg.held_keys(1).await.is_ok()).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_connections_use_the_password_of_the_file_or_the_one_that_was_set() -> Fallible {
    let Some(postgres) = PostgresServer::start().await else { return Ok(()) };
    let options = format!("--requirepass {PASSWORD}");
    let Some(server) = Process::redis(&options).await else { return Ok(()) };
    let file = tempfile::NamedTempFile::new()?;
    let parameter = format!("password_file={}", file.path().display());
    let pg = Postgres::new(&format!("postgres://postgres@{}?{parameter}", postgres.address))?;
    let redis = Redis::new(&format!("redis://{}?{parameter}", server.address))?;
    let both_are = async |is_accepted: bool| {
        let is_expected = async |store: &dyn Store| match store.held_keys(1).await {
            Err(DatabaseError::Misconfigured(why)) => !is_accepted && !why.contains(PASSWORD),
            outcome => outcome.is_ok() && is_accepted,
        };
        until(DEADLINE, async || is_expected(&pg).await && is_expected(&redis).await).await
    };
    std::fs::write(&file, "expired")?;
    both_are(false).await?;
    std::fs::write(&file, format!("{PASSWORD}\r\n"))?;
    both_are(true).await?;

    std::fs::write(&file, "expired")?;
    postgres.kill().await;
    postgres.boot().await;
    server.restart().await;
    both_are(false).await?;
    pg.set_password(PASSWORD);
    redis.set_password(PASSWORD);
    Ok(both_are(true).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_without_room_for_a_client_is_an_outage() -> Fallible {
    let options = format!("--requirepass {PASSWORD} --maxclients 1");
    let Some(server) = Process::redis(&options).await else { return Ok(()) };
    let url = format!("redis://:{PASSWORD}@{}", server.address);
    let first = Redis::new(&url)?;
    until(DEADLINE, async || first.held_keys(1).await.is_ok()).await?;
    let outcome = Redis::new(&url)?.held_keys(1).await;
    assert!(matches!(outcome, Err(DatabaseError::Unavailable(_))), "{outcome:?}");
    Ok(())
}
