//! Watches of ranges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings::tables::{TableChanged, TableLagged};
use starlings::until;
use starlings_fixtures::rows::{committed_rows, put};
use starlings_fixtures::voters::{Numbers, numbers};
use starlings_fixtures::world::{cut_off, heal, three_voters};
use starlings_fixtures::{DEADLINE, Idle, alone_with_tables, assert_fails, simulate};

/// Maintains a copy of a range from a watch.
#[derive(Debug)]
struct Mirror {
    table: Numbers,
    rows: BTreeMap<u64, i64>,
    versions: BTreeMap<u64, u64>,
    lags: u32,
}

#[actor(name = "test.mirror", spawnable = false)]
impl Mirror {
    fn init(table: Numbers, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        let mut mirror = Self { table, rows: BTreeMap::new(), versions: BTreeMap::new(), lags: 0 };
        mirror.watch(cx).map(|()| mirror)
    }
    #[info]
    fn changed(&mut self, changed: TableChanged<u64, i64>) -> Result<(), TableError> {
        let key = changed.key()?;
        assert!(self.versions.insert(key, changed.version()) < Some(changed.version()));
        match changed.value()? {
            Some(value) => self.rows.insert(key, value),
            None => Some(self.rows.remove(&key).unwrap()),
        };
        Ok(())
    }
    #[info]
    fn lagged(&mut self, lagged: TableLagged, cx: &mut Cx<Self>) -> Result<(), TableError> {
        assert!(!self.table.unwatch(lagged.watch));
        assert!(Arc::strong_count(&lagged.table) < 10, "ended watches have leaked references");
        self.lags += 1;
        self.watch(cx)
    }
    #[cast]
    async fn dawdle(&mut self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    #[call]
    fn seen(&self) -> (Vec<(u64, i64)>, u32) {
        (self.rows.clone().into_iter().collect(), self.lags)
    }
}

impl Mirror {
    fn watch(&mut self, cx: &Cx<Self>) -> Result<(), TableError> {
        for _ in 0..20 {
            assert!(self.table.unwatch(self.table.watch(.., &cx.pid())?.0));
        }
        let (_, snapshot) = self.table.watch(10.., &cx.pid())?;
        self.rows = snapshot.range(10..).collect::<Result<_, _>>()?;
        Ok(())
    }
}

async fn sees(mirror: &Pid<Mirror>, rows: &[(u64, i64)], lags: u32) {
    let sees = async || mirror.seen().await.is_ok_and(|seen| seen.0 == rows && seen.1 == lags);
    until(DEADLINE, sees).await.unwrap();
}

// promise: table.watch
#[test]
fn a_watch_has_the_changes_of_its_range_also_over_a_partition() {
    simulate(async |world| {
        let [writer, watcher, _] = three_voters(&world).await;
        put(&writer, 10, 1).await;
        let mirror = watcher.spawn::<Mirror>(numbers(&watcher).await).await.unwrap();
        put(&writer, 9, 1).await;
        put(&writer, 11, 1).await;
        sees(&mirror, &[(10, 1), (11, 1)], 0).await;
        cut_off(&world, &watcher).await;
        numbers(&writer).await.remove(&10).await.unwrap();
        put(&writer, 11, 2).await;
        put(&writer, 12, 1).await;
        heal(&world).await;
        sees(&mirror, &[(11, 2), (12, 1)], 0).await;
        assert_fails!(numbers(&writer).await.watch(.., &mirror), TableError::NoProc);
    });
}

// promise: table.watch
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_watcher_that_lags_is_told_and_begins_again() {
    let node = alone_with_tables().await;
    let table = numbers(&node).await;
    let mirror = node.spawn::<Mirror>(table.clone()).capacity(100).await.unwrap();
    mirror.dawdle().unwrap();
    // A mailbox takes 65,536 events beyond its capacity.
    let rows: u64 = if cfg!(starlings_long) { 200_000 } else { 68_000 };
    for key in 10..10 + rows {
        table.put(&key, &0).await.unwrap();
    }
    sees(&mirror, &committed_rows(&node).await, 1).await;
    table.put(&10, &1).await.unwrap();
    sees(&mirror, &committed_rows(&node).await, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_with_its_group() {
    let node = alone_with_tables().await;
    put(&node, 10, 1).await;
    let mirror = node.spawn::<Mirror>(numbers(&node).await).await.unwrap();
    node.tables().reform().await.unwrap();
    put(&node, 11, 1).await;
    sees(&mirror, &[(10, 1), (11, 1)], 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_watcher_is_not_left_more_bytes_than_its_bound() {
    let node = alone_with_tables().await;
    let table = node.open_table::<u8, bytes::Bytes>("long").await.unwrap();
    let (keeps_up, lags) = (
        node.spawn::<Idle>(()).await.unwrap(),
        node.spawn::<Mirror>(numbers(&node).await).await.unwrap(),
    );
    let watches = [keeps_up.any(), lags.any()].map(|pid| table.watch(.., pid).unwrap().0);
    lags.dawdle().unwrap();
    for _ in 0..70 {
        table.put(&0, &vec![0; 1_000_000].into()).await.unwrap();
        tokio::task::yield_now().await;
    }
    assert_eq!(watches.map(|watch| table.unwatch(watch)), [true, false]);
}
