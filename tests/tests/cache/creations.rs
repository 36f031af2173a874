//! `put_if_absent` and `update` on a replica that may lack the key's value.

use std::time::Duration;

use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings_fixtures::world::{cluster, fix_delay, mesh, simulate, simulate_races, start};
use starlings_fixtures::{DEADLINE, connect, ms, secs};
use starlings_testing::World;
use tokio::time::sleep;

/// One node runs `before`, and a node that has met no peer then runs `early`. Checks the value of `key` after they have met.
fn assert_outcome(before: fn(&Cache), early: fn(&Cache), expected: Option<u32>) {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let c = start(&world, "c").await;
        let caches = [open(&a).await, open(&b).await, open(&c).await];
        before(&caches[0]);
        sleep(secs(1)).await;
        early(&caches[2]);

        connect(&c, &a).await;
        connect(&c, &b).await;
        sleep(secs(10)).await;
        assert_eq!(caches.map(|cache| cache.get("key").unwrap()), [expected; 3]);
    });
}

async fn open(node: &Node) -> Cache {
    node.open_cache("c").await.unwrap()
}

fn put_15(cache: &Cache) {
    cache.put("key", &15_u32).unwrap();
}

fn count(cache: &Cache) {
    cache.update("key", |count: Option<u32>| Some(count.unwrap_or(0) + 1)).unwrap();
}

fn create_and_renew(cache: &Cache) {
    assert_eq!(cache.put_if_absent_with_ttl("key", &0_u32, secs(5)), Ok(true));
    assert_eq!(cache.set_ttl("key", secs(60)), Ok(true));
}

// promise: cache.creation
#[test]
fn an_early_creation_loses_to_the_value_of_the_cluster() {
    assert_outcome(
        put_15,
        |cache| assert_eq!(cache.put_if_absent("key", &0_u32), Ok(true)),
        Some(15),
    );
    assert_outcome(put_15, |cache| (0..3).for_each(|_| count(cache)), Some(15));
    assert_outcome(put_15, create_and_renew, Some(15));
    assert_outcome(
        |cache| assert_eq!(cache.put_versioned("key", 1, &15_u32), Ok(true)),
        count,
        Some(15),
    );
}

#[test]
fn an_early_creation_without_a_rival_stays() {
    assert_outcome(|_| {}, |cache| (0..3).for_each(|_| count(cache)), Some(3));
    assert_outcome(|_| {}, create_and_renew, Some(0));

    let put_and_remove = |cache: &Cache| {
        put_15(cache);
        assert!(cache.remove("key"));
    };
    assert_outcome(put_and_remove, create_and_renew, Some(0));
}

#[test]
fn an_early_put_still_replaces_the_value_of_the_cluster() {
    assert_outcome(put_15, |cache| cache.put("key", &1_u32).unwrap(), Some(1));
}

#[test]
fn of_two_nodes_that_have_started_alone_the_earlier_creation_wins() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let caches = [open(&a).await, open(&b).await];
        for (value, cache) in [1_u32, 2].iter().zip(&caches) {
            assert_eq!(cache.put_if_absent("key", value), Ok(true));
            sleep(secs(1)).await;
        }

        connect(&a, &b).await;
        sleep(secs(5)).await;
        assert_eq!(caches.map(|cache| cache.get("key").unwrap()), [Some(1_u32); 2]);
    });
}

async fn with_evicted_key(world: &World) -> (Cache, Cache, String) {
    evict_a_key(&mesh(world, ["a", "b"], |builder| builder).await, secs(3600)).await
}

/// Returns a replica without a limit, a limited one, and a key with the value 15 that the latter has evicted.
async fn evict_a_key([a, b]: &[Node; 2], ttl: Duration) -> (Cache, Cache, String) {
    let (full, limited) = (open(a).await, b.open_cache("c").max_entries(10).await.unwrap());
    let keys = Vec::from_iter((0..50).map(|number| format!("key{number}")));
    for key in &keys {
        full.put_with_ttl(key, &15_u32, ttl).unwrap();
    }

    sleep(secs(5)).await;
    let evicted = keys.into_iter().find(|key| !limited.contains(key)).unwrap();
    (full, limited, evicted)
}

