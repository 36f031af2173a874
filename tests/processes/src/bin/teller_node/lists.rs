//! The table of lists: transactions that append and read, and reads outside transactions.

use starlings::prelude::*;
use starlings::tables::TableSnapshot;
use starlings_processes::teller::{Answer, Outcome, Rows, Source, Step};
use tokio::sync::oneshot;

use crate::List;
use crate::commit::commit;
use crate::watcher::{MarkedRead, Watcher, WatcherMethods as _, rows_of};

pub(crate) const TABLE: &str = "lists";

/// The first key of the marker rows, above the keys of all lists.
const MARKERS: i64 = 1 << 62;

pub(crate) struct Lists {
    node: Node,
    table: Table<i64, List>,
    watcher: Pid<Watcher>,
}

impl Lists {
    pub(crate) async fn open(node: &Node) -> Result<Self, TableError> {
        let table: Table<i64, List> = node.open_table(TABLE).await?;
        table.fresh().await?;
        let watcher = node.spawn::<Watcher>(table.clone()).await.map_err(Abort)?;
        Ok(Self { node: node.clone(), table, watcher })
    }

    pub(crate) async fn transact(&self, steps: &[Step]) -> Result<Outcome, TableError> {
        let committed = commit(&self.node, |tx| {
            let mut lists = Vec::new();
            for step in steps {
                let (Step::Read { key } | Step::Append { key, .. }) = step;
                let mut list = tx.get(&self.table, key)?.unwrap_or_default();
                match step {
                    Step::Read { .. } => lists.push(list.elements),
                    Step::Append { element, .. } => {
                        list.push(*element);
                        tx.put(&self.table, key, &list)?;
                    }
                }
            }
            Ok(Answer::Lists(lists))
        });
        committed.await
    }

    /// `number` is the request's number, which selects a unique marker row.
    pub(crate) async fn read(
        &self,
        source: Source,
        keys: Vec<i64>,
        number: i64,
    ) -> Result<Answer, TableError> {
        let lists = match source {
            Source::Fresh => lists_in(&self.table.fresh().await?, &keys),
            Source::Replica => lists_in(&self.table.snapshot()?, &keys),
            Source::Watcher => self.read_watched(keys, MARKERS + number).await,
        };
        lists.map(Answer::Lists)
    }

    pub(crate) async fn audit(&self) -> Result<Answer, TableError> {
        let table: Rows = rows_of(&self.table.fresh().await?)?;
        let watched = self.watcher.rows().await.map_err(Abort)?;
        Ok(Answer::Audited { table, watched })
    }

    /// Writes a marker row, and has the watcher read its copy when the event for that row arrives. Changes that are
    /// applied together arrive in key order, so at that moment the copy must equal a current snapshot of the lists.
    async fn read_watched(&self, keys: Vec<i64>, marker: i64) -> Result<Vec<Vec<i64>>, TableError> {
        let (reply, lists) = oneshot::channel();
        self.watcher.read_at(marker, MarkedRead { keys, reply }).map_err(Abort)?;
        self.table.put(&marker, &List::default()).await?;
        let lists = lists.await.map_err(Abort)?;
        // The removal gives the watch another kind of event. A marker that stays behind does no harm.
        let table = self.table.clone();
        tokio::spawn(async move { table.remove(&marker).await });
        Ok(lists)
    }
}

fn lists_in(rows: &TableSnapshot<i64, List>, keys: &[i64]) -> Result<Vec<Vec<i64>>, TableError> {
    keys.iter().map(|key| Ok(rows.get(key)?.unwrap_or_default().elements)).collect()
}
