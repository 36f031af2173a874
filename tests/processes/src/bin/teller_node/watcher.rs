//! An actor that keeps a copy of the table of lists, built only from the snapshot and the events of one watch.

use std::collections::BTreeMap;

use starlings::prelude::*;
use starlings::tables::{TableChanged, TableLagged, TableSnapshot};
use starlings_processes::teller::Rows;
use tokio::sync::oneshot;

use crate::List;

/// A read that waits for the event of a marker row.
#[derive(Debug)]
pub(crate) struct MarkedRead {
    pub(crate) keys: Vec<i64>,
    pub(crate) reply: oneshot::Sender<Vec<Vec<i64>>>,
}

/// Nothing restarts it, so the test fails if it exits.
#[derive(Debug)]
pub(crate) struct Watcher {
    rows: Rows,
    /// By the key of the marker.
    reads: BTreeMap<i64, MarkedRead>,
}

#[actor]
impl Watcher {
    fn init(table: Table<i64, List>, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let (_watch, snapshot) = table.watch(.., &cx.pid())?;
        Ok(Self { rows: rows_of(&snapshot)?, reads: BTreeMap::new() })
    }

    #[cast]
    fn read_at(&mut self, marker: i64, read: MarkedRead) {
        self.reads.retain(|_, read| !read.reply.is_closed());
        self.reads.insert(marker, read);
    }

    #[call]
    fn rows(&self) -> Rows {
        self.rows.clone()
    }

    #[info]
    fn changed(&mut self, change: TableChanged<i64, List>) -> Result<(), TableError> {
        let key = change.key()?;
        match change.value()? {
            Some(list) => self.rows.insert(key, list.elements),
            None => self.rows.remove(&key),
        };
        if let Some(MarkedRead { keys, reply }) = self.reads.remove(&key) {
            let list = |key| self.rows.get(key).cloned().unwrap_or_default();
            let _ = reply.send(keys.iter().map(list).collect());
        }
        Ok(())
    }

    #[info]
    fn lagged(&mut self, _: TableLagged) -> Result<(), &'static str> {
        Err("the watch ended, although none of the tests' faults should end it")
    }
}

pub(crate) fn rows_of(snapshot: &TableSnapshot<i64, List>) -> Result<Rows, TableError> {
    snapshot.range(..).map(|row| row.map(|(key, list)| (key, list.elements))).collect()
}
