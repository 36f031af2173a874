//! Tests of parents that exit and sessions that are lost while a child starts.

use std::future::IntoFuture as _;
use std::time::Duration;

use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::{AnyPid, Pid, SpawnError};
use tokio::sync::oneshot;

use crate::fixture::{Counter, CounterMethods as _, eventually};
use crate::planned_child::{
    Plan, PlannedChild, PlannedChildMethods as _, begin_spawn, both, gate, reached, two_nodes,
};
use crate::puppet::{ExitKind, PuppetMethods as _, end, puppet, script, trapper, watchers};
use crate::spawn_failures::{alone_with, untouched};

/// process_SUITE: spawn_request_link_parent_exit_nodedown: the session is lost while the child starts
#[tokio::test(start_paused = true)]
async fn a_session_lost_during_init_stops_a_linked_child() {
    let nodes = two_nodes();
    let (parent, (gate, plan)) = (trapper(&nodes.a).await, gate(&nodes.b).await);
    let spawned = begin_spawn(&parent, &nodes.b, plan);
    reached(&nodes.b, &gate).await;
    nodes.bridge().cut();
    let lost = SpawnError::NoConnection(nodes.b.name().clone());
    assert_eq!(spawned.await.unwrap(), Err(lost));
    alone_with(1, &nodes, &parent).await;
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown: even a child that traps exits terminates with its parent
#[tokio::test(start_paused = true)]
async fn a_session_lost_during_init_stops_a_linked_child_that_traps_exits() {
    let nodes = two_nodes();
    let (parent, (gate, _)) = (trapper(&nodes.a).await, gate(&nodes.b).await);
    let spawned = begin_spawn(&parent, &nodes.b, Plan::Trap(gate.clone()));
    reached(&nodes.b, &gate).await;
    nodes.bridge().cut();
    assert!(spawned.await.unwrap().is_err());
    gate.release().unwrap();
    alone_with(1, &nodes, &parent).await;
}

/// process_SUITE: spawn_request_link_parent_exit: the parent exits while another task waits for the child
#[tokio::test(start_paused = true)]
async fn a_parent_that_exits_during_init_stops_a_linked_child_that_traps_exits() {
    for nodes in both() {
        let (parent, (gate, _)) = (puppet(&nodes.a).await, gate(&nodes.b).await);
        let (sender, spawn) = oneshot::channel();
        let (place, plan) = (nodes.b.name().clone(), Plan::Trap(gate.clone()));
        let spawn_script = script(move |cx| {
            let spawn = cx.node().on(&place).spawn::<PlannedChild>(plan).from(cx).linked();
            Box::pin(async move {
                drop(sender.send(spawn));
                Ok(())
            })
        });
        parent.play(spawn_script).unwrap();
        let spawned = tokio::spawn(spawn.await.unwrap().into_future());
        reached(&nodes.b, &gate).await;
        let release = async {
            eventually("the parent has stopped", async || {
                parent.play(script(|_| Box::pin(async { Ok(()) }))).is_err()
            })
            .await;
            gate.release().unwrap();
        };
        tokio::join!(end(&nodes.a, &parent, ExitKind::Normal), release);
        assert!(spawned.await.unwrap().is_ok());
        assert_eq!(nodes.b.actors_count(), 1, "the parent has waited for its child");
    }
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown: the reply is lost with the session
#[tokio::test(start_paused = true)]
async fn a_reply_that_is_lost_with_its_session_stops_a_linked_child() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    nodes.bridge().hold(&nodes.b);
    let spawned = begin_spawn(&parent, &nodes.b, Plan::Be(1));
    eventually("the reply is held", async || nodes.bridge().held(&nodes.b) == 1).await;
    nodes.bridge().cut();
    let lost = SpawnError::NoConnection(nodes.b.name().clone());
    assert_eq!(spawned.await.unwrap(), Err(lost));
    alone_with(0, &nodes, &parent).await;
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown: the request is lost with the session
#[tokio::test(start_paused = true)]
async fn a_request_that_is_lost_with_its_session_is_no_connection() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    nodes.bridge().hold(&nodes.a);
    let spawned = begin_spawn(&parent, &nodes.b, Plan::Be(1));
    eventually("the request is held", async || nodes.bridge().held(&nodes.a) == 1).await;
    nodes.bridge().cut();
    let lost = SpawnError::NoConnection(nodes.b.name().clone());
    assert_eq!(spawned.await.unwrap(), Err(lost));
    assert_eq!(nodes.b.counters().read().spawned, 0);
    untouched(&nodes.a, &parent).await;
}

/// process_SUITE: dist_spawn_monitor: a child that is only monitored outlives its session
#[tokio::test(start_paused = true)]
async fn a_session_lost_during_init_leaves_no_watcher_behind() {
    let nodes = two_nodes();
    let (parent, (gate, plan)) = (trapper(&nodes.a).await, gate(&nodes.b).await);
    let (sender, spawned) = oneshot::channel();
    let place = nodes.b.name().clone();
    let spawn_script = script(move |cx| {
        let spawn = cx.node().on(&place).spawn::<PlannedChild>(plan).from(cx).name("child");
        Box::pin(async move {
            let _ = sender.send(spawn.monitored().await);
            Ok(())
        })
    });
    parent.play(spawn_script).unwrap();
    reached(&nodes.b, &gate).await;
    nodes.bridge().cut();
    assert_eq!(spawned.await.unwrap(), Err(SpawnError::NoConnection(nodes.b.name().clone())));
    gate.release().unwrap();
    let child: Pid<PlannedChild> = nodes.b.pid(&nodes.b.whereis("child").unwrap());
    assert_eq!(child.number().await, Ok(0));
    assert_eq!(watchers(&nodes.b, &child), 0);
    untouched(&nodes.a, &parent).await;
}

/// Goal: a spawner that has given up still receives the reply, and terminates the child. Until then, the session is not
/// closed as idle.
#[tokio::test(start_paused = true)]
async fn a_session_is_needed_until_a_child_that_nobody_waits_for_has_started() {
    let nodes = two_nodes();
    let (gate, plan) = gate(&nodes.b).await;
    let spawn = nodes.a.on(nodes.b.name()).spawn::<PlannedChild>(plan);
    let asker = tokio::spawn(spawn.into_future());
    reached(&nodes.b, &gate).await;
    asker.abort();
    assert!(asker.await.is_err());
    let is_needed = || [&nodes.a, &nodes.b].map(|node| nodes.bridge().is_needed(node));
    let _what_was_sent_counts_no_more = is_needed();
    assert_eq!(is_needed(), [false, true]);
    gate.release().unwrap();
    eventually("no child is left", async || nodes.b.actors_count() == 1).await;
    eventually("it is needed no more", async || is_needed() == [false, false]).await;
}

/// Goal: the search for an actor's parents does not loop forever by mistaking a remote parent for the actor itself, which
/// may have the same serial.
#[tokio::test(start_paused = true)]
async fn a_child_with_the_serial_of_its_parent_elsewhere_is_killed_at_a_shutdown() {
    let nodes = two_nodes();
    let (gate, plan) = gate(&nodes.a).await;
    let mut parent = puppet(&nodes.a).await;
    // Serials increase with each spawn.
    let mut last = nodes.b.spawn::<Counter>(0).await.unwrap();
    while parent.any().serial() <= last.any().serial() {
        parent = puppet(&nodes.a).await;
    }
    while last.any().serial() + 1 < parent.any().serial() {
        last = nodes.b.spawn::<Counter>(0).await.unwrap();
    }
    let _born = begin_spawn(&parent, &nodes.b, plan);
    reached(&nodes.a, &gate).await;
    let child = AnyPid::unbound(nodes.b.instance().clone(), parent.any().serial());
    let child = nodes.b.bind(&child);
    assert!(nodes.b.actor_info(&child).is_some(), "the child should have its parent's serial");
    // Actors with lower serials are killed last.
    assert!(nodes.b.set_system(&last));
    nodes.b.shutdown_within(Duration::from_millis(1)).await;
    assert_eq!(nodes.b.actors_count(), 0);
}
