//! `set_ttl` and `clear_ttl`, while other nodes change the same key.

use std::time::Duration;

use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings_fixtures::world::{cut_off, heal, mesh, simulate};
use starlings_fixtures::{DEADLINE, ms, secs};
use tokio::time::sleep;

const KEY: &str = "session";
const HOUR: Duration = Duration::from_secs(3600);

/// One node writes the key with `first`. During a partition it runs `change`, and the other node renews the key before and
/// after that. Checks the value that both nodes end with.
fn assert_outcome(first: fn(&Cache), change: impl AsyncFn(&Cache), expected: Option<u32>) {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder.cache("c")).await;
        let [here, there] = nodes.each_ref().map(|node| node.cache("c").unwrap());
        first(&here);
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();

        cut_off(&world, &nodes[1]).await;
        assert_eq!(there.set_ttl(KEY, HOUR), Ok(true));
        change(&here).await;
        sleep(secs(1)).await;
        assert_eq!(there.clear_ttl(KEY), Ok(true));

        heal(&world).await;
        for cache in [&there, &here] {
            cache.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        }
        assert_eq!([here.get(KEY), there.get(KEY)], [Ok(expected), Ok(expected)]);
    });
}

fn log_in(cache: &Cache) {
    cache.put_with_ttl(KEY, &1_u32, secs(20)).unwrap();
}

// promise: cache.renewal
#[test]
fn a_renewal_changes_no_value() {
    assert_outcome(log_in, async |cache| cache.put(KEY, &2_u32).unwrap(), Some(2));
}

// promise: cache.renewal
#[test]
fn a_renewal_revives_no_key() {
    assert_outcome(log_in, async |cache| assert!(cache.remove(KEY)), None);
    assert_outcome(log_in, async |cache| assert!(cache.set_ttl(KEY, secs(0)).unwrap()), None);
}

// promise: cache.renewal
#[test]
fn a_renewal_revives_no_key_that_has_a_version() {
    let first =
        |cache: &Cache| assert_eq!(cache.put_versioned_with_ttl(KEY, 1, &1_u32, HOUR), Ok(true));
    assert_outcome(first, async |cache| assert!(cache.remove(KEY)), None);
}

/// Each node renews what the one before has renewed, and the last hears of the first renewals only afterwards.
#[test]
fn a_versioned_key_that_nodes_renew_in_turn_stays() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b", "c"], |builder| builder.cache("c")).await;
        let caches = nodes.each_ref().map(|node| node.cache("c").unwrap());
        caches[0].put_versioned_with_ttl(KEY, 1, &1_u32, HOUR).unwrap();
        sleep(secs(1)).await;
        world.delay(&nodes[0], &nodes[2], ms(200)..=ms(200));

        for place in [2, 2, 1, 0] {
            assert_eq!(caches[place].set_ttl(KEY, HOUR), Ok(true));
            sleep(ms(10)).await;
        }
        sleep(secs(5)).await;
        assert!(caches.iter().all(|cache| cache.contains(KEY)));
    });
}

/// The later removals push the logout out of the list of removals.
#[test]
fn a_renewal_revives_no_key_in_a_busy_cache() {
    let log_out_among_many = async |cache: &Cache| {
        assert!(cache.remove(KEY));
        for number in 0..66_000_u32 {
            cache.remove(&number.to_string());
        }
    };
    assert_outcome(
        |cache| cache.put_with_ttl(KEY, &1_u32, HOUR).unwrap(),
        log_out_among_many,
        None,
    );
}

// promise: cache.renewal
#[test]
fn a_renewal_loses_to_a_replacement_that_has_expired() {
    let revoke = async |cache: &Cache| {
        cache.put_with_ttl(KEY, &2_u32, secs(1)).unwrap();
        sleep(secs(2)).await;
    };
    assert_outcome(log_in, revoke, None);
}

#[test]
fn a_renewal_loses_to_a_removal_on_a_node_where_the_value_had_expired() {
    let log_out_late = async |cache: &Cache| {
        sleep(secs(30)).await;
        assert!(!cache.remove(KEY));
    };
    assert_outcome(log_in, log_out_late, None);
}

