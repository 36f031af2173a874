//! Caches as programs use them, on several nodes.

mod creations;
mod lifecycle;
mod renewals;
mod replicas;
mod sets;
mod successors;
mod versions;
mod waking;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use starlings_fixtures::world::{cluster, cut_off, heal, start};
use starlings_fixtures::{DEADLINE, connect, paused, seeds, simulate};

use starlings::caches::{Cache, CacheChange, Confirm, PutError};
use starlings::prelude::*;
use starlings::{CacheError, until};

/// Goal: on every node, a value can only be read as the type with which it was written.
// promise: cache.type: Reading a value as a different type than it was written with fails with `BadValue`, except for
// some types whose encodings are alike.
#[test]
fn a_value_of_another_type_is_refused_everywhere() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        a.connect(b.name(), b.address().as_deref()).await.unwrap();
        here.put("seven", &7).unwrap();
        there.put("text", "seven").unwrap();
        until(DEADLINE, async || here.len() + there.len() == 4).await.unwrap();
        for cache in [&here, &there] {
            assert_eq!(cache.get("seven"), Ok(Some(7)));
            assert_eq!(cache.get("text"), Ok(Some("seven".to_owned())));
            assert!(matches!(cache.get::<bool>("seven"), Err(CacheError::BadValue(_))));
            assert!(matches!(cache.get::<u32>("text"), Err(CacheError::BadValue(_))));
        }
        assert_eq!(here.get("seven"), Ok(Some(7_u64)), "any type that holds a number can read it");
        for node in [a, b] {
            node.shutdown().await;
        }
    });
}

// promise: cache.latest
#[test]
fn a_write_replaces_what_its_node_has_seen_and_concurrent_writes_have_one_winner() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        world.set_clock(&b, world.now() - Duration::from_secs(10));
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        here.put("concurrent", &1).unwrap();
        there.put("concurrent", &2).unwrap();
        connect(&a, &b).await;

        // The second write is made on the node whose clock is behind.
        here.put("seen", &1).unwrap();
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        there.put("seen", &2).unwrap();
        there.confirm(Confirm::Connected, DEADLINE).await.unwrap();

        assert_eq!([here.get("seen"), there.get("seen")], [Ok(Some(2)), Ok(Some(2))]);
        let winner: i32 = here.get("concurrent").unwrap().unwrap();
        assert_eq!(there.get("concurrent"), Ok(Some(winner)));
    });
}

// promise: cache.local
// promise: cache.converge
// promise: cache.kept
#[test]
fn both_sides_of_a_partition_write_and_then_converge_without_a_loss() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        here.put("removed", &0).unwrap();
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();

        cut_off(&world, &b).await;
        here.put("from a", &1).unwrap();
        there.put("from b", &2).unwrap();
        assert!(there.remove("removed"));
        let values = |cache: &Cache| {
            ["removed", "from a", "from b"].map(|key| cache.get::<i32>(key).unwrap())
        };
        assert_eq!(values(&here), [Some(0), Some(1), None]);
        assert_eq!(values(&there), [None, None, Some(2)]);

        heal(&world).await;
        for cache in [&here, &there] {
            until(DEADLINE, async || values(cache) == [None, Some(1), Some(2)]).await.unwrap();
        }
    });
}

/// A round trip takes longer than the receiver's first timeout, and each value needs a message of its own.
#[test]
fn a_first_copy_with_large_values_does_not_keep_starting_over_on_a_slow_link() {
    simulate(async |world| {
        let startup = async |builder: starlings::NodeBuilder| builder.start().await;
        let [a, b] = world.start(["a", "b"], startup).await.unwrap();
        let cache = a.open_cache("c").await.unwrap();
        for number in 0..6 {
            cache.put(&format!("k{number}"), &"x".repeat(300 << 10)).unwrap();
        }
        tokio::time::sleep(Duration::from_secs(3)).await;
        let delay = Duration::from_millis(600);
        world.delay(&a, &b, delay..=delay);
        let copy = b.open_cache("c").await.unwrap();
        assert!(tokio::time::timeout(Duration::from_secs(40), copy.ready()).await.is_ok());
        assert_eq!(copy.len(), 6);
    });
}

