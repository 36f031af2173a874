//! Servers that lose writes or all their data, and those that only look as if they might.

use std::time::Duration;

use starlings::prelude::*;
use starlings::store::{DatabaseError, StateKey, Store};
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_postgres::internal::PostgresForRunner;
use starlings_redis::Redis;
use starlings_redis::internal::RedisForRunner as _;

use crate::common::{Log, admin_of, node_with, node_with_jobs, serve_tallies, tally};
use crate::servers::{PASSWORD, PostgresServer, Process};

#[remote(name = "test.durable")]
async fn durable(_job: Job) {}

fn key(key: &str) -> StateKey {
    StateKey { kind: "kind".into(), key: key.into() }
}

fn store_of(server: &Process) -> Redis {
    Redis::new(&format!("redis://{}", server.address)).unwrap()
}

async fn command(server: &Process, words: &str) -> redis::RedisResult<redis::Value> {
    let words: Vec<_> = words.split(' ').collect();
    redis::Cmd::new().arg(words).query_async(&mut admin_of(server).await).await
}

async fn until_fails_with(store: &dyn Store, cause: &str) -> Fallible {
    let fails =
        async || store.load(&key("a")).await.is_err_and(|it| it.to_string().contains(cause));
    Ok(until(DEADLINE, fails).await?)
}

async fn until_written(store: &dyn Store, name: &str) -> Fallible {
    Ok(until(DEADLINE, async || store.take_over(&key(name), None, 1).await.is_ok()).await?)
}

async fn has_noticed_a_loss(node: &Node) -> bool {
    let state = node.tables().keyed_states::<u64>("tallies").get("k").await;
    state.is_err_and(|it| it.to_string().contains("has lost the data"))
}

