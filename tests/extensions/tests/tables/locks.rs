//! Locks and leases.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::rows::committed_rows;
use starlings_fixtures::voters::numbers;
use starlings_fixtures::world::{cut_off, fix_delay, heal, silence, spawn_all, three_voters};
use starlings_fixtures::{assert_fails, simulate};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

// promise: lock.one
#[test]
#[ignore = "slow"]
fn holders_take_turns_and_their_tokens_rise() {
    simulate(async |world| {
        let nodes = three_voters(&world).await;
        let tokens = Arc::new(Mutex::new(Vec::new()));
        let keys = [["x", "y"], ["y", "z"], ["z", "x"]];
        let holders = nodes.into_iter().zip(keys).cycle().take(6).map(|(node, keys)| {
            let tokens = Arc::clone(&tokens);
            async move {
                for _ in 0..20 {
                    let lock = node.lock(keys).await.unwrap();
                    tokens.lock().unwrap().push(lock.token());
                    sleep(Duration::from_millis(3)).await;
                    assert_eq!(tokens.lock().unwrap().last(), Some(&lock.token()));
                }
            }
        });
        spawn_all(&world, holders).await;
        assert!(tokens.lock().unwrap().is_sorted_by(|one, next| one < next));
    });
}

#[test]
fn a_lock_is_free_after_unlock_drop_and_shutdown() {
    simulate(async |world| {
        let [a, b, c] = three_voters(&world).await;
        let lock = a.lock(["x", "y"]).await.unwrap();
        let busy = b.lock(["z", "y"]).timeout(Duration::ZERO).await;
        assert_fails!(busy, TableError::Busy { key, node } if key == "y" && node == *a.name());
        let _other = c.lock(["z"]).timeout(Duration::ZERO).await.unwrap();
        lock.clone().unlock().await.unwrap();
        assert!(!lock.is_held());
        drop(b.lock(["y"]).timeout(Duration::ZERO).await.unwrap());
        let _kept = a.lock(["y"]).timeout(SECOND).await.unwrap();
        assert!(timeout(SECOND, b.lock(["y"])).await.is_err());
        a.shutdown().await;
        drop(c.lock(["y"]).timeout(SECOND).await.unwrap());
    });
}

// promise: lock.one
#[test]
fn a_holder_that_is_cut_off_loses_its_lock_before_another_gets_it() {
    for role in 0..2 {
        simulate(async |world| {
            let nodes = three_voters(&world).await;
            let (holder, table) = (&nodes[role], numbers(&nodes[role]).await);
            let lock = holder.lock(["x"]).await.unwrap();
            sleep(30 * SECOND).await;
            // With any delay, a new leader ends the old session one heartbeat later, just after 12 s.
            fix_delay(&world, Duration::ZERO);
            cut_off(&world, holder).await;
            let began = Instant::now();
            let (lost, (next, granted)) = tokio::join!(
                async {
                    lock.lost().await;
                    began.elapsed()
                },
                async { (nodes[2].lock(["x"]).await.unwrap(), began.elapsed()) }
            );
            assert!(lost <= 8 * SECOND && lost + 2 * SECOND < granted, "{lost:?}, {granted:?}");
            assert!(granted < 12 * SECOND, "{granted:?}");
            assert!(!lock.is_held() && next.token() > lock.token());
            heal(&world).await;
            let late =
                holder.transaction(|tx| tx.holds(&lock).and_then(|()| tx.put(&table, &1, &1)));
            assert_fails!(late.await, TableError::LockLost);
            drop(lock);
            assert_fails!(holder.lock(["x"]).timeout(SECOND).await, TableError::Busy { .. });
            assert!(next.is_held() && holder.lock(["y"]).await.unwrap().is_held());
        });
    }
}

#[test]
fn a_lock_outlasts_a_leader_that_falls_silent() {
    simulate(async |world| {
        let [leader, holder, _] = three_voters(&world).await;
        let lock = holder.lock(["x"]).await.unwrap();
        silence(&world, &leader);
        assert!(timeout(60 * SECOND, lock.lost()).await.is_err() && lock.is_held());
    });
}

/// Sequence: a holder sends a write while it has the lock, and the write arrives after another node has acquired the
/// lock.
// promise: lock.fence
// promise: lock.holds
#[test]
fn a_write_that_outlasts_its_lock_is_not_applied() {
    simulate(async |world| {
        let [leader, holder, _] = three_voters(&world).await;
        let (lock, table) = (holder.lock(["x"]).await.unwrap(), numbers(&holder).await);
        silence(&world, &holder);
        let late = holder.transaction(|tx| tx.holds(&lock).and_then(|()| tx.put(&table, &1, &1)));
        let Err(TableError::Unknown(late)) = late.await else {
            panic!("expected `TableError::Unknown`")
        };
        cut_off(&world, &holder).await;
        let next = leader.lock(["x"]).await.unwrap();
        heal(&world).await;
        assert!(!late.settle().await.unwrap() && next.token() > lock.token());
        assert_eq!(committed_rows(&holder).await, []);
    });
}