/// Goal: right after nodes connect, `confirm` waits for all their replicas, and no longer than necessary.
// promise: cache.confirm
#[test]
fn nodes_that_have_just_met_confirm() {
    seeds(5).run(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        connect(&a, &b).await;
        there.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        here.put("key", &1).unwrap();
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!(there.get("key"), Ok(Some(1)));
        Ok(())
    });
}

/// Goal: when `open_cache` returns, the new replica and the existing replicas know of each other.
// promise: cache.confirm
#[test]
fn a_cache_is_open_once_connected_nodes_know_it() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        for round in 0..10 {
            let name = format!("c{round}");
            let here = a.open_cache(&name).await.unwrap();
            here.put("before", &1).unwrap();
            let there = b.open_cache(&name).await.unwrap();
            here.put("after", &2).unwrap();
            here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
            assert_eq!(there.get("after"), Ok(Some(2)), "{name}");
            there.ready().await;
            assert_eq!(there.get("before"), Ok(Some(1)), "{name}");
        }
    });
}

/// Goal: every kind of read resets an entry's idle time.
// promise: cache.bound: Eviction is local: a replica with a size limit never removes entries from other replicas.
#[test]
fn what_is_read_with_others_is_not_evicted_as_unused() {
    simulate(async |world| {
        let node = start(&world, "a").await;
        let cache = node.open_cache("c").max_idle(Duration::from_millis(400)).await.unwrap();
        let set = cache.set::<u32>("set");
        set.insert(&1).unwrap();
        cache.put("entry/1", &1).unwrap();
        cache.put("unused", &1).unwrap();
        // The eviction of the unused entry shows that enough time has passed.
        until(DEADLINE, async || {
            assert_eq!((set.elements().unwrap().len(), cache.prefix(b"entry/").len()), (1, 1));
            !cache.iter().any(|entry| entry.key() == b"unused")
        })
        .await
        .unwrap();
    });
}

/// Goal: a removal also deletes an older value that was loaded by a node which is not connected yet.
// promise: cache.load
#[test]
fn a_removal_before_nodes_meet_reaches_loaded_values() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        there.get_or_load("key", async { Ok::<_, String>(1) }).await.unwrap();
        assert!(!here.remove("key"), "this node has no such entry yet");
        connect(&a, &b).await;
        until(DEADLINE, async || there.get::<i32>("key") == Ok(None)).await.unwrap();
    });
}

/// Goal: reachable replicas confirm a write, and `confirm` fails if there are too few of them.
// promise: cache.confirm
#[test]
fn two_nodes_confirm_while_one_of_three_is_away() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world, ["a", "b", "c"]).await;
        let mut caches = Vec::new();
        for node in [&a, &b, &c] {
            caches.push(node.open_cache("c").await.unwrap());
        }
        until(DEADLINE, async || caches[0].stats().replicas == 2).await.unwrap();
        caches[0].put("key", &1).unwrap();
        caches[0].confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!((caches[1].get("key"), caches[2].get("key")), (Ok(Some(1)), Ok(Some(1))));
        world.reset(&a, &c);
        world.reset(&b, &c);
        caches[0].put("key", &2).unwrap();
        caches[0].confirm(Confirm::Nodes(2), DEADLINE).await.unwrap();
        assert_eq!(caches[1].get("key"), Ok(Some(2)));
        let short = Duration::from_millis(20);
        let all = caches[0].confirm(Confirm::Nodes(3), short).await;
        assert_eq!(all, Err(CacheError::Unconfirmed { has: 2, needs: 3 }));
        world.reset(&a, &b);
        until(DEADLINE, async || caches[0].stats().replicas == 0).await.unwrap();
        let two = caches[0].confirm(Confirm::Nodes(2), short).await;
        assert_eq!(two, Err(CacheError::Unconfirmed { has: 1, needs: 2 }));
        assert_eq!(caches[0].confirm(Confirm::Nodes(1), short).await, Ok(()));
    });
}

