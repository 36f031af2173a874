//! Children whose `init` follows a plan that is passed to the spawn, and nodes that can spawn them for their peers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{AnyPid, Cx, ExitReason, MonitorRef, Node, Pid, Result, SpawnError, actor};
use tokio::sync::oneshot;

use crate::fixture::{Counter, CounterMethods as _, empty_parts, eventually};
use crate::puppet::{NodePair, Puppet, PuppetMethods as _, alone, joined, script};

/// What an `init` does.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Plan {
    Be(u64),
    /// Finishes starting when this counter is released.
    Wait(Pid<Counter>),
    /// Like `Wait`, but the child traps exits.
    Trap(Pid<Counter>),
    Fail(ExitReason),
    Panic,
    /// Starts, and exits immediately.
    Stop(ExitReason),
    /// Unlinks from this actor, its parent, and then finishes starting.
    Leave(AnyPid),
}

#[derive(Debug)]
pub(crate) struct PlannedChild(u64);

#[actor(name = "test.planned_child", crate = starlings_runtime)]
impl PlannedChild {
    async fn init(plan: Plan, cx: &mut Cx<Self>) -> Result<Self> {
        match plan {
            Plan::Be(number) => return Ok(Self(number)),
            Plan::Wait(gate) => drop(gate.get_later().timeout(LONG).await),
            Plan::Trap(gate) => {
                cx.trap_exits(true);
                drop(gate.get_later().timeout(LONG).await);
            }
            Plan::Fail(reason) => return Err(reason),
            Plan::Panic => panic!("boom"),
            Plan::Stop(reason) => cx.stop(reason),
            Plan::Leave(parent) => cx.unlink(&parent),
        }
        Ok(Self(0))
    }

    #[call]
    fn number(&self) -> u64 {
        self.0
    }
}

/// Longer than any test.
pub(crate) const LONG: Duration = Duration::from_secs(3600);

fn spawning_node(name: &str) -> Node {
    let mut parts = empty_parts(name, 1);
    parts.add_spawnable::<PlannedChild>().unwrap();
    parts.add_spawnable::<Counter>().unwrap();
    parts.start()
}

pub(crate) fn one_node() -> NodePair {
    alone(spawning_node("a@h"))
}

pub(crate) fn two_nodes() -> NodePair {
    joined(spawning_node("a@h"), spawning_node("b@h"))
}

pub(crate) fn both() -> [NodePair; 2] {
    [one_node(), two_nodes()]
}

pub(crate) type SpawnResult = Result<(Pid<PlannedChild>, MonitorRef), SpawnError>;

/// Makes a puppet spawn a linked and monitored child on the node `place`, from within a handler.
pub(crate) fn begin_spawn(
    parent: &Pid<Puppet>,
    place: &Node,
    plan: Plan,
) -> oneshot::Receiver<SpawnResult> {
    begin_spawn_within(parent, place, plan, LONG)
}

pub(crate) fn begin_spawn_within(
    parent: &Pid<Puppet>,
    place: &Node,
    plan: Plan,
    timeout: Duration,
) -> oneshot::Receiver<SpawnResult> {
    let (sender, spawned) = oneshot::channel();
    let place = place.name().clone();
    let spawn_script = script(move |cx| {
        let spawn = cx.node().on(&place).spawn::<PlannedChild>(plan).from(cx).timeout(timeout);
        Box::pin(async move {
            let _ = sender.send(spawn.linked().monitored().await);
            Ok(())
        })
    });
    parent.play(spawn_script).unwrap();
    spawned
}

pub(crate) async fn spawn_child(parent: &Pid<Puppet>, place: &Node, plan: Plan) -> SpawnResult {
    begin_spawn(parent, place, plan).await.unwrap()
}

/// Spawns a gate on this node, and returns it with a plan that makes a child wait there.
pub(crate) async fn gate(node: &Node) -> (Pid<Counter>, Plan) {
    let gate = node.spawn::<Counter>(0).await.unwrap();
    (gate.clone(), Plan::Wait(gate))
}

/// Waits until a child is at the gate.
pub(crate) async fn reached(node: &Node, gate: &Pid<Counter>) {
    eventually("a child is at the gate", async || node.actor_info(gate.any()).unwrap().handled > 0)
        .await;
}
