//! Caches that several threads use at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use starlings::caches::{Cache, CacheChange, LoadError};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, connect, memory};

/// Goal: a replica with a million entries is complete when its node reports that it is ready.
// promise: cache.ready: When `ready` returns, this replica has every entry that each connected replica had at the time
// of connecting. `ready` also waits for the replicas on running `keep_connected` nodes. If a replica is lost before its
// entries have arrived, `ready` waits 10 s for that replica to return.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_cache_arrives_whole() {
    let len = if cfg!(starlings_long) { 1_000_000 } else { 100_000 };
    let network = MemoryNetwork::default();
    let a = memory::start(&network, "a").await;
    let here = a.open_cache("c").await.unwrap();
    here.put_all((0..len).map(|number| (number.to_string(), number))).unwrap();
    let b = memory::start(&network, "b").await;
    let there = b.open_cache("c").await.unwrap();
    connect(&b, &a).await;
    b.ready().await;
    assert_eq!((there.len(), there.get(&(len - 1).to_string())), (len, Ok(Some(len - 1))));
    there.put("own", &1).unwrap();
    until(DEADLINE, async || here.contains("own")).await.unwrap();
    assert_eq!(there.get("own"), Ok(Some(1)));
}

/// Goal: when many callers miss a key at once, only one loads it. If that load fails, panics or is cancelled, the other
/// callers continue.
// promise: cache.load: When several callers on a node miss the same key, only one caller loads the value. The loaded
// value is not stored if the key was written during the load. If the key is removed after the load began, the loaded
// value is either not stored or removed as well. This covers removals on this node, and on any node that it has been
// connected to.
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_value_is_loaded_once() {
    let network = MemoryNetwork::default();
    let cache = memory::start(&network, "a").await.open_cache("c").await.unwrap();
    let loads = Arc::new(AtomicUsize::new(0));
    let load = |outcome: Result<u32, String>| {
        let loads = Arc::clone(&loads);
        async move {
            loads.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
            outcome
        }
    };
    let callers: Vec<_> = (0..1000)
        .map(|_| {
            let (cache, load) = (cache.clone(), load(Ok(7)));
            tokio::spawn(async move { cache.get_or_load("key", load).await })
        })
        .collect();
    for caller in callers {
        assert_eq!(caller.await.unwrap().unwrap(), 7);
    }
    assert_eq!(loads.load(Ordering::Relaxed), 1);

    let stuck = cache.clone();
    let stuck = tokio::spawn(async move {
        stuck.get_or_load("other", std::future::pending::<Result<u32, String>>()).await
    });
    let waiting = {
        let (cache, load) = (cache.clone(), load(Ok(8)));
        tokio::spawn(async move { cache.get_or_load("other", load).await })
    };
    stuck.abort();
    assert_eq!(waiting.await.unwrap().unwrap(), 8);
    let panics = cache.clone();
    let panicked = async move { panics.get_or_load("third", async { panic!("in a load") }).await };
    let panicked: Result<Result<u32, LoadError<String>>, _> = tokio::spawn(panicked).await;
    assert!(panicked.is_err());
    let failed = cache.get_or_load("third", load(Err("no database".to_owned()))).await;
    assert!(matches!(failed, Err(LoadError::Load(error)) if *error == "no database"));
    assert_eq!(cache.get_or_load("third", load(Ok(9))).await.unwrap(), 9);
}