/// Goal: `Connected` waits for a frozen node only until that is given up, and never for a lost one.
#[test]
fn the_connected_nodes_confirm_without_a_lost_one() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world, ["a", "b", "c"]).await;
        let mut caches = Vec::new();
        for node in [&a, &b, &c] {
            caches.push(node.open_cache("c").await.unwrap());
        }
        until(DEADLINE, async || caches[0].stats().replicas == 2).await.unwrap();
        caches[0].put("key", &1).unwrap();
        caches[0].confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!((caches[1].get("key"), caches[2].get("key")), (Ok(Some(1)), Ok(Some(1))));

        world.pause(&c);
        caches[0].put("key", &2).unwrap();
        let while_frozen = caches[0].confirm(Confirm::Connected, Duration::from_secs(1)).await;
        assert_eq!(while_frozen, Err(CacheError::Unconfirmed { has: 2, needs: 3 }));

        caches[0].confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!(a.nodes(), [b.name().clone()]);
        assert_eq!(caches[1].get("key"), Ok(Some(2)));
        assert!(caches[0].confirm(Confirm::Nodes(3), Duration::from_secs(1)).await.is_err());
    });
}

/// Goal: `confirm` does not wait for a node that has shut down gracefully.
// promise: cache.confirm
#[test]
fn a_node_that_has_left_need_not_confirm() {
    simulate(async |world| {
        let [a, b, c] = cluster(&world, ["a", "b", "c"]).await;
        let cache = a.open_cache("c").await.unwrap();
        let others = [b.open_cache("c").await.unwrap(), c.open_cache("c").await.unwrap()];
        until(DEADLINE, async || cache.stats().replicas == 2).await.unwrap();
        others[1].put("key", &1).unwrap();
        c.shutdown().await;
        cache.put("other", &2).unwrap();
        cache.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!((cache.get("key"), others[0].get("key")), (Ok(Some(1)), Ok(Some(1))));
        b.shutdown().await;
        cache.confirm(Confirm::Connected, DEADLINE).await.unwrap();
    });
}

/// Goal: `confirm` does not wait for nodes that joined and left in quick succession.
// promise: cache.confirm
#[test]
fn nodes_that_come_and_go_leave_nobody_waiting() {
    simulate(async |world| {
        let a = start(&world, "a").await;
        let cache = a.open_cache("c").await.unwrap();
        for pod in 0..20 {
            let pod = start(&world, &format!("pod-{pod}")).await;
            let there = pod.open_cache("c").await.unwrap();
            connect(&pod, &a).await;
            there.ready().await;
            there.close().await.unwrap();
            pod.shutdown().await;
        }
        cache.put("key", &1).unwrap();
        cache.confirm(Confirm::Connected, DEADLINE).await.unwrap();
    });
}

/// Method: on a single thread, the caller cancels `close` once the cache has begun to refuse writes.
#[tokio::test(start_paused = true)]
async fn a_close_that_is_given_up_continues_and_the_cache_can_be_opened_again() {
    let [a, b] = paused::pair().await;
    let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
    let is_refused = async {
        while here.put("key", &1).is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = is_refused => {}
        closed = here.clone().close() => panic!("the close finished before it could be cancelled: {closed:?}"),
    }
    a.open_cache("c").await.unwrap().put("key", &2).unwrap();
    until(DEADLINE, async || there.get("key") == Ok(Some(2))).await.unwrap();
}

