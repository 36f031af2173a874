//! Spawns whose parent does not wait for the reply, but gets it as an event.

use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use starlings_runtime::{
    AnyPid, Cx, Down, Exit, ExitReason, NodeId, Pid, Result, SpawnError, TaskDone, TaskRef, actor,
};

use crate::fixture::{CounterMethods as _, eventually, node};
use crate::planned_child::{
    LONG, Plan, PlannedChild, PlannedChildMethods as _, both, gate, reached, two_nodes,
};
use crate::puppet::{NodePair, links};
use crate::spawning::Stuck;

/// An event that a parent saw, with the child if there was one.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Saw {
    Spawned(TaskRef, Result<AnyPid, SpawnError>),
    Exit(AnyPid),
    Down(AnyPid),
}

/// Spawns children without waiting, and records the events that it sees, in order.
#[derive(Debug)]
struct Parent(Vec<Saw>);

#[actor(crate = starlings_runtime)]
impl Parent {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        Self(Vec::new())
    }

    #[call]
    fn ask(&mut self, place: NodeId, plan: Plan, cx: &mut Cx<Self>) -> TaskRef {
        let spawn = cx.node().on(&place).spawn::<PlannedChild>(plan);
        spawn.linked().monitored().request(cx).0
    }

    /// Cancels a spawn after the child has started, but before the parent can have seen the reply. Returns the number of
    /// remaining links.
    #[call]
    async fn ask_and_give_up(&mut self, place: NodeId, plan: Plan, cx: &mut Cx<Self>) -> usize {
        let (task, me) = (self.ask(place, plan, cx), cx.pid());
        let links = || cx.node().actor_info(me.any()).unwrap().links.len();
        while links() == 0 {
            tokio::task::yield_now().await;
        }
        assert!(cx.cancel_task(task));
        links()
    }

    #[call]
    fn ask_by_name(&mut self, place: NodeId, name: String, cx: &mut Cx<Self>) -> TaskRef {
        let spawn = cx.node().on(&place).spawn::<PlannedChild>(Plan::Be(7));
        spawn.linked().name(name).request(cx)
    }

    #[call]
    fn link_and_unlink(&mut self, other: AnyPid, cx: &mut Cx<Self>) {
        cx.link(&other);
        cx.unlink(&other);
    }

    #[call]
    fn ask_to_block(
        &mut self,
        until: Receiver<()>,
        timeout: Duration,
        cx: &mut Cx<Self>,
    ) -> TaskRef {
        cx.node().spawn::<Stuck>(until).timeout(timeout).request(cx)
    }

    #[call]
    fn give_up(&mut self, task: TaskRef, cx: &mut Cx<Self>) -> bool {
        cx.cancel_task(task)
    }

    #[call]
    fn saw(&self) -> Vec<Saw> {
        self.0.clone()
    }

    #[info]
    fn spawned(&mut self, done: TaskDone<Result<Pid<PlannedChild>, SpawnError>>) {
        let spawned = done.result.unwrap().map(|child| child.any().clone());
        self.0.push(Saw::Spawned(done.task, spawned));
    }

    #[info]
    fn stuck(&mut self, done: TaskDone<Result<Pid<Stuck>, SpawnError>>) {
        let spawned = done.result.unwrap().map(|child| child.any().clone());
        self.0.push(Saw::Spawned(done.task, spawned));
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.0.push(Saw::Exit(exit.pid));
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.0.push(Saw::Down(down.pid));
    }
}

async fn parent(nodes: &NodePair) -> (Pid<Parent>, NodeId) {
    (nodes.a.spawn::<Parent>(()).await.unwrap(), nodes.b.name().clone())
}

/// process_SUITE: spawn_request_link_child_exit, spawn_request_monitor_child_exit: the reply comes first
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn the_reply_to_a_spawn_that_is_not_awaited_comes_before_the_exit_of_the_child() {
    for nodes in both() {
        let (parent, place) = parent(&nodes).await;
        let mut asked = Vec::new();
        for _ in 0..200 {
            let plan = Plan::Stop(ExitReason::Shutdown);
            asked.push(parent.ask(place.clone(), plan).await.unwrap());
        }
        eventually("all", async || parent.saw().await.unwrap().len() == 600).await;
        let saw = parent.saw().await.unwrap();
        for task in asked {
            let of_task = |saw: &Saw| matches!(saw, Saw::Spawned(of, _) if *of == task);
            let at = saw.iter().position(of_task).unwrap();
            let Saw::Spawned(_, Ok(child)) = &saw[at] else { panic!("{:?}", saw[at]) };
            let ends = [Saw::Exit(child.clone()), Saw::Down(child.clone())];
            assert!(
                ends.iter().all(|end| saw[at..].contains(end)),
                "the exit of {child} was seen before the reply"
            );
        }
    }
}

