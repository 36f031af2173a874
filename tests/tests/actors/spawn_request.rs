//! What a successful spawn promises to the spawner.

use starlings_runtime::{CallError, Cx, Down, Exit, ExitReason, NodeId, Pid, actor};
use tokio::sync::oneshot;

use crate::fixture::{CounterMethods as _, empty_parts, eventually};
use crate::planned_child::{
    Plan, PlannedChild, PlannedChildMethods as _, begin_spawn, both, gate, reached, spawn_child,
    two_nodes,
};
use crate::puppet::{
    ExitKind, Puppet, PuppetMethods as _, Seen, end, links, on, puppet, script, trapper, watchers,
};

/// process_SUITE: spawn_request_bif
#[tokio::test(start_paused = true)]
async fn a_spawn_returns_a_pid_with_its_bonds() {
    for nodes in both() {
        let parent = puppet(&nodes.a).await;
        let (child, _) = spawn_child(&parent, &nodes.b, Plan::Be(7)).await.unwrap();
        assert_eq!((child.any().node(), child.number().await), (nodes.b.name(), Ok(7)));
        assert_eq!(links(&nodes.a, &parent), [child.any().clone()]);
        assert_eq!(links(&nodes.b, &child), [parent.any().clone()]);
        assert_eq!(watchers(&nodes.b, &child), 1);
        assert_eq!(nodes.a.actor_info(parent.any()).unwrap().monitors, 1);
    }
}

/// process_SUITE: spawn_request_monitor_demonitor
#[tokio::test(start_paused = true)]
async fn the_monitor_of_a_spawn_can_be_taken_back() {
    for nodes in both() {
        let parent = trapper(&nodes.a).await;
        let (child, monitor) = spawn_child(&parent, &nodes.b, Plan::Be(7)).await.unwrap();
        assert!(on(&parent, move |cx| cx.demonitor(monitor)).await);
        assert_eq!(watchers(&nodes.b, &child), 0);
        nodes.a.kill(&child);
        let exit = vec![Seen::Exit(child.any().clone(), ExitReason::Killed)];
        eventually("the exit", async || parent.seen().await.unwrap() == exit).await;
    }
}

/// process_SUITE: spawn_request_monitor_child_exit, spawn_request_link_child_exit
#[tokio::test(start_paused = true)]
async fn the_exit_of_a_child_causes_one_exit_signal_and_one_down() {
    for reason in [ExitReason::Normal, ExitReason::custom("Moved", "x"), ExitReason::Shutdown] {
        for nodes in both() {
            let parent = trapper(&nodes.a).await;
            let (child, monitor) = spawn_child(&parent, &nodes.b, Plan::Be(7)).await.unwrap();
            nodes.a.stop(&child, reason.clone());
            let down = Seen::Down(monitor, reason.clone());
            let expected = [Seen::Exit(child.any().clone(), reason.clone()), down];
            eventually("both", async || parent.seen().await.unwrap() == expected).await;
        }
    }
}

/// process_SUITE: spawn_request_link_child_exit, with a child that exits immediately
// promise: spawn.bonds: A link or monitor that is requested with the spawn covers the child from the moment it starts.
#[tokio::test(start_paused = true)]
async fn a_child_that_exits_at_once_takes_its_parent_along() {
    for nodes in both() {
        let parent = puppet(&nodes.a).await;
        let ended = nodes.a.monitor(&parent);
        let reason = ExitReason::custom("Brief", "life");
        let _born = begin_spawn(&parent, &nodes.b, Plan::Stop(reason.clone()));
        assert_eq!(ended.await.reason, reason);
    }
}

/// process_SUITE: spawn_request_link_parent_exit, spawn_request_link_parent_exit_compound_reason
#[tokio::test(start_paused = true)]
async fn the_exit_of_a_parent_stops_its_child_for_the_same_reason() {
    for how in [ExitKind::Error, ExitKind::Custom, ExitKind::Kill, ExitKind::Panic] {
        for nodes in both() {
            let parent = puppet(&nodes.a).await;
            let (child, _) = spawn_child(&parent, &nodes.b, Plan::Be(7)).await.unwrap();
            let down = nodes.b.monitor(&child);
            let reason = end(&nodes.a, &parent, how).await;
            assert_eq!(down.await.reason, reason);
        }
    }
}

/// Not from OTP: an unlink that is complete before the parent has its half of the link.
#[tokio::test(start_paused = true)]
async fn a_child_that_leaves_its_link_in_init_is_linked_on_neither_side() {
    for nodes in both() {
        let parent = puppet(&nodes.a).await;
        let plan = Plan::Leave(parent.any().clone());
        let (child, _) = spawn_child(&parent, &nodes.b, plan).await.unwrap();
        eventually("none is left", async || links(&nodes.a, &parent).is_empty()).await;
        assert_eq!(links(&nodes.b, &child), []);
        let reason = end(&nodes.a, &parent, ExitKind::Error).await;
        assert_ne!(reason, ExitReason::Normal);
        assert_eq!(child.number().await, Ok(0), "the child is still running");
    }
}

