//! Which peers may spawn which actors.

use starlings_runtime::{
    Node, Pid, Placement, RunError, SpawnError, StartChildError, Supervisor, remote, spec_on,
};

use crate::bridge::Bridge;
use crate::fixture::{Counter, CounterMethods as _, Watcher, empty_parts, node};

#[remote(name = "test.allowed.double", crate = starlings_runtime)]
fn double(n: u64) -> u64 {
    2 * n
}

/// Returns a node that lets `a@h` only spawn counters, and `c@h` only run one function. Its rule panics for `d@h`.
fn picky() -> Node {
    let mut parts = empty_parts("b@h", 1);
    parts.add_spawnable::<Counter>().unwrap();
    parts.add_spawnable::<Watcher>().unwrap();
    parts.add_function::<double>().unwrap();
    parts.allow_spawn(|peer, name| match peer.as_str() {
        "a@h" => name == "test.counter",
        "c@h" => name == "test.allowed.double",
        _ => panic!("who is {peer}?"),
    });
    parts.start()
}

// promise: spawn.allowed: A node spawns actors and runs functions for a peer only if `allow_spawn` permits it.
#[tokio::test(start_paused = true)]
async fn a_peer_spawns_and_runs_only_what_it_is_allowed_to() {
    let (b, here) = (picky(), "b@h".parse().unwrap());
    let [a, c, d] = ["a@h", "c@h", "d@h"].map(node);
    let _bridges = [&a, &c, &d].map(|peer| Bridge::between(peer, &b));
    let not_allowed = || SpawnError::NotAllowed(b.name().clone());

    let counter = a.on(&here).spawn::<Counter>(1).await.unwrap();
    assert_eq!(counter.get().await, Ok(1));
    assert_eq!(a.on(&here).spawn::<Watcher>(true).await.unwrap_err(), not_allowed());
    let refused = RunError::NotAllowed(b.name().clone());
    assert_eq!(a.on(&here).run(double, 21).await, Err(refused.clone()));
    assert!(refused.is_retry_safe());

    assert_eq!(c.on(&here).spawn::<Counter>(1).await.unwrap_err(), not_allowed());
    assert_eq!(c.on(&here).run(double, 21).await, Ok(42));
    assert!(c.on(&here).spawn_fn(double, 1).await.is_ok());

    assert_eq!(
        d.on(&here).spawn::<Counter>(1).await.unwrap_err(),
        not_allowed(),
        "a rule that panics refuses the spawn"
    );
    assert_eq!(d.on(&here).run(double, 21).await, Err(refused));
    assert!(b.spawn::<Watcher>(true).await.is_ok(), "the rule applies only to other nodes");
}

#[tokio::test(start_paused = true)]
async fn a_peer_adds_only_children_that_it_is_allowed_to_spawn() {
    let (a, b) = (node("a@h"), picky());
    let _bridge = Bridge::between(&a, &b);
    let there = Supervisor::dynamic().start(&b).await.unwrap();
    let supervisor: Pid<Supervisor> = a.pid(there.any());
    let counter = supervisor.start_as::<Counter>(1, |child| child.transient()).await.unwrap();
    assert_eq!((counter.get().await, counter.any().node()), (Ok(1), b.name()));
    let refused = supervisor.start_child(spec_on::<Watcher>(Placement::Here, true)).await;
    let not_allowed = SpawnError::NotAllowed(b.name().clone());
    assert_eq!(refused, Err(StartChildError::Failed(not_allowed)));
    assert!(there.start_child(spec_on::<Watcher>(Placement::Here, true)).await.is_ok());
}
