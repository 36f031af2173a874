//! An actor that persists a list of numbers, for the tests of `persist` and of an actor's transactions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use starlings::prelude::*;
use starlings::tables::VALUE_BYTES_MAX;
use starlings_fixtures::voters::Numbers;
use starlings_fixtures::{ms, secs};
use tokio::time::{sleep, timeout};

/// How many entries a journal has in memory. A test reads it while the journal's replies are held.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress(Arc<AtomicUsize>);

impl Progress {
    pub(crate) fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
pub(crate) struct Journal {
    entries: Vec<u64>,
    progress: Progress,
    numbers: Numbers,
}

#[actor(name = "test.journal", spawnable = false, capacity = 4096)]
impl Journal {
    async fn init(progress: Progress, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let numbers = cx.node().open_table("numbers").await?;
        Ok(Self { entries: cx.saved().await?.unwrap_or_default(), progress, numbers })
    }
    #[call]
    pub(crate) fn entries(&self) -> Vec<u64> {
        self.entries.clone()
    }
    #[call]
    pub(crate) fn entries_by_task(&self, reply: Reply<Vec<u64>>, cx: &mut Cx<Self>) {
        let entries = self.entries.clone();
        cx.task(async move { reply.send(entries) });
    }
    /// Ignores the error of `persist`, so only the held reply can tell the caller of a failure.
    #[call]
    pub(crate) fn add(&mut self, entry: u64, cx: &mut Cx<Self>) {
        self.push(entry, cx);
    }
    #[call]
    pub(crate) async fn add_slowly(&mut self, entry: u64, cx: &mut Cx<Self>) {
        sleep(secs(1)).await;
        self.push(entry, cx);
    }
    #[cast]
    pub(crate) fn push(&mut self, entry: u64, cx: &mut Cx<Self>) {
        self.entries.push(entry);
        self.progress.0.store(self.entries.len(), Ordering::Relaxed);
        let _ = cx.persist(&self.entries);
    }
    #[call]
    pub(crate) fn add_by_save(&mut self, entry: u64, cx: &mut Cx<Self>) {
        self.entries.push(entry);
        drop(cx.save(&self.entries));
    }
    #[call]
    pub(crate) fn persist_too_much(&self, cx: &mut Cx<Self>) {
        let _ = cx.persist(&vec![u64::MAX; VALUE_BYTES_MAX / 8]);
    }
    /// Persists a value that the next instance could not load, and then tries to write in the other ways.
    #[call]
    pub(crate) async fn persist_another_type(&self, cx: &mut Cx<Self>) {
        let _ = cx.persist(&true);
        let _ = cx.save(&vec![7_u64]).await;
        let _ = cx.transaction(|tx| tx.save(&vec![8_u64])).await;
    }
    /// Adds an entry to the state and to the table. The entry 0 aborts after both writes.
    #[call]
    pub(crate) async fn book(&mut self, entry: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        let entries = [&self.entries[..], &[entry]].concat();
        let booking = cx.transaction(|tx| {
            tx.put(&self.numbers, &entry, &1)?;
            tx.save(&entries)?;
            if entry == 0 { Err(Abort("no zeros").into()) } else { Ok(()) }
        });
        booking.await?;
        self.entries = entries;
        Ok(())
    }
    /// Cancels a booking while its write is in flight, and adds another entry instead.
    #[call]
    pub(crate) async fn book_or_add(&mut self, first: u64, second: u64, cx: &mut Cx<Self>) {
        if timeout(ms(500), self.book(first, cx)).await.is_err() {
            self.push(second, cx);
        }
    }
    /// After a pause, writes a row without saving the state.
    #[call]
    pub(crate) async fn mark_slowly(&self, key: u64, cx: &mut Cx<Self>) -> Result<(), TableError> {
        sleep(secs(1)).await;
        cx.transaction(|tx| tx.put(&self.numbers, &key, &1)).await
    }
    #[call]
    pub(crate) async fn book_another_type(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.transaction(|tx| tx.save(&true)).await
    }
}

/// Starts a journal with the cluster name `journal`, without a supervisor.
pub(crate) async fn start(node: &Node) -> (Pid<Journal>, Progress) {
    let progress = Progress::default();
    (node.spawn::<Journal>(progress.clone()).cluster_name("journal").await.unwrap(), progress)
}

/// Starts a second instance, which takes the state over while the first one keeps running.
pub(crate) async fn start_rival(node: &Node) -> Pid<Journal> {
    node.names().unregister("journal").await.unwrap();
    start(node).await.0
}

/// Returns the singleton's durable entries.
pub(crate) async fn stored(node: &Node) -> Vec<u64> {
    node.tables().singleton_states().get("journal").await.unwrap().unwrap_or_default()
}

/// Journals of one kind.
pub(crate) fn keyed(kind: &str) -> ChildSpec {
    Keyed::<Journal>::by(|_| Progress::default()).into_child(kind)
}
