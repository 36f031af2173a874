use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use tokio::runtime::Builder;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use super::*;
use crate::testing::{DEADLINE, node};

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns how long `wait` takes if `change` runs after 7,003 ms.
async fn time_of(wait: impl Future, change: impl FnOnce()) -> Duration {
    let began = Instant::now();
    let wait = async {
        timeout(DEADLINE, wait).await.unwrap();
        began.elapsed()
    };
    let change = async {
        sleep(millis(7003)).await;
        change();
    };
    tokio::join!(wait, change).0
}

#[tokio::test(start_paused = true)]
async fn a_waiter_returns_at_the_instant_of_the_change_and_does_not_poll() {
    let node = node();
    let waiters = node.state_waiters();
    let (holds, checks) = (Cell::new(false), Cell::new(0));
    let wait = waiters.until(|| {
        checks.set(checks.get() + 1);
        holds.get()
    });
    let change = || {
        holds.set(true);
        waiters.wake();
    };
    assert_eq!(time_of(wait, change).await, millis(7003));
    assert_eq!(checks.get(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_exactly_at_its_deadline_even_if_a_change_moves_it() {
    let node = node();
    let waiters = node.state_waiters();
    let gives_up = async { assert!(!waiters.within(millis(9001), || false).await) };
    assert_eq!(time_of(gives_up, || waiters.wake()).await, millis(9001));
    for moved_to in [millis(8001), millis(20_001)] {
        let began = Instant::now();
        let due = Cell::new(began + millis(10_000));
        let change = || {
            due.set(began + moved_to);
            waiters.wake();
        };
        assert_eq!(time_of(waiters.until_due(|| Some(due.get())), change).await, moved_to);
    }
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_already_holds_leaves_nothing_to_wake() {
    let node = node();
    node.state_waiters().until(|| true).await;
    assert!(!node.state_waiters().is_watched.load(Ordering::Relaxed));
}

/// The bound grows with the elapsed time, so a slow machine cannot fail the test.
#[tokio::test]
#[ignore = "real time"]
async fn an_expensive_condition_is_not_checked_after_every_change() {
    let node = node();
    let waiters = node.state_waiters();
    let began = Instant::now();
    let (changes, checks) = (Cell::new(0), Cell::new(0));
    let wait = waiters.until(|| {
        checks.set(checks.get() + 1);
        let began = Instant::now();
        while began.elapsed() < millis(2) {}
        changes.get() == 1000
    });
    let change = async {
        for count in 1..=1000 {
            changes.set(count);
            waiters.wake();
            yield_now().await;
        }
    };
    tokio::join!(wait, change);
    assert!(checks.get() <= 3 + began.elapsed().as_millis() / 20, "{checks:?}");
}

/// Two tasks take turns, so a single lost wake-up stops both.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wake_up_is_lost_between_threads() {
    let (node, turn) = (node(), Arc::new(Mutex::new(0)));
    let players = [0, 1].map(|player| {
        let (node, turn) = (node.clone(), Arc::clone(&turn));
        tokio::spawn(async move {
            for _ in 0..1000 {
                node.state_waiters().until(|| *turn.lock() % 2 == player).await;
                *turn.lock() += 1;
                node.state_waiters().wake_after_unlock();
            }
        })
    });
    for player in players {
        timeout(DEADLINE, player).await.unwrap().unwrap();
    }
}

#[test]
fn deadlines_and_pauses_end_after_the_runtime_of_the_node_is_dropped() {
    let runtime = || Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let node = runtime().block_on(async { node() });
    let waiters = node.state_waiters();
    runtime().block_on(async {
        let gives_up = async { assert!(!waiters.within(millis(9001), || false).await) };
        assert_eq!(time_of(gives_up, || ()).await, millis(9001));

        let holds = Cell::new(false);
        let change = || {
            waiters.budget.lock().charge(Instant::now() - millis(1000), Instant::now());
            holds.set(true);
            waiters.wake();
        };
        assert_eq!(time_of(waiters.until(|| holds.get()), change).await, millis(7023));
    });
}

#[tokio::test(start_paused = true)]
async fn many_waiters_do_not_check_after_every_change_on_a_paused_clock() {
    let (node, began) = (node(), Instant::now());
    let (holds, checks) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
    let waits = [(); 200].map(|()| {
        let (node, holds, checks) = (node.clone(), Arc::clone(&holds), Arc::clone(&checks));
        let check = move || {
            checks.fetch_add(1, Ordering::Relaxed);
            holds.load(Ordering::Relaxed)
        };
        tokio::spawn(async move { node.state_waiters().until(check).await })
    });
    for _ in 0..2000 {
        node.state_waiters().wake();
        yield_now().await;
    }
    holds.store(true, Ordering::Relaxed);
    node.state_waiters().wake();
    for wait in waits {
        timeout(DEADLINE, wait).await.unwrap().unwrap();
    }
    assert!(checks.load(Ordering::Relaxed) < 2000, "{checks:?}");
    assert!(began.elapsed() <= millis(20));
}
