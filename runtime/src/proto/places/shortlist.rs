//! Narrows the nodes that suit a child's placement to those on which it may start now.

use super::Health;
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
    /// Whether the node is shutting down, or is unfit and this child fails to start there too.
    pub(crate) is_hopeless: bool,
    /// Whether the start that is in progress has failed there, and is being repeated on the other nodes.
    pub(crate) is_tried: bool,
    /// Whether an earlier attempt of this child has failed there.
    pub(crate) has_failed: bool,
    pub(crate) health: Health,
}

impl Host {
    /// Whether the child would rather wait for a healthy node.
    pub(crate) const fn is_avoided(&self) -> bool {
        match self.health {
            Health::Good => false,
            Health::Suspect => self.has_failed,
            Health::Paused => true,
        }
    }

    /// Whether nothing keeps the child from this node.
    pub(crate) const fn is_unrestricted(&self) -> bool {
        !self.is_full && !self.is_evacuated && !self.has_failed && !self.is_avoided()
    }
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
    let has_host_in_service = hosts.iter().any(|host| !host.is_evacuated && !host.is_hopeless);
    let may_use = |host: &&Host| match occasion {
        Occasion::FirstStart => !host.is_evacuated,
        Occasion::Restart => !host.is_evacuated || !has_host_in_service,
        // A running child is not stopped for a start that is likely to fail.
        Occasion::Move => !host.is_evacuated && !host.is_unfit,
    };
    let mut usable: Vec<&Host> = hosts.iter().filter(may_use).collect();
    prefer(&mut usable, |host| !host.is_tried);

    // If children fail on all nodes, the cause is in the children.
    if usable.iter().any(|host| host.health == Health::Good) {
        usable.retain(|host| !host.is_avoided());
    }

    let mut open = usable.clone();
    open.retain(|host| !host.is_full);
    prefer(&mut open, |host| !host.has_failed);
    let open: Vec<NodeId> = open.iter().map(|host| host.node.clone()).collect();
    if open.is_empty() {
        Shortlist::Full(usable.iter().map(|host| host.node.clone()).collect())
    } else {
        Shortlist::Open(open)
    }
}

/// Keeps only the preferred hosts, if there are any.
fn prefer(hosts: &mut Vec<&Host>, is_preferred: impl Fn(&Host) -> bool) {
    if hosts.iter().any(|host| is_preferred(host)) {
        hosts.retain(|host| is_preferred(host));
    }
}
