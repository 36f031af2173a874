//! A spawn that fails, is abandoned, or is lost with its session leaves nothing behind.

use std::future::IntoFuture as _;
use std::task::{Context, Poll};
use std::time::Duration;

use starlings_runtime::{ExitReason, NAME_BYTES_MAX, Node, Pid, SpawnError};
use tokio::sync::oneshot;

use crate::fixture::{CounterMethods as _, asked, eventually};
use crate::planned_child::{
    Plan, PlannedChild, begin_spawn_within, both, gate, reached, spawn_child, two_nodes,
};
use crate::puppet::{
    ExitKind, NodePair, Puppet, PuppetMethods as _, end, links, on, puppet, script, trapper,
};

/// Checks that the parent has seen no events, and has no links or monitors.
pub(crate) async fn untouched(node: &Node, parent: &Pid<Puppet>) {
    assert_eq!(parent.seen().await, Ok(vec![]));
    let info = node.actor_info(parent.any()).unwrap();
    assert_eq!((info.links, info.monitors), (vec![], 0));
}

pub(crate) async fn alone_with(count: usize, nodes: &NodePair, parent: &Pid<Puppet>) {
    eventually("no child is left", async || nodes.b.actors_count() == count).await;
    untouched(&nodes.a, parent).await;
}

/// process_SUITE: spawn_request_bif: "on failure no child, no link, no monitor"
#[tokio::test(start_paused = true)]
async fn an_init_that_fails_leaves_its_parent_alone() {
    let plans = [
        (Plan::Fail(ExitReason::error("no")), ExitReason::error("no")),
        (Plan::Panic, ExitReason::Panic("boom".to_owned())),
        (Plan::Fail(ExitReason::Normal), ExitReason::Normal),
        (Plan::Fail(ExitReason::Killed), ExitReason::Killed),
    ];
    for ((plan, reason), trap) in plans.into_iter().flat_map(|p| [(p.clone(), true), (p, false)]) {
        for nodes in both() {
            let parent = if trap { trapper(&nodes.a).await } else { puppet(&nodes.a).await };
            let own = usize::from(nodes.a.name() == nodes.b.name());
            let spawned = spawn_child(&parent, &nodes.b, plan.clone()).await;
            assert_eq!(spawned, Err(SpawnError::InitFailed(reason.clone())));
            alone_with(own, &nodes, &parent).await;
        }
    }
}

#[derive(Debug)]
struct Strange;

#[starlings_runtime::actor(name = "test.strange", crate = starlings_runtime)]
impl Strange {
    fn init() -> Self {
        Self
    }
}

/// The same wire name with different arguments, as in another build of the program.
#[derive(Debug)]
struct Older;

#[starlings_runtime::actor(name = "test.planned_child", crate = starlings_runtime)]
impl Older {
    fn init(_number: u64) -> Self {
        Self
    }
}

/// process_SUITE: spawn_request_against_old_node: a type that the other node does not know
#[tokio::test(start_paused = true)]
async fn an_unknown_type_and_another_schema_are_refused() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    let (sender, outcome) = oneshot::channel();
    let place = nodes.b.name().clone();
    let spawn_script = script(move |cx| {
        let strange = cx.node().on(&place).spawn::<Strange>(()).from(cx).linked().monitored();
        let older = cx.node().on(&place).spawn::<Older>(7).from(cx).linked().monitored();
        Box::pin(async move {
            let _ = sender.send((strange.await, older.await));
            Ok(())
        })
    });
    parent.play(spawn_script).unwrap();
    let (strange, older) = outcome.await.unwrap();
    assert!(matches!(strange, Err(SpawnError::NotSpawnable { .. })), "{strange:?}");
    assert!(matches!(older, Err(SpawnError::BadArguments(_))), "{older:?}");
    alone_with(0, &nodes, &parent).await;
}

/// process_SUITE: spawn_request_bif: bad options
#[tokio::test(start_paused = true)]
async fn a_name_that_cannot_be_is_refused() {
    for nodes in both() {
        let place = nodes.a.on(nodes.b.name());
        for name in [String::new(), "x".repeat(NAME_BYTES_MAX + 1)] {
            let spawned = place.spawn::<PlannedChild>(Plan::Be(1)).name(name).await;
            assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
        }
        let longest = "x".repeat(NAME_BYTES_MAX);
        let first = place.spawn::<PlannedChild>(Plan::Be(1)).name(&*longest).await.unwrap();
        let second = place.spawn::<PlannedChild>(Plan::Be(2)).name(&*longest).await;
        assert_eq!(second, Err(SpawnError::NameTaken(longest.clone())));
        assert_eq!(nodes.b.actors_count(), 1);
        assert_eq!(nodes.b.whereis(&longest), Some(first.any().clone()));
        let failed = place.spawn::<PlannedChild>(Plan::Panic).name("free").await;
        assert!(matches!(failed, Err(SpawnError::InitFailed(_))));
        assert_eq!(nodes.b.whereis("free"), None);
    }
}

