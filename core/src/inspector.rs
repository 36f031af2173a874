//! The inspector, which tells other nodes about this node's actors, supervision tree and counters.
//!
//! Its replies are frozen, since their schemas are part of the method keys. Anything that may grow belongs in
//! `reports`.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    ActorInfo, AnyPid, BoxFuture, CallError, ChildInfo, Cx, Node, NodeId, Pid, Reply, Supervisor,
    SupervisorMethods as _, actor,
};
use tokio::sync::Semaphore;

/// The local name of each node's inspector.
pub(crate) const INSPECTOR: &str = "starlings.inspector";

/// The local name of the fallback inspector, [`InspectorApart`].
const FALLBACK: &str = "starlings.inspector.apart";

/// How long to wait for the inspector before also trying the fallback. A node that takes longer than 1 s has blocked
/// its threads.
const FALLBACK_AFTER: Duration = Duration::from_secs(1);

/// Supervisors deeper than this are listed without their children.
const DEPTH_MAX: u32 = 16;

/// How long the call `tree` waits for a supervisor. This must be less than the 5 s that its caller waits.
const SUPERVISOR_WAIT_MAX: Duration = Duration::from_secs(3);

/// Most calls of `tree` that are in progress at once, since each holds a tree in memory. Further ones get `Overloaded`.
const WALKS_MAX: usize = 256;

/// The actor that answers questions about its node. Each node has one, which [`inspector`](crate::NodeExt::inspector)
/// returns.
#[derive(Debug)]
pub struct Inspector;

/// A fallback inspector with the same wire interface. It runs on the service thread, so it answers while the program
/// blocks its own threads. It is not used otherwise, because its requests overtake the caller's earlier messages, and
/// it ignores a test's paused clock.
#[derive(Debug)]
pub(crate) struct InspectorApart;

/// One actor in the listing of a supervision tree.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeNode {
    /// The actor's depth in the tree, which is 0 for a root.
    pub depth: u32,
    /// The actor's child id under its supervisor. For a root, this is its local name or its pid.
    pub id: String,
    /// The actor's pid, or `None` while it is starting or stopped.
    pub pid: Option<AnyPid>,
    /// The name of the actor's type.
    pub type_name: String,
    /// How many times the actor has been restarted.
    pub restarts: u64,
    /// The number of messages in the actor's mailbox, or `None` if the actor is not running on the inspected node.
    pub mailbox_len: Option<u64>,
}

/// A snapshot of a node's statistics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStats {
    /// The number of running actors.
    pub actors: u64,
    /// The number of actors that have been started since the node started.
    pub spawned: u64,
    /// The number of actors that have exited since the node started.
    pub exited: u64,
    /// The number of casts from other nodes that could not be decoded, or arrived at a full mailbox.
    pub refused: u64,
    /// The number of casts from other nodes to actors that did not exist, plus casts to a replaced actor that reached
    /// no successor.
    pub undeliverable: u64,
    /// The connected nodes, except hidden ones.
    pub nodes: Vec<NodeId>,
    /// The address that the node listens on, if any.
    pub address: Option<String>,
}

pub(crate) async fn inspector(node: &Node, of: &NodeId) -> Result<Pid<Inspector>, CallError> {
    let remote = node.on(of);
    let fallback = async {
        tokio::time::sleep(FALLBACK_AFTER).await;
        let found = remote.named::<InspectorApart>(FALLBACK).await.ok()?;
        found.any().note_on_service_thread();
        Some(node.pid(found.any()))
    };
    tokio::select! {
        biased;
        found = remote.named(INSPECTOR) => found,
        Some(found) = fallback => Ok(found),
    }
}

macro_rules! inspector {
    ($name:ident, $local_name:ident, service_thread = $on_service_thread:tt) => {
        #[actor(name = "starlings.inspector", service_thread = $on_service_thread, crate = starlings_runtime)]
        impl $name {
            fn init(cx: &mut Cx<Self>) -> Result<Self, starlings_runtime::RegisterError> {
                cx.node().register($local_name, &cx.pid())?;
                Ok(Self)
            }

            /// Returns a snapshot of an actor on the inspected node, or `None` if the actor does not exist.
            #[call]
            fn info(&self, pid: AnyPid, cx: &mut Cx<Self>) -> Option<ActorInfo> {
                cx.node().actor_info(&pid)
            }

            /// Lists the supervision trees of the node's services and of the program, depth first. A supervisor that
            /// does not answer within 3 s is listed without its children; the report `tree` marks such supervisors.
            #[call]
            fn tree(&self, reply: Reply<Vec<TreeNode>>, cx: &mut Cx<Self>) {
                answer_with_tree(cx.node().clone(), reply);
            }

            /// Returns the node's statistics.
            #[call]
            fn stats(&self, cx: &mut Cx<Self>) -> NodeStats {
                stats(cx.node())
            }
        }
    };
}

