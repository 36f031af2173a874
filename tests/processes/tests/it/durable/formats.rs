//! Files of every format stay readable forever. A new format must change neither these files nor these tests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use starlings::CacheError;
use starlings::caches::{Cache, PutError};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::memory::start;

/// The file of node `a`, which was connected with node `b`.
const FORMAT_1: &[u8] = include_bytes!("format-1-all.redb");

/// The same in format 2. Both nodes had incremented `visits` earlier, and node `b` had taken that counter.
const FORMAT_2: &[u8] = include_bytes!("format-2-all.redb");

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Kind {
    Small,
    Named(String),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    id: u64,
    name: String,
    tags: Vec<String>,
    parent: Option<Box<Self>>,
    kind: Kind,
}

fn item() -> Item {
    let parent = Item { id: 1, name: String::new(), tags: vec![], parent: None, kind: Kind::Small };
    let (tags, kind) = (vec!["a".to_owned(), "ü".to_owned()], Kind::Named("large".to_owned()));
    Item { id: u64::MAX, name: "item".to_owned(), tags, parent: Some(Box::new(parent)), kind }
}

/// Checks all entries except those that the two nodes wrote together.
fn check(cache: &Cache) {
    assert_eq!(cache.get("number"), Ok(Some(-7_i32)));
    assert_eq!(cache.get("float"), Ok(Some(0.5_f64)));
    assert_eq!(cache.get("truth"), Ok(Some(true)));
    assert_eq!(cache.get("text"), Ok(Some("value".to_owned())));
    assert_eq!(cache.get("item"), Ok(Some(item())));
    let map = BTreeMap::from([("one".to_owned(), (1_u8, 'x'))]);
    assert_eq!(cache.get("typed map"), Ok(Some(map)));
    assert_eq!(cache.get_bytes(&[0, 159, 146, 150]).as_deref(), Some(&[0, 255][..]));
    assert_eq!(cache.get_bytes(b"").as_deref(), Some(&b"no key"[..]));
    assert_eq!(cache.get_bytes(b"no value").as_deref(), Some(&[][..]));
    assert_eq!(cache.get_bytes(b"long").as_deref(), Some(&[7; 20_000][..]));
    assert_eq!(cache.get("years"), Ok(Some("kept".to_owned())));
    assert_eq!(cache.get("overwritten"), Ok(Some(3)));
    assert_eq!(cache.get("put again"), Ok(Some(2)));
    for gone in ["removed", "removed there", "over"] {
        assert!(!cache.contains(gone), "{gone}");
    }
}

/// Goal: a file of format 1 is read completely, with every kind of content.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn format_1_is_read() {
    is_read(FORMAT_1).await;
}

/// Goal: the same for format 2.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn format_2_is_read() {
    is_read(FORMAT_2).await;
}

async fn is_read(bytes: &[u8]) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c.redb");
    std::fs::write(&file, bytes).unwrap();
    for node in ["a", "z"] {
        let node = start(&MemoryNetwork::default(), node).await;
        let cache = node.open_cache("c").stored_in(&file).await.unwrap();
        check(&cache);
        assert_eq!(cache.iter().count(), 21);
        assert_eq!((cache.get("visits"), cache.get("minus")), (Ok(Some(12_i64)), Ok(Some(-3_i64))));
        assert_eq!(cache.get("of both"), Ok(Some("the later one".to_owned())));
        assert_eq!(cache.get("from b"), Ok(Some(1)));
        let tags = cache.set::<String>("tags").elements();
        assert_eq!(tags, Ok(vec!["red".to_owned(), "blue".to_owned()]));
        let fields = cache.map::<u32>("user").fields();
        assert_eq!(fields, Ok(vec![("age".to_owned(), 7), ("size".to_owned(), 9)]));
        // The file remains writable, and the next node can open it after these writes.
        cache.increment("visits", 5).unwrap();
        assert_eq!(cache.get("visits"), Ok(Some(17_i64)));
        cache.increment("visits", -5).unwrap();
        node.shutdown().await;
    }
}

/// The file of node `a`, as release 0.1.7 wrote it. Node `b` wrote the version 9 of `bob` after `a` had written 3.
const VERSIONED: &[u8] = include_bytes!("format-2-versioned.redb");

/// Goal: stored versions still rank below plain writes, and above lower versions.
// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn versioned_writes_are_read_with_their_versions() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c.redb");
    for node in ["a", "z"] {
        std::fs::write(&file, VERSIONED).unwrap();
        let node = start(&MemoryNetwork::default(), node).await;
        let cache = node.open_cache("c").stored_in(&file).await.unwrap();
        assert_eq!(cache.keys(), ["ada", "bob", "highest", "plain", "years"]);

        for (key, version, value) in
            [("ada", 8, "harbour"), ("bob", 9, "inn"), ("years", 2, "kept")]
        {
            assert_eq!(cache.put_versioned(key, version - 1, "earlier"), Ok(false), "{key}");
            assert_eq!(cache.get(key), Ok(Some(value.to_owned())));
            assert_eq!(cache.put_versioned(key, version + 1, "later"), Ok(true), "{key}");
            assert_eq!(cache.get(key), Ok(Some("later".to_owned())));
        }

        assert_eq!(cache.put_versioned("highest", (1 << 56) - 2, "earlier"), Ok(false));
        let refused = Err(CacheError::Refused(PutError::Unversioned));
        assert_eq!(cache.put_versioned("plain", 100, "versioned"), refused);
        assert_eq!(cache.put_versioned("removed", 1, "again"), Ok(true));
        node.shutdown().await;
    }
}

/// The file of node `a`, as release 0.2.0 wrote it after `set_ttl` and `clear_ttl`.
const RENEWED: &[u8] = include_bytes!("format-2-renewed.redb");

// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn renewed_entries_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c.redb");
    std::fs::write(&file, RENEWED).unwrap();
    let node = start(&MemoryNetwork::default(), "a").await;
    let cache = node.open_cache("c").stored_in(&file).await.unwrap();

    assert_eq!(cache.keys(), ["cleared", "plain", "renewed"]);
    for (key, value) in [("cleared", "twice"), ("plain", "kept"), ("renewed", "once")] {
        assert_eq!(cache.get(key), Ok(Some(value.to_owned())));
    }
    node.shutdown().await;
}

/// The file of node `a`, which had met no peer when it created its keys with `put_if_absent` and `update`.
const CREATED: &[u8] = include_bytes!("format-2-created.redb");

// promise: cache.durable
#[tokio::test(flavor = "multi_thread")]
async fn creations_are_read_and_keep_their_rank() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("c.redb");
    std::fs::write(&file, CREATED).unwrap();
    let network = MemoryNetwork::default();
    let (a, b) = (start(&network, "a").await, start(&network, "b").await);
    let cache = a.open_cache("c").stored_in(&file).await.unwrap();
    let values = || ["created", "updated", "renewed"].map(|key| cache.get::<u32>(key).unwrap());
    assert_eq!(values(), [Some(1), Some(2), Some(3)]);

    // Unlike a write with the clock's stamp, a creation loses to a version.
    b.open_cache("c").await.unwrap().put_versioned("updated", 1, &15_u32).unwrap();
    a.connect_to(b.name()).at(b.address().unwrap()).await.unwrap();
    assert_eq!(values(), [Some(1), Some(15), Some(3)]);
    for node in [a, b] {
        node.shutdown().await;
    }
}
