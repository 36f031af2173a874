//! The rows of durable actors in Postgres and Redis, and the switch to them.

use starlings::prelude::*;
use starlings::store::DurableFormat::{Embedded, Rows, Undecided};
use starlings::store::{
    DatabaseError, RowAction, RowChange, RowTable, StateChange, StateKey, StateWrite, Store,
    StoredState,
};
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_postgres::Postgres;
use starlings_redis::Redis;

use crate::common::{admin_of, node_with};
use crate::servers::{PASSWORD, PostgresServer, Process, url};

/// The statements of release 0.1.4.
const OLD_TAKEOVER: &str = "select starlings.take_state_over('kind', 'key', null, 1)";
const OLD_WRITE: &str =
    "select starlings.write_state('kind', 'key', 1, 1, 'save', 0, 'old', '{}', null)";

fn key() -> StateKey {
    StateKey { kind: "kind".into(), key: "key".into() }
}

fn change(key: &str, action: RowAction) -> RowChange {
    RowChange { table: RowTable(99), key: key.into(), action }
}

async fn assert_switch_fails(store: &impl Store, cause: &str) {
    let outcome = store.raise_durable_format(Rows).await;
    assert!(
        matches!(&outcome, Err(DatabaseError::Misconfigured(why)) if why.contains(cause)),
        "{outcome:?}"
    );
    assert_eq!(store.durable_format().await.unwrap(), Embedded);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_of_0_1_4_keeps_its_format_until_a_switch_that_waits_for_its_writes() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let (store, old) = (server.store(), server.client().await);
    old.batch_execute(&Postgres::MIGRATIONS[..5].concat()).await?;
    assert_switch_fails(&store, "call `migrate`").await;

    let rights = format!(
        "create user shop password '{PASSWORD}'; grant usage on schema starlings to shop;
        grant all on all tables in schema starlings to shop; grant all on all sequences in schema starlings to shop"
    );
    old.batch_execute(&rights).await?;
    store.migrate().await?;
    let shop = Postgres::new(&format!("{}?user=shop", url(server.address)))?;
    assert_switch_fails(&shop, "permission denied").await;
    assert_eq!(server.number("select oldest_client::bigint from starlings.meta").await, 1);

    let stale = server.client().await;
    stale.batch_execute("begin isolation level repeatable read; select").await?;
    old.batch_execute(&format!("begin; {OLD_TAKEOVER}; {OLD_WRITE}")).await?;
    let commit = async {
        let waiting = "select count(*) from pg_locks where not granted";
        until(DEADLINE, async || server.number(waiting).await > 0).await.unwrap();
        old.batch_execute("commit").await.unwrap();
    };
    tokio::join!(store.raise_durable_format(Rows), commit).0?;

    assert!(stale.batch_execute(OLD_WRITE).await.is_err());
    for statement in [OLD_TAKEOVER, OLD_WRITE] {
        let error = old.batch_execute(statement).await.unwrap_err();
        assert!(error.as_db_error().unwrap().message().contains("upgrade this node"));
    }
    assert_eq!(server.number("select oldest_client::bigint from starlings.meta").await, 6);
    assert_eq!(store.take_over(&key(), Some(1), 2).await?.state.unwrap().bytes, b"old");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_from_other_tools_is_new_unless_it_has_data() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let client = server.client().await;
    let (earlier, later) = (Postgres::MIGRATIONS[..5].concat(), Postgres::MIGRATIONS[5..].concat());
    let row = "insert into starlings.durable_rows values ('key', '')";
    for (script, format) in [
        (format!("{earlier}{later}"), Undecided),
        (format!("{earlier}{OLD_TAKEOVER};{later}"), Embedded),
        (format!("{earlier}{later} truncate starlings.meta"), Undecided),
        (format!("{earlier}{later}{row}; truncate starlings.meta"), Rows),
        // Release 0.1.4 has adopted a copy.
        (format!("{earlier}{later} update starlings.meta set version = 5"), Embedded),
    ] {
        client.batch_execute(&format!("drop schema if exists starlings cascade;{script}")).await?;
        let store = server.store();
        store.migrate().await?;
        assert_eq!(store.durable_format().await?, format);
    }
    Ok(())
}

/// Release 0.1.4 refuses every `format` but 1.
#[tokio::test(flavor = "multi_thread")]
async fn redis_keeps_format_1_until_the_switch_and_format_2_across_a_restart() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = || Redis::new(&format!("redis://{}", server.address)).unwrap();
    let number_after_use = async || -> Fallible<u8> {
        let node = node_with("a@test", store()).await;
        node.tables().ready().await?;
        node.shutdown().await;
        let mut admin = admin_of(&server).await;
        Ok(redis::cmd("HGET").arg(("starlings:meta", "format")).query_async(&mut admin).await?)
    };
    assert_eq!(number_after_use().await?, 1);
    assert_eq!(store().durable_format().await?, Undecided);
    store().raise_durable_format(Embedded).await?;
    assert_eq!(number_after_use().await?, 1);

    let user = ("SETUSER", "shop", "on", format!(">{PASSWORD}"), "~*", "+@all", "-scan");
    redis::cmd("ACL").arg(user).exec_async(&mut admin_of(&server).await).await?;
    let shop = Redis::new(&format!("redis://shop:{PASSWORD}@{}", server.address))?;
    assert_switch_fails(&shop, "`SCAN`").await;

    store().raise_durable_format(Rows).await?;
    server.restart().await;
    assert_eq!(number_after_use().await?, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_redis_refuses_further_rows_but_exchanges_one_for_another() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = Redis::new(&format!("redis://{}", server.address))?;
    let put = |key| change(key, RowAction::Put("value".into()));
    store.raise_durable_format(Rows).await?;
    store.take_over(&key(), None, 1).await?;
    store.change_rows(&[put("old")]).await?;
    let mut admin = admin_of(&server).await;
    redis::cmd("CONFIG").arg(("SET", "maxmemory", 1)).exec_async(&mut admin).await?;

    let mut write = StateWrite::new(key(), 1, 1, StateChange::Keep);
    write.rows = vec![change("old", RowAction::Take), put("new"), put("further")];
    assert!(matches!(store.write(&write).await, Err(DatabaseError::Unavailable(_))));
    store.change_rows(&[put("new"), change("old", RowAction::Take)]).await?;

    write.change = StateChange::Save(StoredState { bytes: vec![1], form: 0 });
    let append = || change("sent", RowAction::Append("value".into()));
    let take = || change("new", RowAction::Take);
    for rows in
        [vec![], vec![change("absent", RowAction::Delete)], vec![take(), append(), append()]]
    {
        write.rows = rows;
        assert!(matches!(store.write(&write).await, Err(DatabaseError::Unavailable(_))));
    }
    write.rows = vec![take(), append()];
    assert_eq!(store.write(&write).await?, Some(1));

    let without_messages = StateKey { key: "other".into(), ..key() };
    assert!(store.take_over(&without_messages, None, 1).await.is_err());
    Ok(())
}