// promise: lock.holds
#[test]
fn a_lease_runs_out_unless_it_is_extended() {
    simulate(async |world| {
        let [a, b, _] = three_voters(&world).await;
        let (lease, began) = (b.tables().lease(["x"], 2 * SECOND).await.unwrap(), Instant::now());
        sleep(SECOND).await;
        lease.extend(3 * SECOND).unwrap();
        let _next = a.lock(["x"]).await.unwrap();
        assert_eq!((began.elapsed().as_secs(), lease.is_held()), (4, false));
        assert_fails!(lease.extend(SECOND), TableError::LockLost);
        assert_fails!(b.transaction(|tx| tx.holds(&lease)).await, TableError::LockLost);
    });
}

/// Goal: each waiter costs the Raft group only one grant and one release, and one node's waiters for a key are served in
/// order.
#[test]
#[ignore = "very slow"]
fn many_waiters_for_one_key_ask_one_after_the_other() {
    simulate(async |world| {
        const WAITERS: u64 = 1500;
        let [leader, node, _] = three_voters(&world).await;
        let first = leader.lock(["hot"]).await.unwrap();
        numbers(&node).await.fresh().await.unwrap();
        // Tasks start in any order, so each takes its number when it asks.
        let arrived = Rc::new(Cell::new(0));
        let waiters = (0..WAITERS).map(|_| {
            let (node, arrived) = (node.clone(), Rc::clone(&arrived));
            async move {
                let number = arrived.replace(arrived.get() + 1);
                let lock = node.lock([format!("own/{number}"), "hot".to_owned()]);
                (number, lock.timeout(600 * SECOND).await.unwrap().token())
            }
        });
        let waiters = spawn_all(&world, waiters);
        sleep(SECOND).await;
        // A waiter for one key does not block its other keys.
        node.lock(["own/0"]).timeout(Duration::ZERO).await.unwrap().unlock().await.unwrap();
        first.unlock().await.unwrap();
        let mut tokens = waiters.await;
        tokens.sort_unstable();
        assert!(tokens.is_sorted_by_key(|(_, token)| token));
    });
}

/// Sequence: the first waiter of a node loses the key to another node.
#[test]
fn a_waiter_keeps_its_place_until_it_has_the_lock() {
    simulate(async |world| {
        let [leader, node, _] = three_voters(&world).await;
        let (first, mut waiters) = (leader.lock(["x"]).await.unwrap(), Vec::new());
        for node in [&node, &node, &leader] {
            let lock = node.lock(["x"]);
            waiters.push(world.spawn(async move {
                let lock = lock.await.unwrap();
                sleep(SECOND).await;
                lock.token()
            }));
            sleep(SECOND).await;
        }
        drop(first);
        assert!(waiters.remove(0).await.unwrap() < waiters.remove(0).await.unwrap());
    });
}

#[test]
fn waiters_end_with_their_node() {
    simulate(async |world| {
        let [leader, node, _] = three_voters(&world).await;
        let _lock = leader.lock(["x"]).await.unwrap();
        let waiters =
            [(); 2].map(|()| world.spawn(node.lock(["x"]).timeout(Duration::MAX).into_future()));
        sleep(SECOND).await;
        node.shutdown().await;
        for waiter in waiters {
            assert_fails!(timeout(SECOND, waiter).await.unwrap().unwrap(), TableError::Closed);
        }
    });
}

// promise: lock.timeout: A request for a lock with a nonzero timeout keeps trying until that timeout passes, and no
// longer, whether or not a quorum is reachable.
#[test]
fn the_timeout_of_a_lock_covers_an_outage() {
    for is_silent in [false, true] {
        simulate(async |world| {
            let [_, node, _] = three_voters(&world).await;
            drop(node.lock(["first"]).await.unwrap());
            if is_silent {
                silence(&world, &node);
            } else {
                cut_off(&world, &node).await;
            }
            let patient = world.spawn(node.lock(["patient"]).timeout(60 * SECOND).into_future());
            for (limit, expected) in [(SECOND / 5, 0), (7 * SECOND, 7), (Duration::ZERO, 5)] {
                let began = Instant::now();
                assert_fails!(node.lock(["x"]).timeout(limit).await, TableError::NoQuorum(_));
                assert_eq!(began.elapsed().as_secs(), expected);
            }
            heal(&world).await;
            assert!(patient.await.unwrap().unwrap().is_held());
            drop(node.lock(["x"]).timeout(Duration::ZERO).await.unwrap());
        });
    }
}

/// Sequence: all nodes keep writing, so a release waits behind other writes, and the read of the next claim overtakes it.
// promise: lock.release: After a lock is dropped, the next request for it on the same node does not fail with `Busy`
// merely because the release is still in progress. The same holds for the strong name of an actor that has exited.
// `register_strong` waits up to 5 s for such a release.
#[test]
#[ignore = "slow"]
fn a_single_try_waits_for_the_release_of_its_own_node() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        for node in &world.nodes() {
            let table = numbers(node).await;
            world.spawn(async move { while table.put(&1, &1).await.is_ok() {} });
        }
        let rounds = if cfg!(starlings_long) { 50 } else { 15 };
        for _ in 0..rounds {
            drop(node.lock(["x", "y"]).await.unwrap());
            let _held = node.lock(["z", "y"]).timeout(Duration::ZERO).await.unwrap();
            assert_fails!(node.lock(["y"]).timeout(Duration::ZERO).await, TableError::Busy { .. });
        }
    });
}