inspector!(Inspector, INSPECTOR, service_thread = false);
inspector!(InspectorApart, FALLBACK, service_thread = true);

fn answer_with_tree(node: Node, reply: Reply<Vec<TreeNode>>) {
    let Ok(permit) = Arc::clone(&node.extension(Walks::default).0).try_acquire_owned() else {
        return reply.fail(CallError::Overloaded);
    };
    node.platform().here().spawn(Box::pin(async move {
        let lines = tree(&node, SUPERVISOR_WAIT_MAX).await;
        drop(permit);
        reply.send(lines.into_iter().map(|line| line.actor).collect());
    }));
}

/// The permits for the tree walks that a node's inspector runs concurrently.
struct Walks(Arc<Semaphore>);

impl Default for Walks {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WALKS_MAX)))
    }
}

pub(crate) fn stats(node: &Node) -> NodeStats {
    let counts = node.counters().read();
    NodeStats {
        actors: node.actors_count() as u64,
        spawned: counts.spawned,
        exited: counts.exited,
        refused: counts.refused,
        undeliverable: counts.undeliverable,
        nodes: node.nodes(),
        address: crate::node_ext::listen_address(node),
    }
}

/// One line of a supervision tree.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) actor: TreeNode,
    /// Whether the supervisor failed to answer, or `None` if the actor was not queried.
    pub(crate) is_silent: Option<bool>,
}

/// Lists all supervision trees, depth first. Supervisors are queried concurrently, and each has `wait` to answer.
pub(crate) async fn tree(node: &Node, wait: Duration) -> Vec<Line> {
    let root = |pid: AnyPid| {
        let info = node.actor_info(&pid);
        let name = info.as_ref().and_then(|info| info.names.first().cloned());
        let line = TreeNode {
            depth: 0,
            id: name.unwrap_or_else(|| pid.to_string()),
            pid: Some(pid),
            type_name: "starlings.supervisor".to_owned(),
            restarts: 0,
            mailbox_len: info.map(|info| info.mailbox_len),
        };
        (line, true)
    };
    siblings(node.clone(), node.supervision_roots().into_iter().map(root).collect(), wait).await
}

/// Returns these lines, with each supervisor followed by its descendants. The flag marks the supervisors.
fn siblings(
    node: Node,
    lines: Vec<(TreeNode, bool)>,
    wait: Duration,
) -> BoxFuture<'static, Vec<Line>> {
    let ask = |(line, is_supervisor): (TreeNode, bool)| {
        let node = node.clone();
        let depth = line.depth + 1;
        let supervisor = line.pid.clone().filter(|_| is_supervisor && depth <= DEPTH_MAX);
        (
            line,
            supervisor.map(|pid| {
                node.platform().here().spawn(Box::pin(descendants(node, pid, depth, wait)))
            }),
        )
    };
    let asked: Vec<_> = lines.into_iter().map(ask).collect();
    Box::pin(async move {
        let mut tree = Vec::new();
        for (line, asked) in asked {
            let below = match asked {
                Some(asked) => Some(asked.await.ok().flatten()),
                None => None,
            };
            tree.push(Line { actor: line, is_silent: below.as_ref().map(Option::is_none) });
            tree.extend(below.flatten().into_iter().flatten());
        }
        tree
    })
}

/// Returns `None` if the supervisor does not answer.
async fn descendants(node: Node, pid: AnyPid, depth: u32, wait: Duration) -> Option<Vec<Line>> {
    // A call's own timeout would run on the program's threads, which may be blocked.
    let asked = tokio::time::timeout(wait, node.pid::<Supervisor>(&pid).which_children());
    let line = |child: ChildInfo| {
        let ChildInfo { id, pid, type_name, restarts, is_supervisor, .. } = child;
        let info = pid.as_ref().and_then(|pid| node.actor_info(pid));
        let mailbox_len = info.map(|info| info.mailbox_len);
        (TreeNode { depth, id, pid, type_name, restarts, mailbox_len }, is_supervisor)
    };
    let lines = asked.await.ok()?.ok()?.into_iter().map(line).collect();
    Some(siblings(node, lines, wait).await)
}