/// Goal: a value that a counter replaced does not reappear when the counter expires.
// promise: cache.expiry
#[test]
fn a_counter_that_ends_takes_along_what_it_had_replaced() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        here.put("key", &5_i64).unwrap();
        // Of two writes in the same millisecond, either may win.
        let begun = tokio::time::Instant::now();
        until(DEADLINE, async || begun.elapsed() > Duration::from_millis(5)).await.unwrap();
        there.increment_with_ttl("key", 1, Duration::from_secs(1)).unwrap();
        connect(&a, &b).await;
        until(DEADLINE, async || here.get("key") == Ok(Some(1_i64))).await.unwrap();
        let are_empty = async || !here.contains("key") && !there.contains("key");
        until(DEADLINE, are_empty).await.unwrap();
    });
}

/// Goal: concurrent increments add up, concurrent set insertions do not conflict, and map fields can be removed.
// promise: cache.types: Concurrent additions to a counter add up. `take` subtracts from the counter the amount that it
// returns, so that amount is returned twice only if another node calls `take` concurrently. Concurrent changes to
// different elements of a set, or to different fields of a map, never conflict.
#[test]
fn counters_sets_and_maps_keep_the_changes_of_all() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        for cache in [&here, &there] {
            for _ in 0..10 {
                cache.increment("visits", 1).unwrap();
            }
        }
        let (tags, others) = (here.set::<String>("tags"), there.set::<String>("tags"));
        tags.insert(&"red".to_owned()).unwrap();
        others.insert(&"blue".to_owned()).unwrap();
        let (user, same) = (here.map::<u32>("user"), there.map::<u32>("user"));
        user.put("age", &7).unwrap();
        same.put("size", &9).unwrap();
        connect(&a, &b).await;
        a.ready().await;
        b.ready().await;
        for (cache, tags, user) in [(&here, &tags, &user), (&there, &others, &same)] {
            assert_eq!(cache.get("visits"), Ok(Some(20_i64)));
            assert_eq!(tags.elements(), Ok(vec!["red".to_owned(), "blue".to_owned()]));
            assert_eq!(user.fields(), Ok(vec![("age".to_owned(), 7), ("size".to_owned(), 9)]));
        }
        assert_eq!((tags.remove(&"red".to_owned()), user.remove("age")), (Ok(true), true));
        let is_gone =
            async || others.contains(&"red".to_owned()) == Ok(false) && same.get("age") == Ok(None);
        until(DEADLINE, is_gone).await.unwrap();
        same.try_clear().unwrap();
        until(DEADLINE, async || user.fields() == Ok(vec![])).await.unwrap();
        assert_eq!(here.update::<i64>("visits", |visits| Some(visits? * 2)), Ok(Some(40)));
        // It is still a counter, to which all nodes add.
        there.increment("visits", 1).unwrap();
        here.increment("visits", 1).unwrap();
        let is_summed =
            async || [&here, &there].iter().all(|it| it.get("visits") == Ok(Some(42_i64)));
        until(DEADLINE, is_summed).await.unwrap();
    });
}

/// Goal: concurrent callers share one load even if the value is too large for the cache's size limit.
// promise: cache.load
#[test]
fn a_value_that_is_not_kept_is_loaded_once() {
    simulate(async |world| {
        let node = start(&world, "a").await;
        let (mut loads, page) = (Vec::new(), "x".repeat(1_000_000));
        for (most, kept) in [(999_999, false), (1_000_100, true)] {
            let cache = node.open_cache(&format!("c{most}")).max_bytes(most).await.unwrap();
            let (count, go) =
                (Arc::new(AtomicUsize::new(0)), Arc::new(tokio::sync::Semaphore::new(0)));
            let load = |cache: Cache| {
                let (count, go, page) = (Arc::clone(&count), Arc::clone(&go), page.clone());
                async move {
                    let load = async {
                        count.fetch_add(1, Ordering::Relaxed);
                        drop(go.acquire().await);
                        Ok::<_, std::io::Error>(page)
                    };
                    cache.get_or_load("page", load).await.unwrap().len()
                }
            };
            let mut callers: Vec<_> = (0..50).map(|_| Box::pin(load(cache.clone()))).collect();
            // Poll each caller until it waits.
            for caller in &mut callers {
                let waits =
                    std::future::poll_fn(|cx| std::task::Poll::Ready(caller.as_mut().poll(cx)));
                assert!(waits.await.is_pending());
            }
            go.close();
            for caller in callers {
                assert_eq!(caller.await, page.len());
            }
            assert_eq!(cache.contains("page"), kept);
            loads.push(count.load(Ordering::Relaxed));
        }
        assert_eq!(loads, [1, 1]);
    });
}

