//! Supervised children on other nodes, beside actors that their parent spawns and moves itself.

use std::time::{Duration, Instant};

use starlings::prelude::*;

use super::{Peer, Variant, pair};
use crate::child::{self, check};
use crate::subjects::starlings::PATIENCE;
use crate::subjects::starlings::registry::Worker;
use crate::subjects::starlings::remote::SERVER_2;

/// Starts its children one after another.
struct Parent {
    /// The children of the baseline.
    linked: Vec<Pid<Worker>>,
}

#[actor]
impl Parent {
    fn init() -> Self {
        Self { linked: Vec::new() }
    }

    /// Starts children on the first of the nodes.
    #[call]
    async fn start_children(
        &mut self,
        variant: Variant,
        nodes: Vec<NodeId>,
        count: u64,
        cx: &mut Cx<Self>,
    ) -> child::Result<()> {
        for _ in 0..count {
            match variant {
                Variant::Feature => {
                    let placement = Placement::FirstOf(nodes.clone());
                    cx.child_on::<Worker>(placement, (), ChildSpec::permanent)
                        .await?;
                }
                Variant::Baseline => self.linked.push(spawn_linked(&nodes[0], cx).await?),
            }
        }
        Ok(())
    }

    /// Stops each linked child, waits for its exit, and spawns its successor.
    #[call]
    async fn move_linked(&mut self, target: NodeId, cx: &mut Cx<Self>) -> child::Result<()> {
        for worker in &mut self.linked {
            let exit = cx.node().monitor(worker);
            cx.node().stop(worker, ExitReason::Normal);
            exit.await;
            *worker = spawn_linked(&target, cx).await?;
        }
        Ok(())
    }
}

/// Returns the number of children that are left on the node.
#[remote(name = "benches.evacuate")]
pub async fn evacuate(node: &Node) -> usize {
    node.evacuate_children().await;
    node.placed_children().values().sum()
}

pub async fn child_on(variant: Variant, count: u64) -> child::Result<Duration> {
    let (node, peer) = pair().await?;
    let parent = node.spawn::<Parent>(()).await?;

    let start = Instant::now();
    let started = parent.start_children(variant, vec![peer.name.clone()], count);
    started.timeout(PATIENCE).await??;
    Ok(start.elapsed())
}

pub async fn evacuate_children(variant: Variant, count: u64) -> child::Result<Duration> {
    let (node, source) = pair().await?;
    let target = Peer::of(&node, SERVER_2).await?;
    let parent = node.spawn::<Parent>(()).await?;
    let nodes = vec![source.name.clone(), target.name.clone()];
    let started = parent.start_children(variant, nodes, count);
    started.timeout(PATIENCE).await??;

    let start = Instant::now();
    match variant {
        Variant::Feature => {
            let left = node.on(&source.name).run(evacuate, ()).timeout(PATIENCE);
            check("the children that are left", left.await?, 0)?;
        }
        Variant::Baseline => {
            parent
                .move_linked(target.name.clone())
                .timeout(PATIENCE)
                .await??
        }
    }
    Ok(start.elapsed())
}

async fn spawn_linked(place: &NodeId, cx: &mut Cx<Parent>) -> child::Result<Pid<Worker>> {
    let spawn = cx.node().on(place).spawn::<Worker>(()).from(cx);
    Ok(spawn.linked().await?)
}
