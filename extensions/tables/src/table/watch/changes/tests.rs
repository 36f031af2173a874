use std::task::Waker;

use starlings_runtime::internal::services::NodeForServices;
use tokio::time::timeout;

use super::*;
use crate::testing::{DEADLINE, start};
use crate::{Tables, TablesConfig};

type Changes = TableChanges<u64, u64>;

async fn numbers() -> (Tables, Table<u64, u64>) {
    let tables = start("a@h", TablesConfig::alone().in_memory()).await;
    let table = tables.open("numbers").await.unwrap();
    (tables, table)
}

async fn next(changes: &mut Changes) -> Option<Result<TableChange<u64, u64>, TableChangesError>> {
    timeout(DEADLINE, changes.next()).await.unwrap()
}

fn is_idle(changes: &mut Changes) -> bool {
    Pin::new(changes).poll_next(&mut Context::from_waker(Waker::noop())).is_pending()
}

// promise: table.changes: `changes` returns a snapshot, and a stream of the changes that are needed to keep that
// snapshot equal to the node's replica. The stream never ends because its reader is slow. It ends after an error, and
// when the node has shut down.
#[tokio::test(start_paused = true)]
async fn a_slow_reader_gets_the_last_change_to_each_row_of_its_range() {
    let (_tables, table) = numbers().await;
    table.put(&1, &1).await.unwrap();
    let (snapshot, mut changes) = table.changes(1..5).unwrap();
    assert_eq!(snapshot.get(&1).unwrap(), Some(1));
    assert!(is_idle(&mut changes));
    for (key, value) in [(3, 1), (3, 2), (0, 1), (5, 1), (2, 1)] {
        table.put(&key, &value).await.unwrap();
    }
    for key in [2, 1] {
        table.remove(&key).await.unwrap();
    }
    for expected in [(1, None), (3, Some(2))] {
        let change = next(&mut changes).await.unwrap().unwrap();
        assert_eq!((change.key, change.value), expected);
        assert!(change.version > snapshot.stats().version);
    }
    assert!(is_idle(&mut changes));
}

// promise: table.changes
#[tokio::test(start_paused = true)]
async fn a_waiting_reader_is_woken_by_writes_and_by_the_shutdown() {
    let (tables, table) = numbers().await;
    let (_, mut changes) = table.changes(..).unwrap();
    let reader = tokio::spawn(async move {
        let mut last = TableChange { key: 0, value: None, version: 0 };
        while let Some(change) = changes.next().await.map(Result::unwrap) {
            assert!(change.version > last.version);
            last = change;
        }
        assert!(changes.is_terminated());
        last.value
    });
    for value in 1..=300 {
        table.put(&0, &value).await.unwrap();
    }
    tables.node().shutdown().await;
    assert_eq!(timeout(DEADLINE, reader).await.unwrap().unwrap(), Some(300));
    assert!(matches!(table.changes(..), Err(TableError::Closed)));
}

#[tokio::test(start_paused = true)]
async fn a_reform_ends_the_stream_with_an_error() {
    let (tables, table) = numbers().await;
    table.put(&1, &1).await.unwrap();
    let (_, mut changes) = table.changes(..).unwrap();
    tables.reform().await.unwrap();
    assert!(matches!(next(&mut changes).await, Some(Err(TableChangesError::Reformed))));
    assert!(next(&mut changes).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn other_types_end_the_stream_with_an_error() {
    let (tables, table) = numbers().await;
    let (_, mut changes) = table.changes(..).unwrap();
    let texts = tables.open::<u64, String>("numbers").await.unwrap();
    texts.put(&1, &"one".to_owned()).await.unwrap();
    let error = next(&mut changes).await.unwrap().unwrap_err();
    assert!(matches!(error, TableChangesError::Table(TableError::BadValue(_))), "{error}");

    let (_, mut changes) = table.changes(..).unwrap();
    texts.remove(&1).await.unwrap();
    tables.reset("numbers").await.unwrap();
    tables.open::<bool, u64>("numbers").await.unwrap().put(&true, &1).await.unwrap();
    let error = next(&mut changes).await.unwrap().unwrap_err();
    assert!(matches!(error, TableChangesError::Table(TableError::WrongKey { .. })), "{error}");
    assert!(next(&mut changes).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn withdrawn_rows_end_the_stream_with_an_error() {
    let (tables, table) = numbers().await;
    let (_, mut changes) = table.changes(..).unwrap();
    tables.shared().watches.withdraw(tables.node(), &tables.shared().view);
    assert!(matches!(next(&mut changes).await, Some(Err(TableChangesError::Table(_)))));
}

#[tokio::test(start_paused = true)]
async fn streams_are_limited_and_dropped_ones_do_not_count() {
    let (_tables, table) = numbers().await;
    let mut streams: Vec<_> = (0..WATCHES_MAX).map(|_| table.changes(..).unwrap().1).collect();
    assert!(matches!(table.changes(..), Err(TableError::TooLarge { .. })));
    streams.pop();
    assert!(table.changes(..).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_dropped_stream_leaves_nothing_for_later_writes_to_visit() {
    let (tables, table) = numbers().await;
    let [first, mut second] = [(); 2].map(|()| table.changes(..).unwrap().1);
    drop(first);
    table.put(&1, &1).await.unwrap();
    assert!(next(&mut second).await.is_some());
    drop(second);
    assert!(tables.node().extension(Streams::default).0.lock().is_empty());
}