/// Goal: a value that is written during a load wins over the loaded value.
// promise: cache.load
#[test]
fn what_is_put_is_newer_than_what_is_loaded() {
    simulate(async |world| {
        let cache = start(&world, "a").await.open_cache("c").await.unwrap();
        let load = async {
            cache.put("key", &2).unwrap();
            Ok::<_, std::io::Error>(1)
        };
        assert_eq!(cache.get_or_load("key", load).await.unwrap(), 2);
        assert_eq!(cache.get("key"), Ok(Some(2)));
        // Leftover handles of a closed cache fail with `NotOpen`.
        let left = cache.clone();
        cache.close().await.unwrap();
        assert!(matches!(left.take::<i32>("key"), Err(CacheError::NotOpen(_))));
        assert!(matches!(left.update("key", |_: Option<i32>| None), Err(CacheError::NotOpen(_))));
    });
}

/// Goal: setting or clearing an entry's TTL takes effect on all nodes.
#[test]
fn an_entry_is_touched_everywhere() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        connect(&a, &b).await;
        here.put_with_ttl("key", &1, Duration::from_secs(2)).unwrap();
        until(DEADLINE, async || there.contains("key")).await.unwrap();
        assert_eq!((there.clear_ttl("key"), there.clear_ttl("other")), (Ok(true), Ok(false)));
        here.put_with_ttl("last", &1, Duration::from_secs(3)).unwrap();
        until(DEADLINE, async || !here.contains("last")).await.unwrap();
        assert_eq!((here.get("key"), there.get("key")), (Ok(Some(1)), Ok(Some(1))));
        assert_eq!(here.set_ttl("key", Duration::ZERO), Ok(true));
        until(DEADLINE, async || !there.contains("key")).await.unwrap();
    });
}

/// Goal: sets and maps never share elements, whatever their names are.
#[test]
fn collections_with_zero_bytes_in_their_names_do_not_mix() {
    simulate(async |world| {
        let cache = start(&world, "a").await.open_cache("c").await.unwrap();
        let (user, other) = (cache.map::<u32>("user"), cache.map::<u32>("user\0age"));
        other.put("size", &9).unwrap();
        assert_eq!(user.fields(), Ok(vec![]));
        user.put("age\0size", &7).unwrap();
        assert_eq!((other.get("size"), other.fields().unwrap().len()), (Ok(Some(9)), 1));
    });
}

/// Goal: an increment that would overflow fails, and leaves the counter unchanged.
#[test]
fn a_counter_at_its_end_refuses_more() {
    simulate(async |world| {
        let cache = start(&world, "a").await.open_cache("c").await.unwrap();
        assert_eq!(cache.increment("bytes", i64::MAX - 1), Ok(i64::MAX - 1));
        assert_eq!(cache.increment("bytes", 2), Err(CacheError::Refused(PutError::CountTooLarge)));
        assert_eq!(
            (cache.increment("bytes", 1), cache.get("bytes")),
            (Ok(i64::MAX), Ok(Some(i64::MAX)))
        );
    });
}

/// Goal: if `put_all` refuses one entry, it writes none.
#[test]
fn many_entries_are_put_or_none() {
    simulate(async |world| {
        let cache = start(&world, "a").await.open_cache("c").await.unwrap();
        let long = "k".repeat(5000);
        assert!(matches!(cache.put_all([("a", 1), (&long, 2)]), Err(CacheError::Refused(_))));
        assert!(cache.is_empty());
        assert_eq!((cache.put_all([("a", 1), ("b", 2)]), cache.len()), (Ok(()), 2));
    });
}

