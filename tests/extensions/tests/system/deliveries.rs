//! Casts between nodes during the faults, and the check that the nodes have counted each one that was lost.
//!
//! A sender cannot know which casts a broken session has delivered, so the counts give bounds:
//! handled + lost <= accepted <= handled + lost + unconfirmed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starlings::nodes::NodeInstance;
use starlings::prelude::*;
use starlings_runtime::internal::services::Topic;
use starlings_testing::World;
use tokio::time::sleep;

use crate::Fallible;
use crate::history::History;

pub(crate) const CLERK: &str = "company.clerk";

/// The number of casts that a client sends at once.
const BURST: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Records {
    /// The casts from each incarnation of a node to all incarnations of another.
    casts: BTreeMap<(NodeInstance, NodeId), Counts>,
    /// The losses that each node had counted when it was last read: their kind, subject and number.
    losses: BTreeMap<NodeInstance, Vec<(&'static str, String, u64)>>,
    /// The nodes that the operator has begun to shut down.
    pub(crate) leaving: BTreeSet<NodeInstance>,
}

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    accepted: u64,
    handled: u64,
}

struct Clerk(History);

#[actor(name = "company.clerk", spawnable = false)]
impl Clerk {
    fn init(history: History) -> Self {
        Self(history)
    }

    #[cast]
    fn stamp(&self, from: NodeInstance, cx: &mut Cx<Self>) {
        self.0.records().deliveries.between(from, cx.node().name()).handled += 1;
    }
}

impl Records {
    fn between(&mut self, from: NodeInstance, to: &NodeId) -> &mut Counts {
        self.casts.entry((from, to.clone())).or_default()
    }

    /// The casts to `to` that `from` has counted as losses of this kind.
    fn lost_by(&self, from: &NodeInstance, to: &NodeId, wanted: &str) -> u64 {
        let losses = self.losses.get(from).into_iter().flatten();
        let is_wanted =
            |(kind, about, _): &&(_, String, _)| *kind == wanted && about == to.as_str();
        losses.filter(is_wanted).map(|(.., count)| count).sum()
    }

    /// The casts that have reached an incarnation of this node, and that its clerk has not handled.
    fn lost_at(&self, node: &NodeId) -> u64 {
        let incarnations = self.losses.iter().filter(|(instance, _)| instance.node == *node);
        let losses = incarnations.flat_map(|(_, losses)| losses);
        losses.filter(|(_, about, _)| about == CLERK).map(|(.., count)| count).sum()
    }
}

pub(crate) fn clerk(history: &History) -> ChildSpec {
    spec::<Clerk>(history.clone()).name(CLERK)
}

/// Sends casts between random nodes, until it is aborted.
pub(crate) async fn generate(world: World, history: History) {
    loop {
        sleep(Duration::from_millis(world.random(1..400))).await;
        let mut nodes = world.nodes();
        if nodes.len() < 2 {
            continue;
        }
        let from = nodes.remove(world.random(0..nodes.len()));
        let to = &nodes[world.random(0..nodes.len())];
        let is_serving = from.connected_instance(to.name()).as_ref() == Some(to.instance())
            && !history.records().deliveries.leaving.contains(to.instance());
        // A run that must lose nothing sends only to the nodes that a load balancer would use.
        let may_send = is_serving || history.records().has_losses;
        let Some(clerk) = to.whereis(CLERK).filter(|_| may_send) else { continue };
        let (history, to) = (history.clone(), to.name().clone());
        let (clerk, sender) = (from.pid::<Clerk>(&clerk), from.instance().clone());
        from.task(async move {
            let accepted = (0..BURST).filter(|_| clerk.stamp(sender.clone()).is_ok()).count();
            history.records().deliveries.between(sender, &to).accepted += accepted as u64;
        });
    }
}

/// Records the losses that a node has counted so far.
pub(crate) fn read_losses(node: &Node, history: &History) {
    let losses = node.problems().into_iter().filter(|problem| problem.topic == Topic::Losses);
    let losses = losses.map(|problem| (problem.kind, problem.about, problem.count)).collect();
    history.records().deliveries.losses.insert(node.instance().clone(), losses);
}

/// Checks the casts of all nodes, including those that have shut down. No cast may be in flight.
pub(crate) fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    nodes.iter().for_each(|node| read_losses(node, history));
    let all = history.records();
    let records = &all.deliveries;
    let receivers: BTreeSet<_> = records.casts.keys().map(|(_, to)| to).collect();
    for to in receivers {
        let lost_there = records.lost_at(to);
        let (mut missing, mut unsent) = (0, 0);
        for ((from, _), Counts { accepted, handled }) in
            records.casts.iter().filter(|it| it.0.1 == *to)
        {
            let lost_here = records.lost_by(from, to, "NoConnection");
            let unconfirmed = records.lost_by(from, to, "Unconfirmed");
            let accounted = handled + lost_here + lost_there + unconfirmed;
            if *accepted > accounted && !all.locks.crashed.contains(from) {
                let from = &from.node;
                return Err(format!(
                    "{from} has accepted {accepted} casts to {to}, but {handled} were handled, {lost_here} unsent, \
                     {unconfirmed} unconfirmed, and at most {lost_there} lost by the receiver"
                )
                .into());
            }
            missing += accepted.checked_sub(*handled).ok_or("a cast was handled twice")?;
            unsent += lost_here;
        }
        // `NoConnection` names only the node, so it also counts casts to accounts.
        if lost_there + unsent.saturating_sub(all.accounts.casts_missing()) > missing {
            return Err(format!(
                "{missing} casts to {to} are missing, but {unsent} count as unsent, and {lost_there} as lost there"
            )
            .into());
        }
    }
    Ok(())
}