#[test]
fn a_value_that_is_renewed_on_one_side_outlasts_its_expiry_on_the_other() {
    assert_outcome(log_in, async |_| sleep(secs(30)).await, Some(1));

    let put_again = async |cache: &Cache| {
        log_in(cache);
        sleep(secs(30)).await;
    };
    assert_outcome(log_in, put_again, Some(1));
}

// promise: cache.renewal
#[test]
fn a_renewed_version_loses_to_a_higher_one() {
    let first = |cache: &Cache| assert_eq!(cache.put_versioned(KEY, 1, &1_u32), Ok(true));
    let second = async |cache: &Cache| assert_eq!(cache.put_versioned(KEY, 2, &2_u32), Ok(true));
    assert_outcome(first, second, Some(2));
}

/// Sequence: one node reads the database, and the other changes it and invalidates the key. The first renews what it has loaded.
#[test]
fn a_renewal_does_not_keep_a_loaded_value_that_was_invalidated() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder.cache("c")).await;
        let [here, there] = nodes.each_ref().map(|node| node.cache("c").unwrap());
        let load = async {
            here.remove(KEY);
            Ok::<_, std::io::Error>(1_u32)
        };
        there.get_or_load(KEY, load).await.unwrap();
        assert_eq!(there.set_ttl(KEY, HOUR), Ok(true));

        sleep(secs(5)).await;
        assert_eq!([here.get::<u32>(KEY), there.get(KEY)], [Ok(None), Ok(None)]);
    });
}

/// Sequence: a node loads a key whose value has expired there. Meanwhile, the other node reports its own expiry of that value.
#[test]
fn an_expiry_on_another_node_does_not_outdate_a_load() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder.cache("c")).await;
        let [here, there] = nodes.each_ref().map(|node| node.cache("c").unwrap());
        // Of two concurrent writes, the beaten one is removed by an operation when the winner expires.
        there.put(KEY, &0_u32).unwrap();
        world.set_clock(&nodes[0], world.now() + secs(1));
        here.put_with_ttl(KEY, &1_u32, secs(2)).unwrap();
        sleep(secs(1)).await;
        world.delay(&nodes[0], &nodes[1], secs(1)..=secs(1));
        starlings::until(DEADLINE, async || !there.contains(KEY)).await.unwrap();

        let load = async {
            sleep(secs(3)).await;
            Ok::<_, std::io::Error>(2_u32)
        };
        there.get_or_load(KEY, load).await.unwrap();
        sleep(secs(5)).await;
        assert_eq!([here.get(KEY), there.get(KEY)], [Ok(Some(2_u32)), Ok(Some(2))]);
    });
}

#[test]
fn a_removal_on_a_limited_replica_that_joined_late_beats_a_renewal() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder.cache("c")).await;
        let full = a.cache("c").unwrap();
        let keys = Vec::from_iter((0..100).map(|number| format!("{KEY}/{number}")));
        for key in &keys {
            full.put(key, &1_u32).unwrap();
        }
        let [b] = mesh(&world, ["b"], |builder| builder).await;
        let limited = b.open_cache("c").max_entries(10).await.unwrap();
        sleep(secs(5)).await;

        for key in &keys {
            assert_eq!(full.set_ttl(key, HOUR), Ok(true));
            limited.remove(key);
        }
        sleep(secs(10)).await;
        assert_eq!(full.len(), 0);
    });
}

/// The new replica learns from the limited one that the renewals are missing, and gets them from the other afterwards.
#[test]
fn a_replica_that_copies_from_a_limited_one_first_keeps_renewed_keys() {
    simulate(async |world| {
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        let full = a.open_cache("c").await.unwrap();
        b.open_cache("c").max_entries(10).await.unwrap();
        for key in (0..100).map(|number| format!("{KEY}/{number}")) {
            full.put_with_ttl(&key, &1_u32, HOUR).unwrap();
            assert_eq!(full.set_ttl(&key, HOUR), Ok(true));
        }
        sleep(secs(5)).await;

        world.delay(&a, &c, ms(100)..=ms(100));
        let new = c.open_cache("c").await.unwrap();
        sleep(secs(10)).await;
        assert_eq!([full.len(), new.len()], [100, 100]);
    });
}

