//! What the kernel asks of the layers above it. `startup` gives every node the same implementations.
//!
//! Stops, checks for idleness, limited spawns and changes of sessions use the ports. Sending and delivering a message never does.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::cell::AnyCell;
use crate::actor::lifecycle::Core;
use crate::node::Node;
use crate::node::room::HeldPlace;
use crate::pid::AnyPid;
use crate::remote::peer::Peer;
use crate::scheduling::BoxFuture;
use crate::spawn::Options;

pub(crate) struct Ports {
    pub(crate) routing: &'static dyn RoutingPort,
    pub(crate) supervisors: &'static dyn SupervisorPort,
    pub(crate) shutdown: &'static dyn ShutdownPort,
}

/// The routers, whose queues hold work that is in no mailbox yet.
pub(crate) trait RoutingPort: Sync {
    /// Whether a router holds casts for an address that has an instance, or is going to have one.
    fn has_queued_casts(&self, node: &Node) -> bool;

    /// Whether the router of a local name, a child or a group is delivering its queue to one of these local actors.
    fn is_routing_to(&self, node: &Node, is_wanted: &dyn Fn(u64) -> bool) -> bool;

    /// Ends the reservations of a session that has closed.
    fn release_names(&self, node: &Node, peer: &Peer);
}

/// The supervisors of a node, which answer these questions without a message.
pub(crate) trait SupervisorPort: Sync {
    /// Whether an actor is a supervisor below an owner, and `Ref`s hold casts for its children, for example during a backoff.
    /// They do not count if no child is restarted before `end`.
    fn has_casts_for_children(&self, node: &Node, actor: &Core, end: Option<Instant>) -> bool;

    /// The longest limited shutdown time among the children of a supervisor below an owner.
    fn longest_shutdown_time(&self, node: &Node, supervisor: &Core) -> Duration;

    /// Whether this is a local supervisor, and neither it nor one above it has begun to stop its children.
    fn is_running(&self, node: &Node, supervisor: &AnyPid) -> bool;

    /// Whether a supervisor of owned children has any, whether or not they are running.
    fn has_children(&self, node: &Node, supervisor: &AnyPid) -> bool;

    /// Whether other children of a local supervisor restart together with its singleton of this name.
    fn has_dependants(&self, node: &Node, supervisor: &AnyPid, singleton: &str) -> bool;

    /// Takes one of this node's places for a type that has a limit. Returns `None` if there is none for this spawn.
    fn take_place(
        &self,
        node: &Node,
        type_name: &'static str,
        options: &Options,
    ) -> Option<HeldPlace>;

    /// Called when a session has opened, and when it has closed but is still installed in `peer`.
    fn on_session_changed(&self, node: &Node, peer: &Arc<Peer>, is_up: bool);
}

/// The shutdown of a node.
pub(crate) trait ShutdownPort: Sync {
    /// Tells a new peer how far the shutdown has come, if it has begun.
    fn on_session_up(&self, node: &Node, peer: &Arc<Peer>);

    /// Called before a parent stops its child. If the node has drained, and the child has received messages since or may still
    /// receive some from other draining nodes, the result waits until their work is done, or the drain time is over.
    fn finish_late_casts(
        &self,
        node: &Node,
        child: &Arc<dyn AnyCell>,
    ) -> Option<BoxFuture<'static, ()>>;
}

impl Node {
    pub(crate) fn ports(&self) -> &'static Ports {
        self.0.ports
    }
}
