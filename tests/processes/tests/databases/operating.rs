//! Discovery, health, reports, restores, and the move from the tables into a database.

use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_redis::Redis;

use crate::common::{cell, listening, node_with, serve_tallies, stored, tally};
use crate::servers::{PostgresServer, Process, url};

#[tokio::test(flavor = "multi_thread")]
async fn nodes_find_each_other_and_notice_one_that_uses_another_database() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let Some(redis_server) = Process::durable_redis().await else { return Ok(()) };
    let (pg, redis) = (server.store(), Redis::new(&format!("redis://{}", redis_server.address))?);
    let stray = listening("stray@test")
        .store(redis.clone())
        .discover_by(redis.discovery("shop"))
        .start()
        .await?;
    let stranger = listening("stranger@test")
        .discover_by(pg.discovery("bank"))
        .discover_by(redis.discovery("bank"))
        .start()
        .await?;
    let a = listening("a@test").store(pg.clone()).discover_by(pg.discovery("shop")).start().await?;
    let b = listening("b@test").store(pg.clone()).discover_by(pg.discovery("shop"));
    let b = b.discover_by(redis.discovery("shop")).start().await?;
    let nodes = [&a, &b, &stray];
    until(DEADLINE, async || nodes.iter().all(|node| node.nodes().len() == 2)).await?;
    until(DEADLINE, async || {
        nodes.map(|node| node.tables().check_ready().is_ok()) == [true, true, false]
    })
    .await?;
    assert!(stray.tables().check_ready().unwrap_err().to_string().contains("in another database"));
    assert!(stranger.nodes().is_empty());

    let _lock = a.lock(["key"]).await?;
    assert_eq!(cell(&b, "locks", "node").await, Some("a@test".into()));
    assert_eq!(
        cell(&a, "store", "name").await,
        Some(format!("postgres://{}/postgres", server.address).into())
    );
    assert_eq!(cell(&a, "store_gauges", "name").await, Some("dead_job_rows".into()));
    assert!(matches!(cell(&a, "store", "latency").await, Some(Cell::Time(_))));
    assert_eq!(cell(&stray, "store", "is_up").await, Some(false.into()));
    server.kill().await;
    until(DEADLINE, async || cell(&a, "store", "is_up").await == Some(false.into())).await?;
    assert!(matches!(cell(&a, "store", "error").await, Some(Cell::Text(_))));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn states_are_copied_from_the_tables_and_outlast_a_dump_after_which_tokens_still_rise()
-> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (old, new) = (
        Node::builder("old@test").tables(TablesConfig::alone().in_memory()).start().await?,
        node_with("new@test", server.store()).await,
    );
    serve_tallies(&old).await;
    serve_tallies(&new).await;
    for number in 0..300 {
        tally(&old, &number.to_string()).add(number).await??;
    }
    assert_eq!(old.tables().copy_states_to(server.store()).await?, 300);
    assert_eq!(old.tables().copy_states_to(server.store()).await?, 0);
    assert_eq!(tally(&new, "7").add(1).await??, 8);
    assert_eq!(tally(&new, "8").add(1).await??, 9);
    assert_eq!(new.tables().keyed_states::<u64>("tallies").range(..).await?.count(), 300);

    let database = url(server.address);
    server.run("pg_dump", &format!("-d {database} -F c -f dump")).await;
    let mut token = new.lock(["key"]).await?.token();
    for _ in 0..3 {
        token = new.lock(["key"]).await?.token();
    }
    server.run("pg_restore", &format!("-d {database} --clean --single-transaction dump")).await;
    let after = node_with("after@test", server.store()).await;
    assert!(after.lock(["key"]).await?.token() > token);
    assert_eq!(stored(&after, "8").await, Some(9));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_without_the_store_of_its_peer_is_not_ready_once_it_uses_saved_state() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let with_store = listening("a@test").store(server.store()).start().await?;
    let voter =
        listening("b@test").tables(TablesConfig::voters(["b@test"]).in_memory()).start().await?;
    voter.connect(with_store.name(), with_store.address().as_deref()).await?;
    until(DEADLINE, async || cell(&with_store, "store", "is_up").await == Some(true.into()))
        .await?;
    voter.tables().ready().await?;
    voter.tables().check_ready()?;

    serve_tallies(&voter).await;
    tally(&voter, "k").add(1).await??;
    until(DEADLINE, async || voter.tables().check_ready().is_err()).await?;
    let error = voter.tables().check_ready().unwrap_err();
    assert!(error.to_string().contains("a@test has a store"), "{error}");

    // A node without tables does not count, but one that shares them puts the node with the store in the minority.
    let front = listening("front@test").start().await?;
    voter.connect(front.name(), front.address().as_deref()).await?;
    assert!(voter.tables().check_ready().is_err());
    let other =
        listening("c@test").tables(TablesConfig::voters(["b@test"]).in_memory()).start().await?;
    voter.connect(other.name(), other.address().as_deref()).await?;
    until(DEADLINE, async || voter.tables().check_ready().is_ok()).await?;
    other.shutdown().await;
    until(DEADLINE, async || voter.tables().check_ready().is_err()).await?;
    with_store.shutdown().await;
    Ok(until(DEADLINE, async || voter.tables().check_ready().is_ok()).await?)
}