/// Sequence: `b` puts the key while `c` is cut off, and evicts `a`'s renewal. `c` then reads `b`'s log before that of `a`.
#[test]
fn a_limited_replica_that_returns_keeps_a_key_whose_renewal_was_evicted() {
    simulate(async |world| {
        let [a, b, c] = mesh(&world, ["a", "b", "c"], |builder| builder).await;
        let full = a.open_cache("c").await.unwrap();
        let limited = b.open_cache("c").max_entries(10).await.unwrap();
        c.open_cache("c").max_entries(10).await.unwrap();
        sleep(secs(2)).await;
        cut_off(&world, &c).await;
        sleep(secs(30)).await;

        limited.put_with_ttl(KEY, &1_u32, HOUR).unwrap();
        sleep(secs(1)).await;
        assert_eq!(full.set_ttl(KEY, HOUR), Ok(true));
        for key in (0..100).map(|number| format!("other/{number}")) {
            full.put(&key, &0_u32).unwrap();
            sleep(ms(60)).await;
            assert!((0..3).all(|_| limited.get::<u32>(&key).is_ok()));
        }
        assert!(!limited.contains(KEY));

        world.heal();
        world.delay(&a, &c, ms(100)..=ms(100));
        sleep(secs(60)).await;
        assert!(full.contains(KEY));
    });
}

/// Sequence: one node renews an old session and removes it. Before that, the other has put a new session, and renewed it.
#[test]
fn a_put_that_is_concurrent_with_a_removal_survives_although_it_is_renewed() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder.cache("c")).await;
        let [here, there] = nodes.each_ref().map(|node| node.cache("c").unwrap());
        log_in(&here);
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();

        cut_off(&world, &nodes[1]).await;
        there.put(KEY, &2_u32).unwrap();
        there.set_ttl(KEY, HOUR).unwrap();
        sleep(secs(1)).await;
        here.set_ttl(KEY, HOUR).unwrap();
        assert!(here.remove(KEY));

        heal(&world).await;
        there.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!(here.get(KEY), Ok(Some(2_u32)));
    });
}

/// Sequence: a node whose clock is ahead puts a key and removes it. A new node, which learns of neither, uses the key again.
#[test]
fn a_removal_does_not_void_the_renewals_of_a_later_put_with_an_earlier_clock() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder.cache("c")).await;
        let here = a.cache("c").unwrap();
        world.set_clock(&a, world.now() + HOUR);
        log_in(&here);
        assert!(here.remove(KEY));

        let [b] = mesh(&world, ["b"], |builder| builder.cache("c")).await;
        let there = b.cache("c").unwrap();
        there.put(KEY, &2_u32).unwrap();
        for _ in 0..3 {
            there.confirm(Confirm::Connected, DEADLINE).await.unwrap();
            assert_eq!(here.get(KEY), Ok(Some(2_u32)));
            assert_eq!(there.set_ttl(KEY, HOUR), Ok(true));
        }
    });
}

#[test]
fn a_renewal_of_a_missing_key_writes_nothing() {
    simulate(async |world| {
        let [a, _b] = mesh(&world, ["a", "b"], |builder| builder.cache("c")).await;
        let cache = a.cache("c").unwrap();
        cache.put_with_ttl("expired", &1, secs(1)).unwrap();
        sleep(secs(5)).await;
        let before = cache.stats();

        for key in ["expired", "unknown", ""] {
            assert_eq!(cache.set_ttl(key, HOUR), Ok(false));
            assert_eq!(cache.set_ttl(key, Duration::ZERO), Ok(false));
            assert_eq!(cache.clear_ttl(key), Ok(false));
        }
        assert_eq!(cache.stats(), before);
    });
}