/// process_SUITE: spawn_request_link_parent_exit_nodedown
// promise: link.lost
#[tokio::test(start_paused = true)]
async fn a_linked_child_exits_with_its_session_and_another_does_not() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    let (linked, monitor) = spawn_child(&parent, &nodes.b, Plan::Be(1)).await.unwrap();
    let free = nodes.a.on(nodes.b.name()).spawn::<PlannedChild>(Plan::Be(2)).await.unwrap();
    let down = nodes.b.monitor(&linked);
    nodes.bridge().cut();
    assert_eq!(down.await.reason, ExitReason::NoConnection);
    let lost = [
        Seen::Down(monitor, ExitReason::NoConnection),
        Seen::Exit(linked.any().clone(), ExitReason::NoConnection),
    ];
    assert_eq!(parent.seen().await.unwrap(), lost);
    assert_eq!(nodes.b.pid::<PlannedChild>(free.any()).number().await, Ok(2));
}

/// process_SUITE: dist_spawn_monitor
#[tokio::test(start_paused = true)]
async fn each_of_many_monitored_children_is_one_down() {
    for nodes in both() {
        let parent = trapper(&nodes.a).await;
        let mut children = Vec::new();
        for n in 0..200 {
            children.push(begin_spawn(&parent, &nodes.b, Plan::Be(n)));
        }
        let mut expected = Vec::new();
        for child in children {
            let (child, monitor) = child.await.unwrap().unwrap();
            nodes.a.kill(&child);
            expected.push(Seen::Exit(child.any().clone(), ExitReason::Killed));
            expected.push(Seen::Down(monitor, ExitReason::Killed));
        }
        eventually("all", async || parent.seen().await.unwrap().len() >= 400).await;
        let (mut seen, key) = (parent.seen().await.unwrap(), |seen: &Seen| format!("{seen:?}"));
        seen.sort_by_key(key);
        expected.sort_by_key(key);
        assert_eq!(seen, expected);
    }
}

/// process_SUITE: dist_spawn_arg_list_mixup
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn each_of_many_spawns_at_once_gets_its_own_arguments() {
    for nodes in both() {
        let mut spawning = tokio::task::JoinSet::new();
        for n in 0..1000_u64 {
            let (from, to) = if n % 2 == 0 { (&nodes.a, &nodes.b) } else { (&nodes.b, &nodes.a) };
            let spawn = from.on(to.name()).spawn::<PlannedChild>(Plan::Be(n));
            spawning.spawn(async move { (n, spawn.await.unwrap().number().await) });
        }
        while let Some(spawned) = spawning.join_next().await {
            let (n, number) = spawned.unwrap();
            assert_eq!(number, Ok(n));
        }
    }
}

/// Spawns a child, and records the events that it sees, in order.
#[derive(Debug)]
struct Parent(Vec<String>);

#[actor(name = "test.parent", crate = starlings_runtime)]
impl Parent {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        Self(Vec::new())
    }

    #[call]
    async fn spawn_child(&mut self, place: NodeId, cx: &mut Cx<Self>) {
        let to = cx.pid();
        let spawn = cx.node().on(&place).spawn::<Loud>(to).from(cx).linked().monitored();
        let spawned = spawn.await.is_ok();
        self.0.push(format!("born {spawned}"));
    }

    #[cast]
    fn hear(&mut self, what: u64) {
        self.0.push(format!("heard {what}"));
    }

    #[call]
    fn log(&self) -> Vec<String> {
        self.0.clone()
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.0.push(format!("down {}", down.reason));
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.0.push(format!("exit {}", exit.reason));
    }
}

/// Sends messages to its parent from `init`, and then exits.
#[derive(Debug)]
struct Loud;

#[actor(name = "test.loud", crate = starlings_runtime)]
impl Loud {
    fn init(parent: Pid<Parent>, cx: &mut Cx<Self>) -> Self {
        parent.hear(1).unwrap();
        parent.hear(2).unwrap();
        cx.stop(ExitReason::custom("Brief", "life"));
        Self
    }
}

/// process_SUITE: spawn_request_bif: "the reply precedes any other signal of the child"
// promise: spawn.reply: A handler that awaits a spawn receives the pid before any message, exit signal or `Down` from
// the child.
#[tokio::test(start_paused = true)]
async fn a_parent_sees_nothing_of_its_child_before_the_spawn_reply() {
    let node = |name: &str| {
        let mut parts = empty_parts(name, 1);
        parts.add_spawnable::<Loud>().unwrap();
        parts.add_spawnable::<Parent>().unwrap();
        parts.start()
    };
    let nodes =
        [crate::puppet::alone(node("a@h")), crate::puppet::joined(node("a@h"), node("b@h"))];
    for nodes in nodes {
        let parent = nodes.a.spawn::<Parent>(()).await.unwrap();
        parent.spawn_child(nodes.b.name().clone()).await.unwrap();
        eventually("all", async || parent.log().await.unwrap().len() >= 5).await;
        let brief = ExitReason::custom("Brief", "life");
        let mut expected = vec!["born true".to_owned(), "heard 1".to_owned(), "heard 2".to_owned()];
        expected.extend([format!("exit {brief}"), format!("down {brief}")]);
        assert_eq!(parent.log().await, Ok(expected));
    }
}

