//! Writes that carry the program's own version.

use starlings::caches::{Confirm, PutError};
use starlings::prelude::*;
use starlings::{CacheError, until};
use starlings_fixtures::world::{mesh, simulate};
use starlings_fixtures::{DEADLINE, alone, secs};
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Sequence: input waits on a frozen node while the user continues on another. The frozen node resumes, and writes that input.
// promise: cache.version
#[test]
fn old_input_on_a_resumed_node_loses_on_every_replica() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b", "c"], |builder| builder.cache("moves")).await;
        let caches = nodes.each_ref().map(|node| node.cache("moves").unwrap());
        let (socket, mut input) = mpsc::channel(2);
        let resumed = caches[0].clone();
        let connection = world.on(&nodes[0], async move {
            while let Some(version) = input.recv().await {
                assert_eq!(resumed.put_versioned("ada", version, &version), Ok(true));
            }
            resumed.put("plain", "old").unwrap();
        });
        socket.try_send(1_u64).unwrap();
        until(DEADLINE, async || caches[1].contains("ada")).await.unwrap();

        world.pause(&nodes[0]);
        socket.try_send(2).unwrap();
        socket.try_send(3).unwrap();
        drop(socket);
        sleep(secs(15)).await;
        assert_eq!(caches[1].put_versioned("ada", 4, &4_u64), Ok(true));
        caches[1].put("plain", "new").unwrap();
        sleep(secs(1)).await;

        world.resume(&nodes[0]);
        connection.await.unwrap();
        for cache in &caches {
            cache.confirm(Confirm::Nodes(3), secs(60)).await.unwrap();
        }
        for cache in &caches {
            assert_eq!(cache.get("ada"), Ok(Some(4_u64)));
            // The same sequence without versions loses the newer value.
            assert_eq!(cache.get("plain"), Ok(Some("old".to_owned())));
        }
    });
}

// promise: cache.version
#[tokio::test(start_paused = true)]
async fn a_version_lasts_until_its_key_is_removed_or_expires() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    let written = [0, 5, 5, 4].map(|version| cache.put_versioned("k", version, &version));
    assert_eq!(written, [true, true, false, false].map(Ok));
    assert_eq!(cache.get("k"), Ok(Some(5_u64)));

    cache.remove("k");
    assert_eq!(cache.put_versioned_with_ttl("k", 3, &3, secs(1)), Ok(true));
    assert_eq!(cache.put_versioned("k", 2, &2), Ok(false));
    sleep(secs(1)).await;
    assert_eq!(cache.put_versioned("k", 2, &2), Ok(true));
}

#[tokio::test(start_paused = true)]
async fn a_versioned_write_is_refused_where_its_version_would_not_decide() {
    let refused = |error| Err(CacheError::Refused(error));
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    for version in [1 << 56, u64::MAX] {
        let written = cache.put_versioned("k", version, &1);
        assert_eq!(written, refused(PutError::VersionTooLarge(version)));
    }

    assert_eq!(cache.put_versioned("k", (1 << 56) - 1, &1), Ok(true));
    cache.put("k", &2).unwrap();
    cache.increment("counter", 1).unwrap();
    for key in ["k", "counter"] {
        assert_eq!(cache.put_versioned(key, 1, &3), refused(PutError::Unversioned));
    }
    assert_eq!(cache.get("k"), Ok(Some(2)));

    for limited in
        [node.open_cache("few").max_entries(9), node.open_cache("idle").max_idle(secs(9))]
    {
        assert_eq!(limited.await.unwrap().put_versioned("k", 1, &1), refused(PutError::Limited));
    }
}

// promise: cache.version
#[test]
fn each_field_of_a_map_has_its_own_version() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder.cache("c")).await;
        let caches = nodes.each_ref().map(|node| node.cache("c").unwrap());
        let [here, there] = caches.each_ref().map(|cache| cache.map::<u32>("scores"));
        assert_eq!(here.put_versioned("ada", 8, &80), Ok(true));
        assert_eq!(here.put_versioned("ada", 8, &81), Ok(false));
        assert_eq!(there.put_versioned("ada", 7, &70), Ok(true));
        assert_eq!(there.put_versioned_with_ttl("bob", 1, &10, secs(60)), Ok(true));
        for cache in &caches {
            cache.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        }

        for map in [&here, &there] {
            assert_eq!(map.fields(), Ok(vec![("ada".to_owned(), 80), ("bob".to_owned(), 10)]));
        }
        sleep(secs(61)).await;
        assert_eq!(here.get("bob"), Ok(None));

        here.put("eve", &1).unwrap();
        let refused = Err(CacheError::Refused(PutError::Unversioned));
        assert_eq!(here.put_versioned("eve", 1, &2), refused);
    });
}