// promise: cache.creation
#[test]
fn an_update_of_an_evicted_key_replaces_nothing() {
    simulate_races(async |world| {
        let (full, limited, key) = with_evicted_key(&world).await;
        for _ in 0..2 {
            limited.update(&key, |count: Option<u32>| Some(count.unwrap_or(0) + 1)).unwrap();
        }
        limited.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!(full.get(&key), Ok(Some(15_u32)));

        sleep(secs(5)).await;
        assert_eq!([full.get(&key), limited.get(&key)], [Ok(Some(15_u32)), Ok(Some(15))]);
    });
}

// promise: cache.creation
#[test]
fn a_limited_replica_gets_the_value_again_although_it_has_renewed_its_update() {
    simulate(async |world| {
        let (full, limited, key) = with_evicted_key(&world).await;
        let add =
            || limited.update(&key, |count: Option<u32>| Some(count.unwrap_or(0) + 1)).unwrap();
        add();
        assert_eq!(limited.set_ttl(&key, secs(3600)), Ok(true));
        sleep(secs(5)).await;

        add();
        sleep(secs(5)).await;
        assert_eq!(full.get(&key), Ok(Some(16_u32)));
    });
}

/// The second replica updates the first one's result before the cluster's value has returned.
// promise: cache.creation
#[test]
fn updates_of_an_evicted_key_on_two_replicas_replace_nothing() {
    simulate(async |world| {
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        let second = c.open_cache("c").max_entries(10).await.unwrap();
        let (full, first, _) = evict_a_key(&[a.clone(), b.clone()], secs(3600)).await;
        let key = full
            .keys()
            .into_iter()
            .find(|key| !first.contains(key) && !second.contains(key))
            .unwrap();
        for node in [&b, &c] {
            world.delay(&a, node, ms(50)..=ms(50));
        }

        for cache in [&first, &second] {
            cache.update(&key, |count: Option<u32>| Some(count.unwrap_or(0) + 1)).unwrap();
            sleep(ms(10)).await;
        }
        sleep(secs(5)).await;
        assert_eq!(full.get(&key), Ok(Some(15_u32)));
    });
}

#[test]
fn a_creation_lasts_as_long_as_the_longer_of_two_concurrent_renewals() {
    for [first, second] in [[0, 1], [1, 0]] {
        simulate(async |world| {
            let (a, b) = (start(&world, "a").await, start(&world, "b").await);
            let caches = [open(&a).await, open(&b).await];
            create_and_renew(&caches[0]);
            connect(&a, &b).await;
            sleep(secs(1)).await;

            assert_eq!(caches[first].set_ttl("key", secs(10)), Ok(true));
            assert_eq!(caches[second].set_ttl("key", secs(60)), Ok(true));
            sleep(secs(30)).await;
            assert!(caches.iter().all(|cache| cache.contains("key")));
        });
    }
}

#[test]
fn an_update_that_removes_its_own_creation_removes_nothing_else() {
    simulate(async |world| {
        let (full, limited, key) = with_evicted_key(&world).await;
        limited.update(&key, |_| Some(1_u32)).unwrap();
        limited.update(&key, |_: Option<u32>| None).unwrap();

        sleep(secs(5)).await;
        assert_eq!(full.get(&key), Ok(Some(15_u32)));
    });
}

/// The limited replica has evicted the value before its expiry, so its update is a creation. That arrives after the load has ended.
#[test]
fn an_update_on_a_limited_replica_outdates_a_concurrent_load() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        let (full, limited, key) = evict_a_key(&nodes, secs(20)).await;
        sleep(secs(20)).await;
        fix_delay(&world, ms(50));

        let load = async {
            limited.update(&key, |_| Some(2_u32)).unwrap();
            Ok::<_, std::io::Error>(1_u32)
        };
        full.get_or_load(&key, load).await.unwrap();
        sleep(secs(5)).await;
        assert_eq!([full.get(&key), limited.get(&key)], [Ok(Some(2_u32)), Ok(Some(2))]);
    });
}

#[test]
fn a_key_that_was_evicted_and_then_removed_can_be_created_again() {
    simulate_races(async |world| {
        let (full, limited, key) = with_evicted_key(&world).await;
        limited.remove(&key);
        assert_eq!(limited.put_if_absent(&key, &1_u32), Ok(true));

        sleep(secs(5)).await;
        assert_eq!(full.get(&key), Ok(Some(1_u32)));
    });
}