/// process_SUITE: spawn_request_link_parent_exit: the parent exits while the child starts on another node
#[tokio::test(start_paused = true)]
async fn a_child_that_comes_up_after_its_parent_exited_does_not_stay() {
    for nodes in both() {
        let (parent, (gate, plan)) = (puppet(&nodes.a).await, gate(&nodes.b).await);
        let spawned = begin_spawn(&parent, &nodes.b, plan);
        reached(&nodes.b, &gate).await;
        end(&nodes.a, &parent, ExitKind::Kill).await;
        spawned.await.unwrap_err();
        gate.release().unwrap();
        eventually("the child is gone", async || nodes.b.actors_count() == 1).await;
    }
}

/// process_SUITE: spawn_request_link_parent_exit: the parent exits while the reply is in flight
#[tokio::test(start_paused = true)]
async fn a_child_whose_parent_exited_before_the_reply_came_does_not_stay() {
    let nodes = two_nodes();
    let parent = puppet(&nodes.a).await;
    nodes.bridge().hold(&nodes.b);
    let _born = begin_spawn(&parent, &nodes.b, Plan::Be(1));
    eventually("the reply is held", async || nodes.bridge().held(&nodes.b) == 1).await;
    assert_eq!(nodes.b.actors_count(), 1);
    let release = async {
        eventually("the child is gone", async || nodes.b.actors_count() == 0).await;
        nodes.bridge().release(&nodes.b);
    };
    tokio::join!(end(&nodes.a, &parent, ExitKind::Exit), release);
}

/// process_SUITE: spawn_request_link_child_exit: the child exits while the reply is in flight
// promise: spawn.bonds
#[tokio::test(start_paused = true)]
async fn the_exit_of_a_child_that_overtakes_nothing_comes_after_the_reply() {
    let nodes = two_nodes();
    let parent = trapper(&nodes.a).await;
    nodes.bridge().hold(&nodes.b);
    let reason = ExitReason::custom("Brief", "life");
    let spawned = begin_spawn(&parent, &nodes.b, Plan::Stop(reason.clone()));
    eventually("reply, exit and down are held", async || nodes.bridge().held(&nodes.b) == 3).await;
    nodes.bridge().release(&nodes.b);
    let (child, monitor) = spawned.await.unwrap().unwrap();
    let expected =
        vec![Seen::Exit(child.any().clone(), reason.clone()), Seen::Down(monitor, reason)];
    assert_eq!(parent.seen().await, Ok(expected));
}

/// A spawn creates no link or monitor unless it is asked to. process_SUITE: spawn_request_reply_option has no counterpart,
/// because a spawn is always answered.
#[tokio::test(start_paused = true)]
async fn a_spawn_that_asks_for_no_bonds_makes_none() {
    for nodes in both() {
        let parent = trapper(&nodes.a).await;
        let (sender, child) = oneshot::channel();
        let place = nodes.b.name().clone();
        let spawn_script = script(move |cx| {
            let spawn = cx.node().on(&place).spawn::<PlannedChild>(Plan::Be(3)).from(cx);
            Box::pin(async move {
                let _ = sender.send(spawn.await);
                Ok(())
            })
        });
        parent.play(spawn_script).unwrap();
        let child: Pid<PlannedChild> = child.await.unwrap().unwrap();
        assert_eq!((links(&nodes.b, &child), watchers(&nodes.b, &child)), (vec![], 0));
        nodes.b.kill(&child);
        eventually("it ends", async || !nodes.b.is_alive(child.any())).await;
        assert_eq!(child.number().await, Err(CallError::NoProc));
        assert_eq!(parent.seen().await, Ok(vec![]));
    }
}

/// Without a timeout, `init` runs in the parent's task, and the child is returned without a channel.
async fn spawn_inline(parent: &Pid<Puppet>, plan: Plan) -> Pid<PlannedChild> {
    let (sender, spawned) = oneshot::channel();
    let spawn_script = script(move |cx| {
        let spawn = cx.spawn::<PlannedChild>(plan).linked();
        Box::pin(async move {
            let _ = sender.send(spawn.await);
            Ok(())
        })
    });
    parent.play(spawn_script).unwrap();
    spawned.await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_child_that_starts_inline_is_linked_on_both_sides_unless_it_unlinks_in_init() {
    let node = crate::fixture::node("a@h");
    let parent = puppet(&node).await;
    let left = spawn_inline(&parent, Plan::Leave(parent.any().clone())).await;
    assert_eq!((links(&node, &parent), links(&node, &left)), (vec![], vec![]));
    let child = spawn_inline(&parent, Plan::Be(1)).await;
    assert_eq!(links(&node, &parent), [child.any().clone()]);
    assert_eq!(links(&node, &child), [parent.any().clone()]);
}
