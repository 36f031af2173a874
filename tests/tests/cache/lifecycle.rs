//! Opening and closing caches, and what happens to them when their actors fail.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use starlings::caches::{Cache, CacheChange, Confirm};
use starlings::prelude::*;
use starlings::{CacheError, until};
use starlings_fixtures::caches::{child, kill, poll_once, refuses_writes, stop_server};
use starlings_fixtures::world::cluster;
use starlings_fixtures::{DEADLINE, alone, simulate};
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::{Instant, timeout};

/// Method: the peer's server is stopped, so the goodbye gets no answer until it is started again.
// promise: cache.independent
#[test]
fn a_slow_closing_delays_no_other_cache_and_survives_kills() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let there = b.open_cache("c").await.unwrap();
        let here = a.open_cache("c").await.unwrap();
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        let peer = b.pid::<Supervisor>(&b.whereis("starlings.caches").unwrap());
        peer.terminate_child("server/c".to_owned()).await.unwrap().unwrap();
        here.put("key", &1).unwrap();
        let closing = world.spawn(here.clone().close());
        until(DEADLINE, async || here.put("key", &1).is_err()).await.unwrap();

        a.open_cache("other").await.unwrap().close().await.unwrap();
        kill(&a, &child(&a, "server/c").await).await;
        child(&a, "server/c").await;
        kill(&a, &a.whereis("starlings.caches").unwrap()).await;
        child(&a, "server/c").await;
        assert!(!closing.is_finished() && here.put("late", &1).is_err());

        peer.restart_child("server/c".to_owned()).await.unwrap().unwrap();
        closing.await.unwrap().unwrap();
        assert_eq!(there.get("key"), Ok(Some(1)));
    });
}

#[tokio::test(start_paused = true)]
async fn an_unread_stream_does_not_delay_a_shutdown_and_loses_nothing() {
    let drain = Duration::from_secs(20);
    let node = Node::builder("a@h").drain_within(drain).start().await.unwrap();
    let cache = node.open_cache("c").await.unwrap();
    let mut changes = cache.changes("").await.unwrap();
    for number in 0..1000 {
        cache.put("key", &number).unwrap();
    }
    let began = Instant::now();
    node.shutdown().await;
    assert!(began.elapsed() < Duration::from_secs(1), "{:?} of virtual time", began.elapsed());
    let mut items = 0;
    while changes.next().await.is_some() {
        items += 1;
    }
    assert_eq!(items, 1001);
}

/// Each closed cache that an actor has watched leaves such a callback.
#[tokio::test(start_paused = true)]
async fn obsolete_callbacks_do_not_pile_up_at_a_long_lived_actor() {
    let node = alone().await;
    let held = Arc::new(());
    for _ in 0..1000 {
        let held = Arc::clone(&held);
        node.at_end_unless(node.system().unwrap(), || true, move || drop(held));
    }
    assert!(Arc::strong_count(&held) < 100);
}

/// Whether a loop of one operation lets another task of the same thread run.
async fn yields(operation: impl AsyncFn()) -> bool {
    let other = tokio::spawn(async {});
    for _ in 0..1000 {
        operation().await;
    }
    other.is_finished()
}

async fn all_futures_yield(cache: &Cache) {
    let load = async || drop(cache.get_or_load("key", async { Ok::<_, ()>(1) }).await);
    assert!(yields(load).await, "get_or_load");
    assert!(
        yields(async || drop(cache.confirm(Confirm::Connected, DEADLINE).await)).await,
        "confirm"
    );
    assert!(yields(async || cache.ready().await).await, "ready");
    assert!(yields(async || drop(cache.changes("").await)).await, "changes");
}

#[tokio::test(start_paused = true)]
async fn futures_that_are_ready_at_once_let_other_tasks_run() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    all_futures_yield(&cache).await;
    for name in ["c", ""] {
        assert!(yields(async || drop(node.open_cache(name).await)).await, "open_cache({name:?})");
    }
    assert!(yields(async || drop(cache.clone().close().await)).await, "close");
    all_futures_yield(&cache).await;
}

/// Method: the peer's server is stopped, so the goodbye is still under way when the shutdown begins.
// promise: shutdown.order: `shutdown` stops the program's actors, lets the internal services send their last updates to
// other nodes, closes the sessions, and then stops the services.
#[test]
fn a_shutdown_waits_for_a_closing_that_is_under_way() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let there = b.open_cache("c").await.unwrap();
        let here = a.open_cache("c").await.unwrap();
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        let restart = stop_server(&b).await;
        here.put("key", &1).unwrap();
        let closing = world.spawn(here.clone().close());
        refuses_writes(&here).await;
        assert!(
            timeout(Duration::from_secs(1), a.shutdown()).await.is_err(),
            "the shutdown did not wait for the close"
        );
        restart.await;
        a.shutdown().await;
        assert_eq!((closing.await.unwrap(), there.get("key")), (Ok(()), Ok(Some(1))));
    });
}

/// Method: the peer's server is stopped, so the goodbye lasts until the test lets it end.
#[test]
fn nothing_opens_during_the_goodbye_of_a_node() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let _there = b.open_cache("c").await.unwrap();
        let here = a.open_cache("c").await.unwrap();
        here.confirm(Confirm::Connected, DEADLINE).await.unwrap();
        let restart = stop_server(&b).await;
        here.put("key", &1).unwrap();
        assert!(poll_once(pin!(a.shutdown())).await.is_pending());
        refuses_writes(&here).await;
        assert!(matches!(a.open_cache("late").await, Err(CacheError::NotStarted(_))));

        let system = a.pid::<Supervisor>(a.system().unwrap());
        let server = async || {
            let children = system.which_children().await.unwrap();
            let server = children.into_iter().find(|child| child.id == "groups/default");
            server?.pid.filter(|pid| a.is_alive(pid))
        };
        kill(&a, &server().await.unwrap()).await;
        until(DEADLINE, async || server().await.is_some()).await.unwrap();
        assert!(a.groups().join("group", &system).is_err(), "the restart has reopened the service");
        restart.await;
        a.shutdown().await;
    });
}

// promise: cache.watch
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_stream_that_lags_ends_with_the_last_values() {
    for is_closed in [true, false] {
        let node = alone().await;
        let cache = node.open_cache("c").await.unwrap();
        let mut changes = cache.changes("k").await.unwrap();
        // More than the queue of a stream holds.
        for number in 0..70_000_u32 {
            cache.put_bytes(b"key", &number.to_le_bytes(), None).unwrap();
        }
        cache.put_bytes(b"key", b"last", None).unwrap();
        cache.put_bytes(b"other", b"not followed", None).unwrap();
        if is_closed {
            cache.close().await.unwrap();
        } else {
            node.shutdown().await;
        }
        let mut last = None;
        while let Some(change) = changes.next().await {
            last = Some(change);
        }
        let entry = (b"key"[..].into(), b"last"[..].into());
        assert_eq!(last, Some(CacheChange::Snapshot(vec![entry])), "closed: {is_closed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn an_opening_waits_for_a_closing_that_was_called_earlier() {
    let reopen = async {
        let node = alone().await;
        for _ in 0..50 {
            let first = node.open_cache("c").await.unwrap();
            let _ = poll_once(pin!(first.clone().close())).await;
            let second = node.open_cache("c").await.unwrap();
            assert!(first.put("key", &1).is_err() && second.put("key", &1).is_ok());
        }
    };
    // On a worker thread, the task that was spawned last runs first.
    tokio::spawn(reopen).await.unwrap();
}
