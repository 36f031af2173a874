//! An actor whose saved state is a list of numbers, for the tests of saved state.

use std::time::Duration;

use starlings::inspection::Cell;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use tokio::time::sleep;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Ledger(Vec<u64>);

#[actor(name = "test.ledger")]
impl Ledger {
    async fn init(max_staleness: Option<Duration>, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        if let Some(time) = max_staleness {
            cx.max_staleness(time);
        }
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }
    #[call]
    fn entries(&self) -> Vec<u64> {
        self.0.clone()
    }
    /// Replies with the kind of the error, so that a failed save does not stop the actor.
    #[call]
    async fn add(&mut self, entry: u64, cx: &mut Cx<Self>) -> Result<(), String> {
        self.0.push(entry);
        cx.save(&self.0).await.map_err(|error| error.kind().to_owned())
    }
    #[call]
    async fn add_slowly(&mut self, entry: u64, cx: &mut Cx<Self>) -> Result<(), String> {
        sleep(SECOND).await;
        self.add(entry, cx).await
    }
    /// Saves in a task, so that the actor handles the next message meanwhile.
    #[call]
    fn add_in_task(&mut self, entry: u64, reply: Reply<Result<(), String>>, cx: &mut Cx<Self>) {
        self.0.push(entry);
        let saving = cx.save(&self.0);
        cx.task(async move { reply.send(saving.await.map_err(|error| error.kind().to_owned())) });
    }
    #[call]
    fn add_unawaited(&mut self, entry: u64, cx: &mut Cx<Self>) {
        self.0.push(entry);
        drop(cx.save(&self.0));
    }
    /// Saves once for each entry, and awaits these saves from the last to the first.
    #[call]
    async fn add_all(&mut self, entries: Vec<u64>, cx: &mut Cx<Self>) -> Result<(), String> {
        let mut saves = Vec::new();
        for entry in entries {
            self.0.push(entry);
            saves.push(cx.save(&self.0));
        }
        for saving in saves.into_iter().rev() {
            saving.await.map_err(|error| error.kind().to_owned())?;
        }
        Ok(())
    }
    #[cast]
    async fn push(&mut self, entry: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0.push(entry);
        cx.save(&self.0).await
    }
    #[cast]
    async fn push_slowly(&mut self, entry: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        sleep(SECOND).await;
        self.push(entry, cx).await
    }
    #[cast(when = has_entries)]
    async fn push_unless_empty(&mut self, entry: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.push(entry, cx).await
    }
    #[cast]
    async fn nap(&mut self) {
        sleep(SECOND).await;
    }
    fn has_entries(&self) -> bool {
        !self.0.is_empty()
    }
}

/// A ledger with the cluster name `ledger`.
pub(crate) fn singleton() -> ChildSpec {
    spec::<Ledger>(None).cluster_name("ledger")
}

/// Ledgers of the kind `ledgers`.
pub(crate) fn keyed() -> ChildSpec {
    Keyed::<Ledger>::by(|_| None).into_child("ledgers")
}

/// Starts a supervisor that gives up at the first crash.
pub(crate) async fn supervise(node: &Node, child: ChildSpec) -> Pid<Supervisor> {
    Supervisor::one_for_one().intensity(0, SECOND).child(child).start(node).await.unwrap()
}

/// Waits until a node sees the singleton on `home`.
pub(crate) async fn singleton_on(home: &Node, seen_by: &Node) -> Pid<Ledger> {
    let find = || seen_by.names().find::<Ledger>("ledger");
    let is_there = async || find().is_some_and(|pid| pid.any().node() == home.name());
    until(DEADLINE, is_there).await.unwrap();
    find().unwrap()
}

/// Counts the rows in the node's replica that record which instance owns a saved state.
pub(crate) async fn count_owner_rows(node: &Node) -> u64 {
    let tables = node.report(node.name(), "tables").await.unwrap();
    let row = tables.column("table").position(|it| *it == Cell::Text("starlings.lives".to_owned()));
    match row.and_then(|row| tables.cell(row, "rows")) {
        Some(Cell::Count(count)) => *count,
        Some(_) | None => 0,
    }
}
