//! Lost messages, failed calls and errors are counted, become events, and appear in the metrics.

use starlings::prelude::*;
use starlings_fixtures::alone;
use starlings_observer::Observer;

use crate::diagnosed::{Till, TillMethods as _, problem, row_where, text};
use crate::prometheus::value;

// promise: observer.problems: The messages that were in the mailbox of an actor when it exited are counted, as are
// dropped messages, failed calls and logged errors.
#[tokio::test]
async fn the_messages_of_a_killed_actor_are_counted_wherever_they_waited() {
    let node = alone().await;
    let till = node.spawn::<Till>(()).await.unwrap();
    // 20 messages are postponed, 300 are in the batch that the actor has taken, and 4,000 in its mailbox.
    (0..20).for_each(|_| till.refund().unwrap());
    till.hang().unwrap();
    (0..300).for_each(|_| till.ring().unwrap());
    row_where(&node, "actors", |row| text(row, "method") == "hang").await;
    (0..4000).for_each(|_| till.ring().unwrap());
    node.kill(&till);

    let lost = problem(&node, "Discarded", 4320).await;
    assert_eq!([text(&lost, "about"), text(&lost, "why")], ["shop.till", "exit reason: Killed"]);
    assert_eq!(node.counters().read().discarded, 4320);
    row_where(&node, "events", |row| row["count"] == 4320_u64.into()).await;
    let failure = row_where(&node, "events", |row| text(row, "kind") == "Killed").await;
    assert_eq!(text(&failure, "method"), "hang");
    let metrics = Observer::new("127.0.0.1:0").start(&node).await.unwrap().metrics().await;
    assert_eq!(value(&metrics, "starlings_messages_lost_total", "Discarded"), 4320.0);
    assert_eq!(value(&metrics, "starlings_method_crashes_total", "\"hang\""), 1.0);
}

#[tokio::test]
async fn a_file_that_cannot_be_saved_is_an_active_error_with_its_cause() {
    let folder = tempfile::tempdir().unwrap();
    let [rows, entries] = ["rows", "entries"].map(|name| folder.path().join(name));
    let tables = TablesConfig::alone().stored_in(&rows);
    let node = Node::builder("a@h").tables(tables).start().await.unwrap();
    let table = node.open_table::<u32, u32>("stock").await.unwrap();
    let cache = node.open_cache("prices").stored_in(&entries).await.unwrap();
    table.put(&1, &7).await.unwrap();
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();

    std::fs::remove_file(&rows).unwrap();
    std::fs::remove_file(&entries).unwrap();
    std::fs::write(&entries, "another file").unwrap();
    cache.put("tea", &7).unwrap();
    node.task(async move { table.put(&1, &8).await });

    for (kind, cause) in [("TablesNotSaved", "moved or removed"), ("CacheNotSaved", "another file")]
    {
        let error = row_where(&node, "problems", |row| text(row, "kind") == kind).await;
        assert!(text(&error, "why").contains(cause), "{error:?}");
        let event = row_where(&node, "events", |row| text(row, "kind") == kind).await;
        assert!(text(&event, "why").contains(cause), "{event:?}");
    }
    let metrics = observing.metrics().await;
    assert_eq!(value(&metrics, "starlings_errors_active", "TablesNotSaved"), 1.0);
    assert_eq!(value(&metrics, "starlings_cache_unsaved_changes", "prices"), 1.0);
}