/// Goal: a replica respects its size limit, and its evictions do not affect other replicas.
// promise: cache.bound
#[test]
fn a_bounded_replica_evicts_for_itself_alone() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let large = a.open_cache("c").await.unwrap();
        let small = b.open_cache("c").max_entries(1000).await.unwrap();
        connect(&a, &b).await;
        for number in 0..5000 {
            large.put(&format!("key-{number}"), &number).unwrap();
        }
        large.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        assert_eq!(small.len(), 1000);
        small.put("own", &1).unwrap();
        until(DEADLINE, async || large.contains("own")).await.unwrap();
        assert!(b.disconnect(a.name()));
        connect(&b, &a).await;
        a.ready().await;
        b.ready().await;
        assert_eq!((large.len(), small.len() <= 1000), (5001, true));
    });
}

/// Goal: a stream ends when its cache is closed, but only after its queued items have been read.
#[test]
fn a_stream_ends_when_its_cache_is_closed() {
    simulate(async |world| {
        let node = start(&world, "a").await;
        let cache = node.open_cache("c").await.unwrap();
        let left = cache.clone();
        let (mut all, mut one) =
            (cache.changes("").await.unwrap(), cache.changes_of("k").await.unwrap());
        cache.close().await.unwrap();
        for changes in [&mut all, &mut one] {
            assert_eq!(changes.next().await, Some(CacheChange::Snapshot(Vec::new())));
            assert_eq!(tokio::time::timeout(DEADLINE, changes.next()).await.unwrap(), None);
        }
        assert!(left.changes("").await.is_err());
    });
}

/// Goal: `Duration::MAX` works like any other duration.
#[test]
fn times_may_be_as_long_as_they_can_be() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (here, there) = (
            a.open_cache("c").max_idle(Duration::MAX).await.unwrap(),
            b.open_cache("c").await.unwrap(),
        );
        until(DEADLINE, async || here.stats().replicas == 1).await.unwrap();
        here.put_with_ttl("key", &1, Duration::MAX).unwrap();
        here.confirm(Confirm::Connected, Duration::MAX).await.unwrap();
        assert_eq!((here.get("key"), there.get("key")), (Ok(Some(1)), Ok(Some(1))));
        assert_eq!(there.set_ttl("key", Duration::MAX), Ok(true));
        there.confirm(Confirm::Connected, Duration::MAX).await.unwrap();
        assert_eq!(
            here.get_or_load_with_ttl("other", Duration::MAX, async { Ok::<_, u8>(2) }).await.ok(),
            Some(2)
        );
    });
}

/// Goal: a cache that is closed and reopened starts empty, and fills from the other replicas.
#[test]
fn a_closed_cache_can_be_opened_again() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let (here, there) = (a.open_cache("c").await.unwrap(), b.open_cache("c").await.unwrap());
        connect(&a, &b).await;
        here.put("key", &1).unwrap();
        until(DEADLINE, async || there.contains("key")).await.unwrap();
        let handle = here.clone();
        here.close().await.unwrap();
        assert_eq!(handle.put("key", &2), Err(CacheError::NotOpen("c".to_owned())));
        // A removal that was not performed must not be confirmed.
        assert!(!handle.remove("key"));
        let confirmed = handle.confirm(Confirm::Connected, DEADLINE).await;
        assert_eq!(confirmed, Err(CacheError::NotOpen("c".to_owned())));
        assert!(handle.set::<i32>("set").remove(&1).is_err());
        assert!(a.cache("c").is_err());
        there.put("later", &3).unwrap();
        let here = a.open_cache("c").await.unwrap();
        here.ready().await;
        assert_eq!((here.get("key"), here.get("later")), (Ok(Some(1)), Ok(Some(3))));
    });
}
