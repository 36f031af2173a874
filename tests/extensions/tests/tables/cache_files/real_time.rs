//! Opening and closing caches with real files.

use std::path::Path;
use std::pin::pin;

use starlings::caches::{CacheChange, Confirm};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::{CacheError, until};
use starlings_fixtures::caches::{kill, poll_once, refuses_writes, stop_server};
use starlings_fixtures::{DEADLINE, alone, memory};
use tokio::time::timeout;

use super::stored;

// promise: cache.handle: A cancelled `open_cache` leaves the cache either fully open or not open at all. The handle of
// a closed cache has no effect on a cache opened later under the same name.
#[tokio::test]
#[ignore = "real time"]
async fn a_leftover_handle_has_no_effect_on_a_later_opening() {
    let folder = tempfile::tempdir().unwrap();
    let node = alone().await;
    let open = || node.open_cache("c").stored_in(folder.path().join("c"));
    let leftover = open().await.unwrap();
    leftover.clone().close().await.unwrap();
    let current = open().await.unwrap();
    let mut changes = current.changes("").await.unwrap();
    assert_eq!(leftover.saved().await, Err(CacheError::NotOpen("c".to_owned())));
    assert_eq!(leftover.close().await, Ok(()));
    node.cache("c").unwrap().put("key", &1).unwrap();
    assert_eq!(changes.next().await, Some(CacheChange::Snapshot(Vec::new())));
    assert!(matches!(changes.next().await, Some(CacheChange::Set { .. })));
}

// promise: cache.handle
#[tokio::test]
#[ignore = "real time"]
async fn an_opening_that_is_abandoned_completes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c");
    let node = alone().await;
    assert!(poll_once(pin!(node.open_cache("c").stored_in(&file))).await.is_pending());
    let listed = async {
        while node.cache("c").is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, listed).await.unwrap();
    node.cache("c").unwrap().put("key", &7_u32).unwrap();
    node.shutdown().await;
    assert_eq!(stored(alone().await, "c", &file, "key").await, Some(7));
}

// promise: cache.durable: With `stored_in`, a node restarts with the entries that it had, and then receives the changes
// that it missed.
#[tokio::test]
#[ignore = "real time"]
async fn the_last_changes_are_saved_while_the_saver_is_down() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c");
    let node = alone().await;
    let cache = node.open_cache("c").stored_in(&file).await.unwrap();
    let supervisor = node.pid::<Supervisor>(&node.whereis("starlings.caches").unwrap());
    supervisor.terminate_child("file/c".to_owned()).await.unwrap().unwrap();
    cache.put("key", &7_u32).unwrap();
    node.shutdown().await;
    assert_eq!(stored(alone().await, "c", &file, "key").await, Some(7));
    assert!(matches!(cache.close().await, Err(CacheError::NotStarted(_))));
}

// promise: cache.durable
#[tokio::test]
#[ignore = "real time"]
async fn the_last_changes_are_saved_after_the_services_have_failed() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c");
    let node = alone().await;
    let cache = node.open_cache("c").stored_in(&file).await.unwrap();
    let supervisor = node.pid::<Supervisor>(&node.whereis("starlings.caches").unwrap());
    for id in ["file/c", "custodian"] {
        supervisor.terminate_child(id.to_owned()).await.unwrap().unwrap();
    }
    cache.put("key", &7_u32).unwrap();
    kill(&node, node.system().unwrap()).await;
    node.shutdown().await;
    assert_eq!(stored(alone().await, "c", &file, "key").await, Some(7));
}

/// Puts another file in the place of a cache's file, so that its saves fail.
fn replace(file: &Path) {
    let other = file.with_extension("other");
    std::fs::write(&other, "another file").unwrap();
    std::fs::rename(other, file).unwrap();
}

/// Method: the only thread for blocking work is occupied, so the closing waits in its first save.
#[test]
#[ignore = "real time"]
fn a_closing_refuses_writes_during_its_save_and_accepts_them_if_that_fails() {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.max_blocking_threads(1).enable_all().build().unwrap().block_on(async {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("c");
        let node = alone().await;
        let cache = node.open_cache("c").stored_in(&file).await.unwrap();
        let (release, released) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        let closing = tokio::spawn(cache.clone().close());
        refuses_writes(&cache).await;
        replace(&file);
        drop(release);
        assert!(matches!(closing.await.unwrap(), Err(CacheError::Storage { .. })));
        cache.put("key", &7_u32).unwrap();
        std::fs::remove_file(&file).unwrap();
        cache.close().await.unwrap();
        assert_eq!(stored(alone().await, "c", &file, "key").await, Some(7));
    });
}

/// Method: the peer's server is stopped, so the file can be replaced between the two saves of a closing.
#[tokio::test]
#[ignore = "real time"]
async fn a_closing_reports_that_its_last_save_failed() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c");
    let [a, b] = memory::cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let _there = b.open_cache("c").await.unwrap();
    let here = a.open_cache("c").stored_in(&file).await.unwrap();
    here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
    let restart = stop_server(&b).await;
    let supervisor = a.pid::<Supervisor>(&a.whereis("starlings.caches").unwrap());
    supervisor.terminate_child("file/c".to_owned()).await.unwrap().unwrap();
    here.put("key", &1).unwrap();
    let closing = tokio::spawn(here.clone().close());
    until(DEADLINE, async || here.stats().unsaved == 0).await.unwrap();
    replace(&file);
    restart.await;
    assert!(matches!(closing.await.unwrap(), Err(CacheError::Storage { .. })));
    assert!(a.cache("c").is_err());
}
