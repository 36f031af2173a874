//! Narrows the nodes that suit a child's placement to those on which it may start now.

use crate::identity::NodeId;

/// A node that suits a child's placement.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Host {
    pub(crate) node: NodeId,
    /// Whether the child must wait for an offer from this node.
    pub(crate) is_full: bool,
    pub(crate) is_evacuated: bool,
    /// Whether the node is shutting down, or the child's type has lately failed to start there.
    pub(crate) is_unfit: bool,
    /// Whether this child has failed to start there since it last ran.
    pub(crate) is_tried: bool,
}

/// Why a node is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    FirstStart,
    Restart,
    /// The child runs on an evacuated node.
    Move,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Shortlist {
    /// The placement chooses among these nodes.
    Open(Vec<NodeId>),
    /// The child waits for a place on one of these nodes, or for another node.
    Full(Vec<NodeId>),
}

pub(crate) fn shortlist(hosts: &[Host], occasion: Occasion) -> Shortlist {
    let is_good = |host: &Host| !host.is_evacuated && !host.is_unfit;
    let has_good_host = hosts.iter().any(is_good);
    let may_use = |host: &&Host| match occasion {
        Occasion::FirstStart => !host.is_evacuated,
        Occasion::Restart => !host.is_evacuated || !has_good_host,
        // A running child is not stopped for a start that is likely to fail.
        Occasion::Move => is_good(host),
    };
    let mut usable: Vec<&Host> = hosts.iter().filter(may_use).collect();

    // A broken node always has room, and would use up all attempts of a child.
    if usable.iter().any(|host| !host.is_tried) {
        usable.retain(|host| !host.is_tried);
    }

    let open = usable.iter().filter(|host| !host.is_full);
    let open: Vec<NodeId> = open.map(|host| host.node.clone()).collect();
    if open.is_empty() {
        Shortlist::Full(usable.iter().map(|host| host.node.clone()).collect())
    } else {
        Shortlist::Open(open)
    }
}