/// Goal: a stream yields a snapshot and then each change. A reader that lags gets a new snapshot.
// promise: cache.watch: A watch receives the entries under its prefix, and then each change once.
#[tokio::test(flavor = "multi_thread")]
async fn changes_come_as_a_stream() {
    let network = MemoryNetwork::default();
    let cache = memory::start(&network, "a").await.open_cache("c").await.unwrap();
    cache.put_bytes(b"k1", b"1", None).unwrap();
    cache.put_bytes(b"x", b"1", None).unwrap();
    let mut changes = cache.changes("k").await.unwrap();
    cache.put_bytes(b"k2", b"2", None).unwrap();
    cache.remove("k1");
    let (key, value) = (|text: &[u8]| Arc::<[u8]>::from(text), Arc::<[u8]>::from(&b"2"[..]));
    assert_eq!(changes.next().await, Some(CacheChange::Snapshot(vec![(key(b"k1"), key(b"1"))])));
    assert_eq!(changes.next().await, Some(CacheChange::Set { key: key(b"k2"), value }));
    assert_eq!(changes.next().await, Some(CacheChange::Removed { key: key(b"k1") }));
    let mut one = cache.changes_of("k").await.unwrap();
    cache.put_bytes(b"k4", b"2", None).unwrap();
    cache.put_bytes(b"k", b"2", None).unwrap();
    let set = CacheChange::Set { key: key(b"k"), value: key(b"2") };
    assert_eq!(one.next().await, Some(CacheChange::Snapshot(Vec::new())));
    assert_eq!(one.next().await, Some(set));
    for number in 0..200_000 {
        cache.put("k3", &number).unwrap();
    }
    let (mut snapshots, mut last) = (0, None);
    while last.as_deref() != cache.get_bytes(b"k3").as_deref() || snapshots == 0 {
        match tokio::time::timeout(DEADLINE, changes.next()).await.unwrap().unwrap() {
            CacheChange::Set { value, .. } => last = Some(value),
            CacheChange::Snapshot(entries) => {
                snapshots += 1;
                let entry = entries.into_iter().find(|(key, _)| **key == *b"k3");
                last = entry.map(|(_, value)| value);
            }
            other @ (CacheChange::Removed { .. } | _) => panic!("{other:?}"),
        }
    }
}

/// Sequence: a thread writes while the snapshot is collected, both at the start and after the reader has lagged.
// promise: cache.watch
#[tokio::test(flavor = "multi_thread")]
async fn what_changes_while_a_stream_begins_is_not_missed() {
    let cache = memory::start(&MemoryNetwork::default(), "a").await.open_cache("c").await.unwrap();
    let key = |number: u32| (number % 50_000).to_be_bytes();
    let write = move |cache: &Cache, number: u32| {
        if number.is_multiple_of(5) {
            cache.remove_bytes(&key(number));
        } else {
            cache.put_bytes(&key(number), &number.to_be_bytes(), None).unwrap();
        }
    };
    (0..50_000).for_each(|number| write(&cache, number));
    cache.increment("visits", 1).unwrap();
    let (writing, begun) = (cache.clone(), Arc::new(AtomicUsize::new(0)));
    let is_begun = Arc::clone(&begun);
    let writer = std::thread::spawn(move || {
        let mut number = 50_001_u32;
        // Write more changes than the reader's queue holds.
        while is_begun.load(Ordering::Relaxed) == 0 || number < 500_000 {
            write(&writing, number.wrapping_mul(7919));
            number += 1;
        }
        writing.increment("visits", 1).unwrap();
    });
    let mut changes = cache.changes("").await.unwrap();
    begun.store(1, Ordering::Relaxed);
    writer.join().unwrap();
    let (mut seen, mut snapshots) = (std::collections::BTreeMap::new(), 0);
    let held = || -> std::collections::BTreeMap<_, _> {
        cache.iter().map(|entry| (Arc::from(entry.key()), Arc::from(entry.bytes()))).collect()
    };
    let held = held();
    while seen != held || snapshots < 2 {
        match tokio::time::timeout(DEADLINE, changes.next()).await.unwrap().unwrap() {
            CacheChange::Snapshot(entries) => {
                snapshots += 1;
                assert!(entries.is_sorted_by(|one, other| one.0 < other.0));
                seen = entries.into_iter().collect();
            }
            CacheChange::Set { key, value } => drop(seen.insert(key, value)),
            CacheChange::Removed { key } => drop(seen.remove(&key)),
            other => panic!("{other:?}"),
        }
    }
}
