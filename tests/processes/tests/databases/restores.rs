//! Databases that are restored, or are short of memory or durability for a while.

use std::time::Duration;

use starlings::prelude::*;
use starlings::store::{StateKey, Store as _};
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_postgres::internal::PostgresForRunner as _;
use starlings_redis::Redis;

use crate::common::{admin_of, node_with, serve_tallies, stored, tally};
use crate::servers::{PostgresServer, Process, url};

#[tokio::test(flavor = "multi_thread")]
async fn tokens_still_rise_after_a_restore_of_only_the_data() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (database, before) = (url(server.address), node_with("before@test", server.store()).await);
    let mut token = before.lock(["key"]).await?.token();
    server.run("pg_dump", &format!("-d {database} -F c -f dump")).await;
    for _ in 0..3 {
        token = before.lock(["key"]).await?.token();
    }
    before.shutdown().await;
    let client = server.client().await;
    let second_row = "insert into starlings.meta select 'other', version, 1, 0 from starlings.meta";
    assert!(client.batch_execute(second_row).await.is_err());
    client
        .batch_execute(
            "truncate starlings.meta, starlings.boot, starlings.sessions, starlings.locks",
        )
        .await?;
    server.run("pg_restore", &format!("-d {database} --data-only --single-transaction dump")).await;
    let after = node_with("after@test", server.store()).await;
    assert!(after.lock(["key"]).await?.token() > token);
    Ok(())
}

#[tokio::test]
async fn a_database_counts_as_existing_only_once_its_restore_is_complete() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let database = url(server.address);
    server.run("pg_dump", &format!("-d {database} -F c -f dump")).await;
    server.client().await.batch_execute("drop schema starlings cascade").await?;

    server
        .run("pg_restore", &format!("-d {database} --section=pre-data --section=data dump"))
        .await;
    assert!(server.store().is_new().await.unwrap_err().to_string().contains("restore"));

    server.run("pg_restore", &format!("-d {database} --section=post-data dump")).await;
    assert!(!server.store().is_new().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_redis_still_renews_leases_and_loads_and_removes_states() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let url = format!("redis://{}", server.address);
    let before = node_with("before@test", Redis::new(&url)?).await;
    serve_tallies(&before).await;
    for key in ["kept", "removed"] {
        tally(&before, key).add(7).await??;
    }
    before.shutdown().await;
    let mut admin = admin_of(&server).await;
    redis::cmd("CONFIG").arg(("SET", "maxmemory", 1)).exec_async(&mut admin).await?;

    let node = node_with("after@test", Redis::new(&url)?).await;
    tokio::time::timeout(DEADLINE, node.tables().ready()).await??;
    serve_tallies(&node).await;
    assert!(node.tables().keyed_states::<u64>("tallies").remove("removed").await?);
    assert!(tally(&node, "kept").add(1).timeout(Duration::from_secs(1)).await.is_err());
    redis::cmd("CONFIG").arg(("SET", "maxmemory", 0)).exec_async(&mut admin).await?;
    Ok(until(DEADLINE, async || stored(&node, "kept").await == Some(8)).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_is_not_durable_until_it_has_written_its_first_append_only_file() -> Fallible {
    let Some(server) = Process::redis("--appendfsync always --rdb-key-save-delay 600000000").await
    else {
        return Ok(());
    };
    let url = format!("redis://{}", server.address);
    let mut admin = admin_of(&server).await;
    redis::cmd("SET").arg(("key", 1)).exec_async(&mut admin).await?;
    let key = StateKey { kind: "kind".into(), key: "key".into() };
    let fails_with = async |store: &Redis, cause: &str| {
        store.take_over(&key, None, 1).await.is_err_and(|error| error.to_string().contains(cause))
    };
    // One store has seen the setting off, and the other starts during the rewrite, and repeats a write that is not durable.
    let (earlier, later) = (Redis::new(&url)?, Redis::new(&url)?);
    until(DEADLINE, async || fails_with(&earlier, "appendonly yes").await).await?;
    redis::cmd("CONFIG").arg(("SET", "appendonly", "yes")).exec_async(&mut admin).await?;
    let cause = "append-only file";
    let both = async || fails_with(&earlier, cause).await && fails_with(&later, cause).await;
    let refused = until(DEADLINE, both).await;
    // This ends the child process that writes the file.
    redis::cmd("CONFIG").arg(("SET", "appendonly", "no")).exec_async(&mut admin).await?;
    Ok(refused?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_that_has_started_with_its_append_only_file_saves_during_a_rewrite() -> Fallible {
    let options = "--appendonly yes --appendfsync always --rdb-key-save-delay 600000000";
    let Some(server) = Process::redis(options).await else { return Ok(()) };
    let url = format!("redis://{}", server.address);
    let mut admin = admin_of(&server).await;
    redis::cmd("SET").arg(("key", 1)).exec_async(&mut admin).await?;
    redis::cmd("BGREWRITEAOF").exec_async(&mut admin).await?;
    let node = node_with("a@test", Redis::new(&url)?).await;
    serve_tallies(&node).await;
    let outcome = tally(&node, "key").add(1).await;
    redis::cmd("CONFIG").arg(("SET", "appendonly", "no")).exec_async(&mut admin).await?;
    assert_eq!(outcome??, 1);
    Ok(())
}