/// process_SUITE: spawn_request_bif, spawn_request_monitor_bad_args
#[tokio::test(start_paused = true)]
async fn a_parent_that_does_not_wait_is_told_how_its_spawn_went() {
    for nodes in both() {
        let (parent, place) = parent(&nodes).await;
        let task = parent.ask(place.clone(), Plan::Fail(ExitReason::Shutdown)).await.unwrap();
        eventually("the failure", async || !parent.saw().await.unwrap().is_empty()).await;
        let failed = Err(SpawnError::InitFailed(ExitReason::Shutdown));
        assert_eq!(parent.saw().await.unwrap(), [Saw::Spawned(task, failed)]);

        parent.ask(place, Plan::Be(7)).await.unwrap();
        eventually("the child", async || parent.saw().await.unwrap().len() > 1).await;
        let Saw::Spawned(_, Ok(child)) = parent.saw().await.unwrap().remove(1) else { panic!() };
        assert_eq!(nodes.a.pid::<PlannedChild>(&child).number().await, Ok(7));
    }
}

/// process_SUITE: spawn_request_abandon_bif
#[tokio::test(start_paused = true)]
async fn a_spawn_that_its_parent_abandons_leaves_no_child_and_no_message() {
    for nodes in both() {
        let (parent, place) = parent(&nodes).await;
        let others = nodes.b.actors_count();
        let links = parent.ask_and_give_up(place.clone(), Plan::Be(7)).await;
        assert_eq!(links, Ok(0), "the child's exit must not affect the parent");
        eventually("the child is gone", async || nodes.b.actors_count() == others).await;

        let (gate, plan) = gate(&nodes.b).await;
        let task = parent.ask(place, plan).await.unwrap();
        reached(&nodes.b, &gate).await;
        assert_eq!(parent.give_up(task).await, Ok(true));
        gate.release().unwrap();
        eventually("no child", async || nodes.b.actors_count() == others + 1).await;
        assert_eq!((parent.saw().await, parent.give_up(task).await), (Ok(vec![]), Ok(false)));
    }
}

/// process_SUITE: spawn_request_link_parent_exit
#[tokio::test(start_paused = true)]
async fn a_child_that_its_parent_has_not_heard_of_exits_with_it() {
    let nodes = two_nodes();
    let (parent, place) = parent(&nodes).await;
    nodes.bridge().hold(&nodes.b);
    parent.ask(place, Plan::Be(7)).await.unwrap();
    eventually("the reply is held", async || nodes.bridge().held(&nodes.b) == 1).await;
    nodes.a.kill(&parent);
    eventually("the child is gone", async || nodes.b.actors_count() == 0).await;
    nodes.bridge().release(&nodes.b);
    eventually("it has ended", async || !nodes.a.is_alive(parent.any())).await;
}

/// Goal: if a parent unlinks from a child before the spawn's reply arrives, neither side keeps the link.
#[tokio::test(start_paused = true)]
async fn a_link_that_the_parent_removes_before_the_reply_is_gone_on_both_sides() {
    let nodes = two_nodes();
    let (parent, place) = parent(&nodes).await;
    nodes.bridge().hold(&nodes.b);
    parent.ask_by_name(place, "child".into()).await.unwrap();
    eventually("the reply is held", async || nodes.bridge().held(&nodes.b) == 1).await;
    let child = nodes.b.whereis("child").unwrap();
    parent.link_and_unlink(child.clone()).await.unwrap();
    nodes.bridge().release(&nodes.b);
    eventually("the reply", async || !parent.saw().await.unwrap().is_empty()).await;
    assert_eq!((links(&nodes.a, &parent), links(&nodes.b, &child)), (vec![], vec![]));
}

/// Goal: a child whose `init` blocks its thread delays neither its parent's exit nor the timeout of the spawn.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
#[ignore = "real time"]
async fn a_requested_child_that_blocks_holds_nobody_up() {
    let (node, [(release, first), (_held, second)]) = (node("a@h"), [channel(), channel()]);
    let parent = node.spawn::<Parent>(()).await.unwrap();
    let task = parent.ask_to_block(first, Duration::from_millis(50)).await.unwrap();
    eventually("the timeout", async || !parent.saw().await.unwrap().is_empty()).await;
    assert_eq!(parent.saw().await.unwrap(), [Saw::Spawned(task, Err(SpawnError::Timeout))]);
    release.send(()).unwrap();
    eventually("it is killed as it comes back", async || node.actors_count() == 1).await;

    parent.ask_to_block(second, LONG).await.unwrap();
    eventually("it is in its init", async || node.actors_count() == 2).await;
    let ended = node.monitor(&parent);
    node.kill(&parent);
    assert_eq!(ended.await.reason, ExitReason::Killed);
    assert_eq!(node.actors_count(), 1, "the child is still in its init");
}