/// A trigger records the setting with which each write commits.
#[tokio::test(flavor = "multi_thread")]
async fn every_write_waits_for_the_disk_even_if_the_default_is_an_asynchronous_commit() -> Fallible
{
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let script = "
        alter role postgres set synchronous_commit = off;
        create table commits (operation text, setting text);
        create function note() returns trigger language plpgsql as $$ begin
            insert into public.commits values (tg_table_name || tg_op, current_setting('synchronous_commit'));
            return null;
        end $$;
        create constraint trigger note after insert or update or delete on starlings.states
            initially deferred for each row execute function note();
        create constraint trigger note after insert or update or delete on starlings.jobs
            initially deferred for each row execute function note()";
    server.client().await.batch_execute(script).await?;
    let node = node_with_jobs("a@test", &server.store()).await;
    serve_tallies(&node).await;
    tally(&node, "k").add(1).timeout(DEADLINE).await??;
    node.queue("mail").add(durable, ()).await?;
    let sql = server.store().enqueue(node.queue("mail").add(durable, ()))?;
    assert_eq!(server.client().await.query_one(sql.text, &[&sql.argument]).await?.len(), 1);
    let worker = Worker::of("mail").job(durable).into_child();
    let queue = Queue::new("mail").into_child();
    Supervisor::one_for_one().child(queue).child(worker).start(&node).await?;
    // The state is inserted and updated. The job is inserted, claimed and deleted.
    let kinds = "select count(distinct operation) from commits";
    until(DEADLINE, async || server.number(kinds).await >= 5).await?;
    assert_eq!(server.number("select count(*) from commits where setting <> 'on'").await, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_postgres_whose_data_is_lost_is_refused_until_the_program_migrates_it() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let client = server.client().await;
    for loss in ["drop schema starlings cascade", "truncate starlings.meta, starlings.states"] {
        let running = server.store();
        until_written(&running, "a").await?;
        client.batch_execute(loss).await?;
        let fresh = server.store();
        until(DEADLINE, async || matches!(fresh.is_new().await, Ok(true))).await?;
        until_fails_with(&running, "`migrate`").await?;
        until(DEADLINE, async || fresh.migrate().await.is_ok()).await?;
        assert!(running.load(&key("a")).await.is_err());
        assert!(running.take_over(&key("b"), None, 1).await.is_err());
        until_fails_with(&running, "has lost the data").await?;
        // A node that starts later gets such a clone.
        let later = running.clone();
        until_written(&later, "c").await?;
        until_fails_with(&running, "has lost the data").await?;
        later.migrate().await?;
        until_written(&running, "d").await?;
    }
    Ok(())
}

#[tokio::test]
async fn locks_and_jobs_continue_in_a_postgres_that_is_created_anew() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let (log, client) = (Log::capture(), server.client().await);
    let node = node_with_jobs("a@test", &server.store()).await;
    node.tables().ready().await?;
    // A renewal can make this the victim of a deadlock.
    let loss = "drop schema starlings cascade";
    until(DEADLINE, async || client.batch_execute(loss).await.is_ok()).await?;
    server.store().migrate().await?;
    until(DEADLINE, async || log.text().contains("has lost all states and jobs")).await?;
    let lock = async || node.lock(["key"]).timeout(Duration::from_secs(1)).await;
    until(DEADLINE, async || lock().await.is_ok()).await?;
    until(DEADLINE, async || node.queue("mail").add(durable, ()).await.is_ok()).await?;
    Ok(until(DEADLINE, async || has_noticed_a_loss(&node).await).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_redis_is_refused_by_running_nodes_unless_lost_writes_are_accepted() -> Fallible
{
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let writer = store_of(&server);
    let lenient = store_of(&server).accept_lost_writes();
    until_written(&writer, "a").await?;
    until_written(&lenient, "b").await?;
    let node = node_with("idle@test", writer.clone()).await;
    node.tables().ready().await?;
    command(&server, "FLUSHALL").await?;
    until_written(&lenient, "b").await?;
    // A node that starts later gets such a clone.
    until_written(&writer.clone(), "a").await?;
    until_fails_with(&writer, "has lost the data").await?;
    assert!(writer.take_over(&key("c"), None, 1).await.is_err());
    until(DEADLINE, async || has_noticed_a_loss(&node).await).await?;
    assert_eq!(lenient.load(&key("c")).await?.owner, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_that_syncs_once_a_second_or_hides_its_settings_is_refused() -> Fallible {
    let options = "--appendonly yes --appendfsync everysec";
    let Some(server) = Process::redis(options).await else { return Ok(()) };
    let store = store_of(&server);
    until_fails_with(&store, "appendfsync always").await?;
    command(&server, "ACL SETUSER default -config").await?;
    until_fails_with(&store, "CONFIG GET").await
}

/// The store has no time to read the new setting, so only `WAITAOF` can show it.
#[tokio::test(flavor = "multi_thread")]
async fn a_redis_with_waitaof_confirms_each_save() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = store_of(&server);
    until_written(&store, "a").await?;
    if command(&server, "WAITAOF 0 0 0").await.is_ok() {
        command(&server, "CONFIG SET appendonly no").await?;
        assert!(store.take_over(&key("b"), None, 1).await.is_err());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_documented_acl_suffices_to_tell_a_new_redis_from_a_used_one() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let rights = "~starlings:* +@scripting +info +config|get +time +del +@hash +@sortedset";
    command(&server, &format!("ACL SETUSER shop on >{PASSWORD} {rights}")).await?;
    let store = Redis::new(&format!("redis://shop:{PASSWORD}@{}", server.address))?;
    until(DEADLINE, async || matches!(store.is_new().await, Ok(true))).await?;
    until_written(&store, "a").await?;
    Ok(until(DEADLINE, async || matches!(store.is_new().await, Ok(false))).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_that_loads_its_file_is_an_outage() -> Fallible {
    let options = "--appendonly yes --appendfsync always --key-load-delay 250 --maxmemory-policy volatile-lru";
    let Some(server) = Process::redis(options).await else { return Ok(()) };
    let store = store_of(&server);
    until_written(&store, "a").await?;
    // The server answers once for every 1,024 commands that it loads, and needs more than 75 s for all of them.
    let mut writes = redis::pipe();
    writes.cmd("CONFIG").arg(("SET", "appendfsync", "no"));
    for number in 0..300_000 {
        writes.cmd("SET").arg((number, 1));
    }
    writes.exec_async(&mut admin_of(&server).await).await?;
    server.restart().await;
    let is_loading = async || {
        let error = store.load(&key("a")).await.unwrap_err();
        assert!(!matches!(error, DatabaseError::Misconfigured(_)), "{error}");
        error.to_string().contains("loading")
    };
    Ok(until(DEADLINE, is_loading).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_failover_of_redis_only_the_promoted_server_grants_locks() -> Fallible {
    let Some(old) = Process::redis("--repl-diskless-sync-delay 0").await else { return Ok(()) };
    let options = format!("--replicaof 127.0.0.1 {}", old.address.port());
    let Some(new) = Process::redis(&options).await else { return Ok(()) };
    let lock = async |node: &Node| node.lock(["key"]).timeout(Duration::from_secs(1)).await;
    let a = node_with("a@test", store_of(&old)).await;
    let is_refused = async |cause| lock(&a).await.is_err_and(|it| it.to_string().contains(cause));
    until(DEADLINE, async || is_refused("has replicas").await).await?;
    command(&new, "REPLICAOF NO ONE").await?;
    let b = node_with("b@test", store_of(&new)).await;
    until(DEADLINE, async || lock(&b).await.is_ok()).await?;
    until(DEADLINE, async || is_refused("HDEL starlings:meta replicated").await).await?;
    let is_lifted = async || {
        command(&old, "HDEL starlings:meta replicated").await.is_ok() && lock(&a).await.is_ok()
    };
    Ok(until(DEADLINE, is_lifted).await?)
}