/// process_SUITE: spawn_request_bif: a timeout of zero
#[tokio::test(start_paused = true)]
async fn a_zero_timeout_is_a_timeout_and_leaves_nothing() {
    for nodes in both() {
        let parent = trapper(&nodes.a).await;
        let (gate, plan) = gate(&nodes.b).await;
        let own = 1 + usize::from(nodes.a.name() == nodes.b.name());
        let spawned = begin_spawn_within(&parent, &nodes.b, plan, Duration::ZERO).await.unwrap();
        assert_eq!(spawned, Err(SpawnError::Timeout));
        gate.release().unwrap();
        alone_with(own, &nodes, &parent).await;
    }
}

/// erpc_SUITE: call_reqtmo
// promise: spawn.timeout: If `init` is still awaiting when the spawn's timeout passes (5 s by default), `init` is
// cancelled and the spawn fails with `Timeout`.
#[tokio::test(start_paused = true)]
async fn an_init_that_hangs_is_given_up_in_time() {
    for nodes in both() {
        let (parent, began) = (trapper(&nodes.a).await, tokio::time::Instant::now());
        let (_gate, plan) = gate(&nodes.b).await;
        let own = 1 + usize::from(nodes.a.name() == nodes.b.name());
        let spawned =
            begin_spawn_within(&parent, &nodes.b, plan, Duration::from_secs(2)).await.unwrap();
        assert_eq!(spawned, Err(SpawnError::Timeout));
        let took = began.elapsed();
        assert!((Duration::from_secs(2)..Duration::from_secs(3)).contains(&took), "{took:?}");
        alone_with(own, &nodes, &parent).await;
    }
}

/// Goal: a retry after a timeout finds the name free, even though the other node started its timer later.
#[tokio::test(start_paused = true)]
async fn a_timeout_is_told_when_the_name_is_free_again() {
    let nodes = two_nodes();
    let (_gate, plan) = gate(&nodes.b).await;
    let named = |plan| nodes.a.on(nodes.b.name()).spawn::<PlannedChild>(plan).name("child");
    nodes.bridge().hold(&nodes.a);
    let hung = tokio::spawn(named(plan).timeout(Duration::from_secs(1)).into_future());
    eventually("the request is held", async || nodes.bridge().held(&nodes.a) == 1).await;
    tokio::time::advance(Duration::from_millis(100)).await;
    nodes.bridge().release(&nodes.a);
    assert_eq!(hung.await.unwrap(), Err(SpawnError::Timeout));
    assert!(named(Plan::Be(1)).await.is_ok());
}

/// Goal: a parent on another node is not mistaken for the local actor that has the same serial.
#[tokio::test(start_paused = true)]
async fn a_parent_of_another_node_is_refused() {
    let nodes = two_nodes();
    let (parent, stranger) = (puppet(&nodes.a).await, puppet(&nodes.b).await);
    assert_eq!(parent.any().serial(), stranger.any().serial());
    let spawn = on(&parent, {
        let node = nodes.b.clone();
        move |cx| node.spawn::<PlannedChild>(Plan::Be(1)).from(cx).linked()
    });
    let spawned = spawn.await.await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
    assert_eq!((links(&nodes.b, &stranger).len(), nodes.b.actors_count()), (0, 1));
}

/// process_SUITE: spawn_request_abandon: the request arrives after the spawner has given up
#[tokio::test(start_paused = true)]
async fn a_request_that_arrives_after_the_timeout_leaves_no_child() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    nodes.bridge().hold(&nodes.a);
    let spawned = begin_spawn_within(&parent, &nodes.b, Plan::Be(1), Duration::from_secs(1));
    assert_eq!(spawned.await.unwrap(), Err(SpawnError::Timeout));
    nodes.bridge().release(&nodes.a);
    eventually("it came", async || nodes.b.counters().read().spawned == 1).await;
    alone_with(0, &nodes, &parent).await;
}

/// process_SUITE: spawn_request_abandon: the reply arrives after the spawner has given up
#[tokio::test(start_paused = true)]
async fn a_reply_that_arrives_after_the_timeout_leaves_no_child() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    nodes.bridge().hold(&nodes.b);
    let spawned = begin_spawn_within(&parent, &nodes.b, Plan::Be(1), Duration::from_secs(1));
    assert_eq!(spawned.await.unwrap(), Err(SpawnError::Timeout));
    assert_eq!((nodes.b.actors_count(), nodes.bridge().held(&nodes.b)), (1, 1));
    nodes.bridge().release(&nodes.b);
    alone_with(0, &nodes, &parent).await;
}

