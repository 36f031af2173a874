//! Servers and settings that are wrong. Each error names its cause, and never the password.

use std::time::Duration;

use starlings::prelude::*;
use starlings::store::{DatabaseError, Store};
use starlings::until;
use starlings_conformance::{Link, Relay};
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_postgres::Postgres;
use starlings_redis::Redis;
use starlings_runtime::internal::services::NodeForServices;

use crate::common::{Log, Tally, TallyMethods as _, cell, node_with, serve_tallies, stored, tally};
use crate::servers::{PASSWORD, PostgresServer, Process, free_address, url};

#[track_caller]
fn assert_names(error: impl std::fmt::Display + std::fmt::Debug, cause: &str) {
    let text = format!("{error} {error:?}");
    assert!(text.contains(cause) && !text.contains(PASSWORD), "{text}");
}

/// Checks that a node reports a store as misconfigured.
async fn assert_refused(store: impl Store, cause: &str) {
    let node = node_with("a@test", store).await;
    let error = node.tables().ready().await.unwrap_err();
    assert!(matches!(error, TableError::Database(_)), "{error:?}");
    assert_names(error, cause);
    assert_names(node.tables().check_ready().unwrap_err(), cause);
    assert_names(node.lock(["key"]).await.unwrap_err(), cause);
    assert_names(node.spawn::<Tally>(()).cluster_name("tally").await.map(drop).unwrap_err(), cause);
    node.shutdown().await;
}

/// Nothing connects.
#[test]
fn a_parameter_that_is_not_obeyed_is_named_in_a_warning() -> Fallible {
    for (url, warning) in [
        ("postgres://u:s3cret@db/shop?sslmode=require&gssencmode=disable", None),
        ("postgres://u:s3cret@/shop?host=a&host=b", None),
        ("postgres://u:s3cret@a/shop?host=b", Some("write `host=a,b`")),
        ("postgres://u:s3cret@db/shop?gssencmode=require", Some("gssencmode")),
        ("host=db password=s3cret load_balance_hosts=random", Some("load_balance_hosts")),
        ("postgres://u:s3cret@db/shop?options=-csearch_path%3Dother", Some("`search_path`")),
        ("redis://:s3cret@cache/2?protocol=resp3", None),
        ("valkey://:s3cret@cache?accept_lost_writes=true", None),
        ("redis://:s3cret@cache?ssl=true", Some("parameter=\"ssl\"")),
        ("redis://cache?password=x&s3cret=1", Some("(hidden)")),
    ] {
        let log = Log::capture();
        if url.starts_with("redis") || url.starts_with("valkey") {
            Redis::new(url)?;
        } else {
            Postgres::new(url)?;
        }
        match warning {
            Some(warning) => assert_names(log.text(), warning),
            None => assert_eq!(log.text(), ""),
        }
    }
    Ok(())
}

