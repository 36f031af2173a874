//! Futures that are ready at once spend tokio's cooperative budget, so a loop over one lets other tasks run.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, Idle, IdleMessage, IdleMethods as _, paused, starving};

#[remote(name = "it.nothing")]
fn nothing() {}

// promise: node.cooperative: A loop that awaits calls, writes or lookups lets other tasks on its thread run, even if
// every one of those operations completes immediately.
#[tokio::test(start_paused = true)]
async fn a_loop_over_a_future_that_is_ready_at_once_lets_other_tasks_run() {
    let [node, peer] = paused::pair().await;
    let alone = Node::builder("c@h").start().await.unwrap();
    let (nowhere, names) = (alone.on(peer.name()), node.names());
    let live = node.spawn::<Idle>(()).await.unwrap();
    names.claim("live", &live).without_waiting().unwrap();
    let remote = node.pid::<Idle>(peer.spawn::<Idle>(()).await.unwrap().any());
    let unreachable = alone.pid::<Idle>(remote.any());
    let dead = node.spawn::<Idle>(()).await.unwrap();
    node.stop_within(&dead, ExitReason::Normal, DEADLINE).await;
    let no_supervisor = node.pid::<Supervisor>(dead.any());
    node.ready().await;

    let starving = starving![
        dead.ping(),
        dead.ping().send(),
        unreachable.ping(),
        dead.cast_wait(IdleMessage::Poke {}),
        live.cast_wait(IdleMessage::Poke {}),
        remote.cast_wait(IdleMessage::Poke {}),
        node.monitor(&dead),
        node.stop_within(&dead, ExitReason::Normal, DEADLINE),
        node.drain(&dead, DEADLINE),
        node.spawn::<Idle>(()),
        nowhere.spawn::<Idle>(()),
        nowhere.run(nothing, ()),
        nowhere.whereis("none"),
        node.on(node.name()).named::<Idle>("none"),
        node.multi_call::<Idle, _>(&[], "none", Duration::ZERO, |idle| idle.ping()),
        no_supervisor.start_child(spec::<Idle>(())),
        node.connect(peer.name(), None),
        alone.connect(peer.name(), None),
        node.connect_to("no name"),
        node.ready(),
        alone.report(peer.name(), "actors"),
        node.groups().call_all::<Idle, _>("empty", |idle| idle.ping()),
        names.claim("live", &dead),
        names.find_or_start("live", node.spawn::<Idle>(())),
        names.set_metadata("none", Default::default()),
        names.unregister("none"),
    ];
    assert_eq!(starving, [""; 0]);
    alone.shutdown().await;
    assert_eq!(starving![alone.shutdown(),], [""; 0]);
}
