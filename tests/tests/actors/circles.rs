//! Tests of actors on two nodes that monitor each other in a cycle, or repeatedly monitor dead actors.

use starlings_runtime::{AnyPid, Cx, Down, ExitReason, Node, Pid, actor};

use crate::fixture::eventually;
use crate::puppet::{ExitKind, NodePair, end, puppet, two_nodes, watchers};

/// How many times an actor monitors a dead actor.
const AGAIN: u64 = 1000;

/// Monitors another actor, and exits when that actor exits.
#[derive(Debug)]
struct Domino;

#[actor(crate = starlings_runtime)]
impl Domino {
    fn init() -> Self {
        Self
    }

    #[call]
    fn watch(&mut self, next: AnyPid, cx: &mut Cx<Self>) {
        cx.monitor(&next);
    }

    #[info]
    fn down(&mut self, down: Down, cx: &mut Cx<Self>) {
        // The first actor is killed, and each of the others exits after the actor that it monitors.
        let is_first = down.reason == ExitReason::Killed;
        cx.stop(if is_first { ExitReason::custom("Fell", "") } else { down.reason });
    }
}

/// Monitors an actor again after each `Down` from that actor.
#[derive(Debug)]
struct Remonitor(Vec<ExitReason>);

#[actor(crate = starlings_runtime)]
impl Remonitor {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[call]
    fn watch(&mut self, whom: AnyPid, cx: &mut Cx<Self>) {
        cx.monitor(&whom);
    }

    #[call]
    fn heard(&self) -> Vec<ExitReason> {
        self.0.clone()
    }

    #[info]
    fn down(&mut self, down: Down, cx: &mut Cx<Self>) {
        self.0.push(down.reason);
        if (self.0.len() as u64) < AGAIN {
            cx.monitor(&down.pid);
        }
    }
}

async fn nothing_is_left(nodes: &NodePair) {
    let both = [&nodes.a, &nodes.b];
    eventually("all end", async || both.iter().all(|node| node.actors_count() == 0)).await;
    assert_eq!(both.map(Node::timers_count), [0, 0]);
    let is_needed = async || both.iter().any(|node| nodes.bridge().is_needed(node));
    eventually("no monitor is kept", async || !is_needed().await).await;
}

/// monitor_SUITE: case_1, in a cycle across two nodes
#[tokio::test(start_paused = true)]
async fn a_circle_over_two_nodes_falls_as_one() {
    for all_at_once in [false, true] {
        let nodes = two_nodes();
        let mut dominoes: Vec<Pid<Domino>> = Vec::new();
        for at in 0..100 {
            let node = if at % 2 == 0 { &nodes.a } else { &nodes.b };
            dominoes.push(node.spawn::<Domino>(()).await.unwrap());
        }
        let next = dominoes.iter().cycle().skip(1);
        for (domino, next) in dominoes.iter().zip(next) {
            domino.watch(next.any().clone()).await.unwrap();
        }
        // The last one to get a `Down` is the one that the first monitors.
        let last = nodes.b.monitor(&dominoes[1]);
        if all_at_once {
            dominoes.iter().for_each(|domino| nodes.a.kill(domino));
            assert_eq!(last.await.reason, ExitReason::Killed);
        } else {
            nodes.a.kill(&dominoes[0]);
            assert_eq!(last.await.reason, ExitReason::custom("Fell", ""));
        }
        nothing_is_left(&nodes).await;
    }
}

/// monitor_SUITE: mon_1, repeated after each `Down`
#[tokio::test(start_paused = true)]
async fn monitoring_a_dead_actor_again_from_each_down_fires_each_time() {
    let nodes = two_nodes();
    let dead = puppet(&nodes.b).await;
    let mourners = [
        nodes.a.spawn::<Remonitor>(()).await.unwrap(),
        nodes.a.spawn::<Remonitor>(()).await.unwrap(),
    ];
    for mourner in &mourners {
        mourner.watch(nodes.a.pid::<Remonitor>(dead.any()).any().clone()).await.unwrap();
    }
    assert_eq!(watchers(&nodes.b, &dead), 2);
    end(&nodes.b, &dead, ExitKind::Custom).await;
    for mourner in &mourners {
        let len = async || mourner.heard().await.unwrap().len() as u64;
        eventually("it has heard of all", async || len().await == AGAIN).await;
        let heard = mourner.heard().await.unwrap();
        assert_eq!(heard[0], ExitReason::custom("Moved", "elsewhere"));
        assert!(heard[1..].iter().all(|reason| *reason == ExitReason::NoProc));
        assert_eq!(nodes.a.actor_info(mourner.any()).unwrap().monitors, 0);
        nodes.a.stop(mourner, ExitReason::Normal);
    }
    nothing_is_left(&nodes).await;
}