#[test]
fn the_parameter_db_of_redis_is_refused_with_the_place_of_the_data() {
    let error = Redis::new("redis://:s3cret@cache/1?db=2").unwrap_err().to_string();
    assert!(error.contains("the data is in redis://cache:6379/1"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_password_database_or_schema_is_reported_at_once() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let Some(pooler) = Process::pgbouncer(server.address).await else { return Ok(()) };
    for address in [server.address, pooler.address] {
        let wrong = Postgres::new(&url(address).replace(PASSWORD, "s3cret2"))?;
        assert!(matches!(wrong.migrate().await, Err(DatabaseError::Misconfigured(_))));
        assert_refused(wrong, "authentication failed").await;
        assert_refused(Postgres::new(&format!("{}_shop", url(address)))?, "postgres_shop").await;
    }
    assert_refused(
        Postgres::new(&format!("postgres://postgres@{}", server.address))?,
        "password missing",
    )
    .await;
    assert_refused(
        Postgres::new(&format!("{}?sslmode=require", url(server.address)))?,
        "does not support TLS",
    )
    .await;
    assert_refused(server.store(), "call `migrate` first").await;

    server.store().migrate().await?;
    let client = server.client().await;
    client.batch_execute("update starlings.meta set version = 99").await?;
    server.store().migrate().await?;
    let running = node_with("b@test", server.store()).await;
    running.tables().ready().await?;
    client.batch_execute("update starlings.meta set oldest_client = 99").await?;
    assert_names(server.store().migrate().await.unwrap_err(), "too new for this build");
    assert_refused(server.store(), "too new for this build").await;
    // The fault is shared, so a node that has worked stays in service.
    until(DEADLINE, async || cell(&running, "store", "is_up").await == Some(false.into())).await?;
    Ok(running.tables().check_ready()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_or_a_missing_server_is_an_outage_that_is_safe_to_retry() -> Fallible {
    let Some(primary) = PostgresServer::start().await else { return Ok(()) };
    let standby = primary.standby(primary.address).await;
    let check = async |address, cause| {
        let pg = Postgres::new(&url(address)).unwrap();
        assert_names(pg.migrate().await.unwrap_err(), cause);
        let node = node_with("a@test", pg).await;
        let error = node.tables().singleton_states::<u64>().get("tally").await.unwrap_err();
        assert!(matches!(error, TableError::NoQuorum(_)));
        assert_names(node.tables().check_ready().unwrap_err(), cause);
        assert_names(error, cause);
        assert_names(
            node.lock(["key"]).timeout(Duration::from_millis(500)).await.unwrap_err(),
            cause,
        );
    };
    tokio::join!(check(standby.address, "read-only standby"), check(free_address(), "refused"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn persisted_casts_outlast_a_server_that_hangs_and_then_restarts() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let relay = Relay::to(server.address).await?;
    let node = node_with("a@test", Postgres::new(&url(relay.address()))?).await;
    serve_tallies(&node).await;
    let keys: Vec<_> = (0..50).map(|number| number.to_string()).collect();
    for key in &keys {
        tally(&node, key).add(1).await??;
    }
    relay.set(Link::DropsReplies);
    for key in keys.iter().cycle().take(500) {
        tally(&node, key).bump()?;
    }
    assert!(tally(&node, "0").add(0).timeout(Duration::from_secs(1)).await.is_err());
    server.kill().await;
    relay.set(Link::Open);
    server.boot().await;
    for key in &keys {
        assert_eq!(tally(&node, key).add(0).timeout(DEADLINE).await??, 11);
        assert_eq!(stored(&node, key).await, Some(11));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_that_serves_only_locks_leaves_the_kept_keys_to_the_tables() -> Fallible {
    struct Poller;

    #[actor(name = "test.kept_poller")]
    impl Poller {
        fn init(cx: &mut Cx<Self>) -> Self {
            cx.node().extension(tokio::sync::Notify::new).notify_one();
            Self
        }
    }

    let Some(server) = Process::redis("").await else { return Ok(()) };
    let folder = tempfile::tempdir()?;
    for is_first in [true, false] {
        let tables = TablesConfig::alone().stored_in(folder.path().join("tables"));
        let redis = Redis::new(&format!("redis://{}", server.address))?;
        let node = Node::builder("a@test").tables(tables).store(redis).start().await?;
        let pollers = Keyed::<Poller>::by(|_| ()).into_child("pollers");
        Supervisor::one_for_one().child(pollers).start(&node).await?;
        if is_first {
            node.keyed::<Poller>("pollers").keep("k").await?;
        }
        let started = node.extension(tokio::sync::Notify::new);
        tokio::time::timeout(DEADLINE, started.notified()).await?;
        node.tables().check_ready()?;
        node.shutdown().await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_is_refused_for_what_its_settings_cannot_keep() -> Fallible {
    let Some(server) =
        Process::redis(&format!("--requirepass {PASSWORD} --maxmemory-policy allkeys-lru")).await
    else {
        return Ok(());
    };
    let url = format!("redis://:{PASSWORD}@{}", server.address);
    assert_refused(Redis::new(&url.replace(PASSWORD, "s3cret2"))?, "WRONGPASS").await;
    assert_refused(Redis::new(&format!("redis://{}", server.address))?, "NOAUTH").await;
    assert_refused(Redis::new(&url)?.accept_lost_writes(), "`noeviction` instead of `allkeys-lru`")
        .await;

    let mut admin = redis::Client::open(&*url)?.get_multiplexed_async_connection().await?;
    redis::cmd("CONFIG")
        .arg(("SET", "maxmemory-policy", "noeviction"))
        .exec_async(&mut admin)
        .await?;
    let strict = node_with("a@test", Redis::new(&url)?).await;
    let names_setting = |why: String| why.contains("appendfsync always");
    let is_held_back =
        async || strict.check_working().is_err_and(|it| names_setting(it.to_string()));
    until(DEADLINE, is_held_back).await?;
    strict.tables().check_ready()?;
    assert_names(
        strict.spawn::<Tally>(()).cluster_name("tally").await.map(drop).unwrap_err(),
        "appendfsync always",
    );
    until(DEADLINE, async || strict.tables().check_ready().is_err()).await?;
    let lenient = node_with("b@test", Redis::new(&format!("{url}?accept_lost_writes=true"))?).await;
    until(DEADLINE, async || lenient.check_working().is_ok()).await?;
    let tally = lenient.spawn::<Tally>(()).cluster_name("tally").await?;
    assert_eq!(tally.add(1).await??, 1);

    let options =
        format!("--replicaof 127.0.0.1 {} --masterauth {PASSWORD}", server.address.port());
    let Some(replica) = Process::redis(&options).await else { return Ok(()) };
    let is_refused = async || {
        let outcome = lenient.lock(["key"]).timeout(Duration::ZERO).await;
        outcome.is_err_and(|error| error.to_string().contains("has replicas"))
    };
    until(DEADLINE, is_refused).await?;
    assert_eq!(tally.add(1).await??, 2);
    lenient.check_working()?;
    let replica = Redis::new(&format!("redis://{}", replica.address))?;
    assert_names(replica.held_keys(1).await.unwrap_err(), "read-only replica");

    redis::cmd("HSET").arg(("starlings:meta", "format", 99)).exec_async(&mut admin).await?;
    assert_refused(Redis::new(&url)?.accept_lost_writes(), "too new for this build").await;
    Ok(())
}
