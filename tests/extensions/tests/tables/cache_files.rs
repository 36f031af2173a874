//! Caches with files, and what happens to those when their actors fail.

mod real_time;

use std::path::{Path, PathBuf};
use std::pin::pin;

use starlings::caches::Confirm;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::caches::{child, kill, poll_once, refuses_writes, stop_server};
use starlings_fixtures::world::{cluster, sever, start};
use starlings_fixtures::{DEADLINE, simulate};

/// Returns the value that a new node finds in a cache's file.
async fn stored(node: Node, name: &str, file: &Path, key: &str) -> Option<u32> {
    let value = node.open_cache(name).stored_in(file).await.unwrap().get(key).unwrap();
    node.shutdown().await;
    value
}

// promise: cache.independent: Caches on one node do not affect each other, whatever their names are, and even if one
// cache is slow to `close` or its internal actors fail. A failure of those actors does not close any cache.
#[test]
fn names_that_look_like_the_actors_of_other_caches_work() {
    simulate(async |world| {
        let names = ["c/file", "file/c", "server/c", "custodian", "reopener", "c"];
        let file = |index: usize| PathBuf::from(index.to_string());
        let node = start(&world, "a").await;
        let mut caches = Vec::new();
        for (index, name) in names.into_iter().enumerate() {
            caches.push(node.open_cache(name).stored_in(file(index)).await.unwrap());
        }
        // Each one still saves by itself after the later ones have been closed.
        while let Some(cache) = caches.pop() {
            cache.put("key", &7_u32).unwrap();
            until(DEADLINE, async || cache.stats().unsaved == 0).await.unwrap();
            cache.close().await.unwrap();
        }
        node.shutdown().await;
        for (index, name) in names.into_iter().enumerate() {
            let node = start(&world, "a").await;
            assert_eq!(stored(node, name, &file(index), "key").await, Some(7), "{name}");
        }
    });
}

// promise: cache.independent
#[test]
fn a_cache_stays_open_however_often_its_actors_exit() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let there = b.open_cache("c").await.unwrap();
        let here = a.open_cache("c").stored_in("c").await.unwrap();
        let _other = a.open_cache("other").await.unwrap();
        let other_server = child(&a, "server/other").await;
        for round in 0..6 {
            for id in ["server/c", "file/c", "custodian"] {
                let actor = child(&a, id).await;
                if round % 2 == 0 {
                    kill(&a, &actor).await;
                } else {
                    a.stop_within(&actor, ExitReason::Shutdown, DEADLINE).await;
                }
                here.put("key", &round).unwrap();
                here.saved().await.unwrap();
            }
        }
        assert!(a.is_alive(&other_server));
        until(DEADLINE, async || there.get("key") == Ok(Some(5))).await.unwrap();
    });
}

/// Method: the peer's server is stopped until after the kill, so only a restarted server can hand the write over.
// promise: shutdown.order
#[test]
fn a_kill_before_or_during_a_shutdown_loses_no_write() {
    for victim in ["starlings.cache/c", "starlings.caches"] {
        for is_during in [false, true] {
            simulate(async |world| {
                let file = PathBuf::from("c");
                let [a, b] = cluster(&world, ["a", "b"]).await;
                let there = b.open_cache("c").await.unwrap();
                let here = a.open_cache("c").stored_in(&file).await.unwrap();
                here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
                let restart = stop_server(&b).await;
                here.put("key", &7_u32).unwrap();
                if is_during {
                    assert!(poll_once(pin!(a.shutdown())).await.is_pending());
                    refuses_writes(&here).await;
                }
                let victim_pid = a.whereis(victim).unwrap();
                let ended = a.monitor(&victim_pid);
                a.kill(&victim_pid);
                assert!(poll_once(pin!(a.shutdown())).await.is_pending());
                ended.await;
                restart.await;
                a.shutdown().await;
                // Partition the nodes, so that neither can get the value from the other after the restart.
                sever(&world, &a, &b);
                let a = start(&world, "a").await;
                let found = (there.get::<u32>("key"), stored(a, "c", &file, "key").await);
                assert_eq!(found, (Ok(Some(7)), Some(7)), "{victim}, during: {is_during}");
            });
        }
    }
}
