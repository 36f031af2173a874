//! The points at which the kernel calls the shutdown.

use std::sync::Arc;

use crate::actor::cell::AnyCell;
use crate::node::Node;
use crate::node::ports::ShutdownPort;
use crate::remote::peer::Peer;
use crate::scheduling::BoxFuture;

pub(crate) struct NodeShutdown;

impl ShutdownPort for NodeShutdown {
    fn on_session_up(&self, node: &Node, peer: &Arc<Peer>) {
        node.send_leaving(peer);
        node.send_stopping(peer);
        node.send_checkpoint(peer);
    }

    fn finish_late_casts(
        &self,
        node: &Node,
        child: &Arc<dyn AnyCell>,
    ) -> Option<BoxFuture<'static, ()>> {
        Some(Box::pin(node.finish_late_casts(child)?))
    }
}