/// process_SUITE: spawn_request_abandon: the spawner stops waiting while the child starts
#[tokio::test(start_paused = true)]
async fn a_spawn_that_is_abandoned_leaves_no_child_and_no_bonds() {
    for (nodes, trap) in
        both().into_iter().zip([true, true]).chain(both().into_iter().zip([false, false]))
    {
        let parent = if trap { trapper(&nodes.a).await } else { puppet(&nodes.a).await };
        let (gate, plan) = gate(&nodes.b).await;
        let own = 1 + usize::from(nodes.a.name() == nodes.b.name());
        let (place, (go, abandons)) = (nodes.b.name().clone(), oneshot::channel::<()>());
        let spawn_script = script(move |cx| {
            let spawn = cx
                .node()
                .on(&place)
                .spawn::<PlannedChild>(plan)
                .from(cx)
                .timeout(crate::planned_child::LONG);
            Box::pin(async move {
                tokio::select! {
                    spawned = spawn.linked().monitored() => panic!("{spawned:?}"),
                    _ = abandons => Ok(()),
                }
            })
        });
        parent.play(spawn_script).unwrap();
        reached(&nodes.b, &gate).await;
        drop(go);
        untouched(&nodes.a, &parent).await;
        gate.release().unwrap();
        alone_with(own, &nodes, &parent).await;
    }
}

/// process_SUITE: spawn_request_abandon: the child is running, but the spawner never reads the reply
#[tokio::test(start_paused = true)]
async fn a_spawn_that_is_abandoned_when_the_child_is_up_leaves_nothing_either() {
    for (nodes, trap) in
        both().into_iter().zip([true, true]).chain(both().into_iter().zip([false, false]))
    {
        let parent = if trap { trapper(&nodes.a).await } else { puppet(&nodes.a).await };
        let own = usize::from(nodes.a.name() == nodes.b.name());
        let (place, (go, abandons)) = (nodes.b.name().clone(), oneshot::channel::<()>());
        let spawn_script = script(move |cx| {
            let spawn = cx.node().on(&place).spawn::<PlannedChild>(Plan::Be(1)).from(cx);
            let spawning = asked(spawn.linked().monitored());
            Box::pin(async move {
                let _ = abandons.await;
                drop(spawning);
                Ok(())
            })
        });
        parent.play(spawn_script).unwrap();
        eventually("it is bound", async || links(&nodes.a, &parent).len() == 1).await;
        drop(go);
        alone_with(own, &nodes, &parent).await;
    }
}

/// process_SUITE: spawn_request_abandon: many spawns, abandoned at different moments
// promise: spawn.dropped
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn spawns_that_are_abandoned_at_any_moment_leave_nothing() {
    for nodes in both() {
        let parent = puppet(&nodes.a).await;
        let own = usize::from(nodes.a.name() == nodes.b.name());
        let place = nodes.b.name().clone();
        let spawn_script = script(move |cx| {
            Box::pin(async move {
                for n in 0..500 {
                    let spawn = cx.node().on(&place).spawn::<PlannedChild>(Plan::Be(1)).from(cx);
                    let mut spawning = spawn.linked().monitored().into_future();
                    let polled = |cx: &mut Context<'_>| Poll::Ready(spawning.as_mut().poll(cx));
                    if let Poll::Ready(spawned) = std::future::poll_fn(polled).await {
                        // The child started before the spawn could be abandoned.
                        let (child, monitor) = spawned.unwrap();
                        cx.unlink(&child);
                        cx.demonitor(monitor);
                        cx.node().kill(&child);
                    }
                    for _ in 0..n % 7 {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(())
            })
        });
        parent.play(spawn_script).unwrap();
        alone_with(own, &nodes, &parent).await;
        end(&nodes.a, &parent, ExitKind::Normal).await;
    }
}

struct Slow;

#[starlings_runtime::actor(crate = starlings_runtime)]
impl Slow {
    async fn init(part: Duration) -> Self {
        // Advance the clock before the first wait, as real work would.
        tokio::time::advance(part).await;
        let _ = tokio::time::timeout(part, std::future::pending::<()>()).await;
        Self
    }
}

/// Method: a short timeout and a long one, which the node times in different ways.
#[tokio::test(start_paused = true)]
async fn the_work_of_an_init_before_its_first_wait_counts_towards_its_timeout() {
    for timeout in [500, 2500].map(Duration::from_millis) {
        let node = two_nodes().a;
        let spawn = node.spawn::<Slow>(timeout / 2 + Duration::from_millis(75)).timeout(timeout);
        assert_eq!(spawn.await, Err(SpawnError::Timeout), "{timeout:?}");
    }
}
