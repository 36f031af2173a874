//! An actor with a saved count, and nodes that use a store.

use std::time::Duration;

use redis::aio::MultiplexedConnection;
use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::store::Store;
use starlings_fixtures::{DEADLINE, log_to};
use starlings_jobs::prelude::*;
use starlings_postgres::Postgres;
use starlings_runtime::internal::services::NodeForServices;

use crate::servers::Process;

pub(crate) struct Tally(u64);

#[actor(name = "test.tally")]
impl Tally {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or(0)))
    }

    #[call]
    fn add(&mut self, count: u64, cx: &mut Cx<Self>) -> Result<u64, TableError> {
        self.0 += count;
        cx.persist(&self.0).map(|()| self.0)
    }

    #[cast]
    fn bump(&mut self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.add(1, cx).map(drop)
    }

    /// Adds `count` after a while.
    #[call]
    async fn add_later(
        &self,
        count: u64,
        delay: Duration,
        cx: &mut Cx<Self>,
    ) -> Result<(), TableError> {
        let reminder = cx.remind("add", delay, &count);
        cx.transaction(|tx| tx.enqueue(&reminder).and_then(|_| tx.save(&self.0))).await
    }

    /// Sets a reminder, and again once the node's `Notify` is notified. Returns whether that failed with `Replaced`.
    #[call]
    async fn remind_twice(&self, cx: &mut Cx<Self>) -> bool {
        cx.remind("add", 10 * DEADLINE, &1_u64).await.unwrap();
        cx.node().extension(tokio::sync::Notify::new).notified().await;
        let outcome = cx.remind("add", DEADLINE, &1_u64).await;
        matches!(outcome, Err(JobError::Table(TableError::Replaced)))
    }

    #[call]
    fn due(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<u64, TableError> {
        self.add(reminder.read()?, cx)
    }

    #[call]
    async fn save_with_row(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        let table = cx.node().open_table::<u64, u64>("rows").await?;
        cx.transaction(|tx| tx.save(&u64::MAX).and_then(|()| tx.put(&table, &0, &0))).await
    }
}

pub(crate) fn listening(name: &str) -> starlings::NodeBuilder {
    Node::builder(name).listen("127.0.0.1:0").cookie("a cookie for the tests").port_mapper(None)
}

pub(crate) async fn node_with(name: &str, store: impl Store) -> Node {
    Node::builder(name).store(store).start().await.unwrap()
}

pub(crate) async fn node_with_jobs(name: &str, pg: &Postgres) -> Node {
    Node::builder(name).store(pg.clone()).jobs_in(pg.clone()).start().await.unwrap()
}

pub(crate) async fn serve_tallies(node: &Node) {
    let tallies = Keyed::<Tally>::by(|_| ()).into_child("tallies");
    Supervisor::one_for_one().child(tallies).start(node).await.unwrap();
}

pub(crate) async fn serve_reminders(node: &Node) {
    let reminders = Reminders::new().deliver(|tally: Ref<Tally>, it| tally.due(it));
    Supervisor::one_for_one().child(reminders.into_child()).start(node).await.unwrap();
}

pub(crate) fn tally(node: &Node, key: &str) -> Ref<Tally> {
    node.keyed("tallies").get(key)
}

pub(crate) async fn stored(node: &Node, key: &str) -> Option<u64> {
    node.tables().keyed_states("tallies").get(key).await.unwrap()
}

/// A connection to Redis that waits as long as the tests do.
pub(crate) async fn admin_of(server: &Process) -> MultiplexedConnection {
    let client = redis::Client::open(format!("redis://{}", server.address)).unwrap();
    let config = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(Some(DEADLINE))
        .set_response_timeout(Some(DEADLINE));
    client.get_multiplexed_async_connection_with_config(&config).await.unwrap()
}

/// A cell in the first row of a report.
pub(crate) async fn cell(node: &Node, report: &str, column: &str) -> Option<Cell> {
    node.report(node.name(), Query::new(report)).await.ok()?.cell(0, column).cloned()
}

/// The warnings that this thread logs.
pub(crate) struct Log {
    file: tempfile::NamedTempFile,
    _default: tracing::subscriber::DefaultGuard,
}

impl Log {
    pub(crate) fn capture() -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false);
        let subscriber = log.with_writer(file.reopen().unwrap()).finish();
        Self { file, _default: log_to(subscriber) }
    }

    pub(crate) fn text(&self) -> String {
        std::fs::read_to_string(&self.file).unwrap()
    }
}
