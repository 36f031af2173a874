//! Tests of per-peer limits: a request beyond the limit is refused, the others finish, and then there is room again.

use std::time::Duration;

use starlings_runtime::{ExitReason, Node, PeerLimits, RunError, SpawnError, remote};
use tokio::time::sleep;

use crate::bridge::Bridge;
use crate::fixture::{
    Counter, CounterMethods as _, Watcher, WatcherMethods as _, eventually, node, parts,
};

#[remote(name = "test.limits.slow", crate = starlings_runtime)]
async fn slow(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// Returns a node with peer limits, and two of its peers.
fn limited() -> ([Node; 3], [Bridge; 2]) {
    let mut parts = parts("b@h", 1);
    parts.add_function::<slow>().unwrap();
    parts.peer_limits(PeerLimits::default().runs(2).actors(2).bonds(2));
    let (a, b, c) = (node("a@h"), parts.start(), node("c@h"));
    let bridges = [Bridge::between(&a, &b), Bridge::between(&c, &b)];
    ([a, b, c], bridges)
}

// promise: node.limits: A function call, spawn, link or monitor beyond `peer_limits` is rejected with `Overloaded`. The
// limits apply to each peer separately.
#[tokio::test(start_paused = true)]
async fn runs_count_until_they_end_though_their_callers_have_given_up() {
    let ([a, b, c], _bridges) = limited();
    for _ in 0..2 {
        assert_eq!(a.on(b.name()).run(slow, 12).await, Err(RunError::Timeout));
    }
    assert_eq!(a.on(b.name()).run(slow, 0).await, Err(RunError::Overloaded));
    assert_eq!(c.on(b.name()).run(slow, 4).await, Ok(()));
    assert_eq!(a.on(b.name()).run(slow, 0).await, Ok(()));
    assert_eq!(b.counters().read().over_limit, 1);
}

#[tokio::test(start_paused = true)]
async fn actors_count_while_they_live() {
    let ([a, b, c], _bridges) = limited();
    let spawn = |start| a.on(b.name()).spawn::<Counter>(start);
    spawn(-1).await.unwrap_err();
    let (first, _second) = (spawn(1).await.unwrap(), spawn(2).await.unwrap());
    assert_eq!(spawn(3).await.unwrap_err(), SpawnError::Overloaded);
    c.on(b.name()).spawn::<Counter>(4).await.unwrap();
    a.stop_within(&first, ExitReason::Normal, Duration::from_secs(9)).await;
    spawn(5).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn links_and_monitors_count_while_they_stand() {
    let ([a, b, _], [bridge, _]) = limited();
    let counter = a.on(b.name()).spawn::<Counter>(1).await.unwrap();
    let standing = [a.monitor(&counter), a.monitor(&counter)];
    assert_eq!(a.monitor(&counter).await.reason.kind(), "Overloaded");
    let watcher = a.spawn::<Watcher>(true).await.unwrap();
    watcher.link(counter.any().clone()).await.unwrap();
    eventually("it is refused", async || watcher.exits().await.unwrap().len() == 1).await;
    bridge.cut();
    for monitor in standing {
        assert_eq!(monitor.await.reason, ExitReason::NoConnection);
    }
    let _bridge = Bridge::between(&a, &b);
    (0..9).for_each(|_| drop(a.monitor(&counter)));
    let last = a.monitor(&counter);
    counter.finish().unwrap();
    assert_eq!(last.await.reason, ExitReason::Normal);
    assert_eq!(b.counters().read().over_limit, 2);
}
