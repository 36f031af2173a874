//! What each released format has stored still opens.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::store::{DurableFormat, Store};
use starlings::until;
use starlings_fixtures::{DEADLINE, Fallible};
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use starlings_redis::Redis;

use crate::common::{node_with, node_with_jobs, serve_reminders, serve_tallies, stored, tally};
use crate::durable_actors::{begin_payment, complete_payment, complete_payment_on};
use crate::servers::{PostgresServer, Process};

/// The rows of `schema-1.sql` are from a node with the count 7 for the key `a\0b`, a reminder that adds 5 to it, and a paused queue
/// with a unique job and a cron job.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_schema_1_opens() -> Fallible {
    let checksum = Postgres::MIGRATIONS[0]
        .bytes()
        .fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    assert_eq!(checksum, 3_292_604_978, "a released migration must not change");
    open_schema(1, "", true).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_schema_4_opens_with_and_without_a_migration() -> Fallible {
    for migrates in [false, true] {
        open_schema(4, "update starlings.jobs set token = 7", migrates).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_schema_5_opens() -> Fallible {
    open_schema(
        5,
        "update starlings.jobs set token = 7, parameters = 'to' where queue = 'mail'",
        true,
    )
    .await
}

/// `schema-6.sql` and `format-2.rdb` have what `begin_payment` has stored.
#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_schema_6_opens() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let script = Postgres::MIGRATIONS[..6].concat() + include_str!("schema-6.sql");
    server.client().await.batch_execute(&script).await?;
    server.store().migrate().await?;
    complete_payment(server.store()).await
}

/// The receiver of the messages in `embedded.backup`.
#[derive(Default, Serialize, Deserialize)]
struct Account {
    balance: i64,
    notes: Vec<u64>,
}

#[actor(name = "test.account", durable = Strict)]
impl Account {
    #[cast]
    fn note(&mut self, number: u64) {
        self.notes.push(number);
    }

    #[call]
    fn notes(&self) -> Vec<u64> {
        self.notes.clone()
    }
}

/// Copies the records of the format `Embedded` from a backup. `durable/switching.rs` describes them.
async fn copy_old_records(store: impl Store) -> Fallible {
    let backup =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../extensions/tests/durable/embedded.backup");
    let folder = tempfile::tempdir()?;
    let config = TablesConfig::voters(["a@test"]).stored_in(folder.path().join("tables"));
    config.restore("a@test", backup).await?;

    let node = Node::builder("a@test").tables(config).start().await?;
    node.tables().copy_states_to(store).await?;
    node.shutdown().await;
    Ok(())
}

/// Hosts only the receivers.
async fn assert_old_messages_arrive(store: impl Store) -> Fallible {
    assert_eq!(store.durable_format().await?, DurableFormat::Embedded);
    let node = node_with("new@test", store).await;
    let receivers = Keyed::<Account>::default().into_child("late");
    Supervisor::one_for_one().child(receivers).start(&node).await?;

    for (key, count) in [("k", 3), ("treasury", 2), (&"r".repeat(500), 1100)] {
        let (receiver, sent) = (node.keyed::<Account>("late").get(key), Vec::from_iter(0..count));
        until(DEADLINE, async || receiver.notes().await.is_ok_and(|notes| notes == sent)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn outboxes_in_postgres_are_converted() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    copy_old_records(server.store()).await?;
    assert_old_messages_arrive(server.store()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn outboxes_in_redis_are_converted() -> Fallible {
    let Some(server) = Process::durable_redis().await else { return Ok(()) };
    let store = Redis::new(&format!("redis://{}", server.address))?;
    copy_old_records(store.clone()).await?;
    assert_old_messages_arrive(store).await
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_actors_on_schema_5_ask_for_a_migration_and_work_after_it() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    server.client().await.batch_execute(&Postgres::MIGRATIONS[..5].concat()).await?;
    let node = node_with("early@test", server.store()).await;
    let singleton = spec::<Account>(()).cluster_name("treasury");
    let error = Supervisor::one_for_one().child(singleton).start(&node).await.unwrap_err();
    assert!(error.to_string().contains("call `migrate`"), "{error}");
    node.shutdown().await;

    server.store().migrate().await?;
    begin_payment(server.store()).await?;
    complete_payment(server.store()).await
}

/// `additions` fills the columns that the rows of `schema-1.sql` lack.
async fn open_schema(version: usize, additions: &str, migrates: bool) -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let client = server.client().await;
    client.batch_execute(&Postgres::MIGRATIONS[..version].concat()).await?;
    client.batch_execute(&[include_str!("schema-1.sql"), additions].concat()).await?;
    if migrates {
        server.store().migrate().await?;
    }
    assert_eq!(server.store().durable_format().await?, DurableFormat::Embedded);
    let node = node_with_jobs("new@test", &server.store()).await;
    assert_eq!(stored(&node, "a\0b").await, Some(7));
    serve_reminders(&node).await;
    serve_tallies(&node).await;
    until(DEADLINE, async || stored(&node, "a\0b").await == Some(12)).await?;
    let queue = node.queue("mail");
    assert!(queue.cancel_key("welcome").await? && queue.cancel_cron("nightly").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_of_format_1_opens() -> Fallible {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("dump.rdb"), include_bytes!("format-1.rdb"))?;
    let Some(server) = Process::redis(&format!("--dir {}", folder.path().display())).await else {
        return Ok(());
    };
    let node = node_with(
        "new@test",
        Redis::new(&format!("redis://{}", server.address))?.accept_lost_writes(),
    )
    .await;
    assert_eq!(
        node.tables().keyed_states("tallies").first(.., 9).await?,
        [("a\0b".to_owned(), 7_u64)]
    );
    serve_tallies(&node).await;
    assert_eq!(tally(&node, "a\0b").add(1).timeout(Duration::from_secs(30)).await??, 8);
    assert_eq!(node.tables().durable_format().await?, DurableFormat::Embedded);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_of_format_2_opens() -> Fallible {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("dump.rdb"), include_bytes!("format-2.rdb"))?;
    let Some(server) = Process::redis(&format!("--dir {}", folder.path().display())).await else {
        return Ok(());
    };
    complete_payment(Redis::new(&format!("redis://{}", server.address))?.accept_lost_writes()).await
}

/// `format-4.tables` and `format-2.backup` have what `begin_payment_in_tables` has stored. The file is as a kill left it.
#[tokio::test(flavor = "multi_thread")]
async fn a_tables_file_of_format_4_and_a_backup_of_format_2_open() -> Fallible {
    let folder = tempfile::tempdir()?;
    let path = |name| folder.path().join(name);
    let config = |name| TablesConfig::voters(["a@test"]).stored_in(path(name));
    std::fs::write(path("recorded"), include_bytes!("format-4.tables"))?;
    std::fs::write(path("backup"), include_bytes!("format-2.backup"))?;
    config("restored").restore("a@test", path("backup")).await?;

    for name in ["recorded", "restored"] {
        complete_payment_on(Node::builder("a@test").tables(config(name)).start().await?).await?;
    }
    Ok(())
}
