//! Tests of parents that exit and sessions that are lost while a child starts.

use std::future::IntoFuture as _;
use std::time::Duration;

use starlings_runtime::{AnyPid, Pid, SpawnError};
use tokio::sync::oneshot;

use crate::fixture::{Counter, CounterMethods as _, eventually};
use crate::puppet::{End, PuppetMethods as _, end, puppet, script, trapper, watchers};
use crate::spawn_failures::{alone_with, untouched};
use crate::young::{Plan, Young, YoungMethods as _, bearing, both, gate, reached, there};

/// process_SUITE: spawn_request_link_parent_exit_nodedown: the session is lost while the child starts
#[tokio::test]
async fn a_session_lost_during_init_ends_a_linked_child() {
    let places = there();
    let (parent, (gate, plan)) = (trapper(&places.a).await, gate(&places.b).await);
    let born = bearing(&parent, &places.b, plan);
    reached(&places.b, &gate).await;
    places.bridge().cut();
    let lost = SpawnError::NoConnection(places.b.name().clone());
    assert_eq!(born.await.unwrap(), Err(lost));
    alone_with(1, &places, &parent).await;
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown: even a child that traps exits terminates with its parent
#[tokio::test]
async fn a_session_lost_during_init_ends_a_linked_child_that_traps_exits() {
    let places = there();
    let (parent, (gate, _)) = (trapper(&places.a).await, gate(&places.b).await);
    let born = bearing(&parent, &places.b, Plan::Trap(gate.clone()));
    reached(&places.b, &gate).await;
    places.bridge().cut();
    assert!(born.await.unwrap().is_err());
    gate.release().unwrap();
    alone_with(1, &places, &parent).await;
}

/// process_SUITE: spawn_request_link_parent_exit: the parent exits while another task waits for the child
#[tokio::test]
async fn a_parent_that_ends_during_init_ends_a_linked_child_that_traps_exits() {
    for places in both() {
        let (parent, (gate, _)) = (puppet(&places.a).await, gate(&places.b).await);
        let (sender, spawn) = oneshot::channel();
        let (place, plan) = (places.b.name().clone(), Plan::Trap(gate.clone()));
        let bear = script(move |cx| {
            let spawn = cx.node().on(&place).spawn::<Young>(plan).from(cx).linked();
            Box::pin(async move {
                drop(sender.send(spawn));
                Ok(())
            })
        });
        parent.play(bear).unwrap();
        let born = tokio::spawn(spawn.await.unwrap().into_future());
        reached(&places.b, &gate).await;
        end(&places.a, &parent, End::Normal).await;
        gate.release().unwrap();
        assert!(born.await.unwrap().is_ok());
        eventually("no child is left", async || places.b.actors_count() == 1).await;
    }
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown: the reply is lost with the session
#[tokio::test]
async fn a_reply_that_is_lost_with_its_session_ends_a_linked_child() {
    let places = there();
    let parent = trapper(&places.a).await;
    places.bridge().hold(&places.b);
    let born = bearing(&parent, &places.b, Plan::Be(1));
    eventually("the reply is held", async || places.bridge().held(&places.b) == 1).await;
    places.bridge().cut();
    let lost = SpawnError::NoConnection(places.b.name().clone());
    assert_eq!(born.await.unwrap(), Err(lost));
    alone_with(0, &places, &parent).await;
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown: the request is lost with the session
#[tokio::test]
async fn a_request_that_is_lost_with_its_session_is_no_connection() {
    let places = there();
    let parent = trapper(&places.a).await;
    places.bridge().hold(&places.a);
    let born = bearing(&parent, &places.b, Plan::Be(1));
    eventually("the request is held", async || places.bridge().held(&places.a) == 1).await;
    places.bridge().cut();
    let lost = SpawnError::NoConnection(places.b.name().clone());
    assert_eq!(born.await.unwrap(), Err(lost));
    assert_eq!(places.b.counters().read().spawned, 0);
    untouched(&places.a, &parent).await;
}

/// process_SUITE: dist_spawn_monitor: a child that is only monitored outlives its session
#[tokio::test]
async fn a_session_lost_during_init_leaves_no_watcher_behind() {
    let places = there();
    let (parent, (gate, plan)) = (trapper(&places.a).await, gate(&places.b).await);
    let (sender, born) = oneshot::channel();
    let place = places.b.name().clone();
    let bear = script(move |cx| {
        let spawn = cx.node().on(&place).spawn::<Young>(plan).from(cx).name("child");
        Box::pin(async move {
            let _ = sender.send(spawn.monitored().await);
            Ok(())
        })
    });
    parent.play(bear).unwrap();
    reached(&places.b, &gate).await;
    places.bridge().cut();
    assert_eq!(born.await.unwrap(), Err(SpawnError::NoConnection(places.b.name().clone())));
    gate.release().unwrap();
    let child: Pid<Young> = places.b.pid(&places.b.whereis("child").unwrap());
    assert_eq!(child.number().await, Ok(0));
    assert_eq!(watchers(&places.b, &child), 0);
    untouched(&places.a, &parent).await;
}

/// Goal: a spawner that has given up still receives the reply, and terminates the child. Until then, the session is not
/// closed as idle.
#[tokio::test]
async fn a_session_is_needed_until_a_child_is_born_that_nobody_waits_for() {
    let places = there();
    let (gate, plan) = gate(&places.b).await;
    let spawn = places.a.on(places.b.name()).spawn::<Young>(plan);
    let asker = tokio::spawn(spawn.into_future());
    reached(&places.b, &gate).await;
    asker.abort();
    assert!(asker.await.is_err());
    let is_needed = || [&places.a, &places.b].map(|node| places.bridge().is_needed(node));
    let _what_was_sent_counts_no_more = is_needed();
    assert_eq!(is_needed(), [false, true]);
    gate.release().unwrap();
    eventually("no child is left", async || places.b.actors_count() == 1).await;
    eventually("it is needed no more", async || is_needed() == [false, false]).await;
}

/// Goal: the search for an actor's parents does not loop forever by mistaking a remote parent for the actor itself, which
/// may have the same serial.
#[tokio::test]
async fn a_child_with_the_serial_of_its_parent_elsewhere_is_killed_at_a_shutdown() {
    let places = there();
    let (gate, plan) = gate(&places.a).await;
    let mut parent = puppet(&places.a).await;
    // Serials increase with each spawn.
    let mut last = places.b.spawn::<Counter>(0).await.unwrap();
    while parent.any().serial() <= last.any().serial() {
        parent = puppet(&places.a).await;
    }
    while last.any().serial() + 1 < parent.any().serial() {
        last = places.b.spawn::<Counter>(0).await.unwrap();
    }
    let _born = bearing(&parent, &places.b, plan);
    reached(&places.a, &gate).await;
    let child = AnyPid::unbound(places.b.instance().clone(), parent.any().serial());
    let child = places.b.bind(&child);
    assert!(places.b.actor_info(&child).is_some(), "the child should have its parent's serial");
    // Actors with lower serials are killed last.
    assert!(places.b.set_system(&last));
    places.b.shutdown_within(Duration::from_millis(1)).await;
    assert_eq!(places.b.actors_count(), 0);
}
