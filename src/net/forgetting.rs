//! Declaring that a node is gone for good.

use starlings_replication::ForgetError;
use starlings_runtime::{BoxFuture, Node, NodeId};

/// Adds [`forget_node`](Self::forget_node) to a [`Node`]. The prelude imports this trait.
pub trait ForgetNode {
    /// Tells the cluster that a node has crashed and will not return under its name. Otherwise the other nodes redial it for a
    /// day, and their caches keep the writes that it has missed.
    /// A node that has shut down gracefully needs no such call.
    ///
    /// All connected nodes forget it, and so does a connected observer. Repeat the call if some node was cut off. A forgotten
    /// node that does return joins like a new one. Returns `false` if no node remembers a session with a node of that name,
    /// as after a typing error.
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # async fn doc(node: Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.forget_node(&"shop@h3".parse()?).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Any [`ForgetError`], for example if some node is connected to that node, or if it is a voter.
    #[doc(alias("force-leave", "remove node"))]
    fn forget_node<'a>(&'a self, gone: &'a NodeId) -> BoxFuture<'a, Result<bool, ForgetError>>;
}

impl ForgetNode for Node {
    fn forget_node<'a>(&'a self, gone: &'a NodeId) -> BoxFuture<'a, Result<bool, ForgetError>> {
        Box::pin(starlings_replication::forget(self, self.name(), gone))
    }
}

/// Like [`ForgetNode::forget_node`], but `coordinator` tells the cluster. The shell uses this.
///
/// # Errors
/// Any [`ForgetError`].
pub async fn forget_on(
    node: &Node,
    coordinator: &NodeId,
    gone: &NodeId,
) -> Result<bool, ForgetError> {
    starlings_replication::forget(node, coordinator, gone).await
}
