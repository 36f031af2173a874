//! The walk through a node's supervision trees.

use std::time::Duration;

use starlings_runtime::{AnyPid, BoxFuture, ChildInfo, Node, Supervisor, SupervisorMethods as _};
use tokio::time::Instant;

/// Supervisors at this depth are marked as silent, and listed without their children. They are not asked, so the shell and
/// the observer's page, which both know this number, do not describe them as unresponsive.
const DEPTH_MAX: u32 = 16;

/// One actor in the listing of a supervision tree.
#[derive(Debug)]
pub(crate) struct Line {
    /// 0 for a root.
    pub(crate) depth: u32,
    /// The child id, or for a root its local name or its pid.
    pub(crate) id: String,
    /// `None` while the actor is starting or stopped.
    pub(crate) pid: Option<AnyPid>,
    pub(crate) type_name: String,
    pub(crate) restarts: u64,
    /// `None` if the actor is not running on this node.
    pub(crate) mailbox_len: Option<u64>,
    /// Whether the supervisor's children are missing, because it did not answer or is too deep. `None` for other actors.
    pub(crate) is_silent: Option<bool>,
}

/// How long a walk waits for supervisors.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wait {
    /// The time that each supervisor has to answer.
    pub(crate) each: Duration,
    /// The end of the whole walk. The waits for nested supervisors add up.
    pub(crate) deadline: Option<Instant>,
}

impl Wait {
    fn next_deadline(self) -> Instant {
        let own = Instant::now() + self.each;
        self.deadline.map_or(own, |deadline| deadline.min(own))
    }
}

/// Lists all supervision trees, depth first. Sibling supervisors are queried concurrently.
pub(crate) async fn tree(node: &Node, wait: Wait) -> Vec<Line> {
    let root = |pid: AnyPid| {
        let info = node.actor_info(&pid);
        let name = info.as_ref().and_then(|info| info.names.first().cloned());
        let line = Line {
            depth: 0,
            id: name.unwrap_or_else(|| pid.to_string()),
            pid: Some(pid),
            type_name: "starlings.supervisor".to_owned(),
            restarts: 0,
            mailbox_len: info.map(|info| info.mailbox_len),
            is_silent: None,
        };
        (line, true)
    };
    siblings(node.clone(), node.supervision_roots().into_iter().map(root).collect(), wait).await
}

/// Returns these lines, with each supervisor followed by its descendants. The flag marks the supervisors.
fn siblings(node: Node, lines: Vec<(Line, bool)>, wait: Wait) -> BoxFuture<'static, Vec<Line>> {
    let ask = |(line, is_supervisor): (Line, bool)| {
        let node = node.clone();
        let depth = line.depth + 1;
        let supervisor = line.pid.clone().filter(|_| is_supervisor);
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
            tree.push(Line { is_silent: below.as_ref().map(Option::is_none), ..line });
            tree.extend(below.flatten().into_iter().flatten());
        }
        tree
    })
}

/// Returns `None` if the supervisor does not answer, or if its children are too deep.
async fn descendants(node: Node, pid: AnyPid, depth: u32, wait: Wait) -> Option<Vec<Line>> {
    if depth > DEPTH_MAX {
        return None;
    }
    // A call's own timeout would run on the program's threads, which may be blocked.
    let asked = tokio::time::timeout_at(
        wait.next_deadline(),
        node.pid::<Supervisor>(&pid).which_children(),
    );
    let line = |child: ChildInfo| {
        let ChildInfo { id, pid, type_name, restarts, is_supervisor, .. } = child;
        let info = pid.as_ref().and_then(|pid| node.actor_info(pid));
        let mailbox_len = info.map(|info| info.mailbox_len);
        (Line { depth, id, pid, type_name, restarts, mailbox_len, is_silent: None }, is_supervisor)
    };
    let lines = asked.await.ok()?.ok()?.into_iter().map(line).collect();
    Some(siblings(node, lines, wait).await)
}
