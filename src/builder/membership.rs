//! What a node's options say about its place in a cluster, for the extensions.

use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;

/// The extension that marks a hidden node.
pub(super) struct Hidden;

/// Whether the node listens without being hidden, so that a node which connects to it joins its cluster.
#[must_use]
pub fn listens_as_member(node: &Node) -> bool {
    crate::nodes::NodeExt::address(node).is_some() && !is_hidden(node)
}

/// Whether the node was built with `hidden`.
#[must_use]
pub fn is_hidden(node: &Node) -> bool {
    node.find_extension::<Hidden>().is_some()
}

/// Whether the nodes accept a common cookie. Simulated nodes never do, because they ignore the program's cookies.
#[must_use]
#[cfg_attr(not(feature = "net"), expect(unused_variables, reason = "no node has a cookie"))]
pub fn share_a_cookie(one: &Node, other: &Node) -> bool {
    #[cfg(feature = "net")]
    if let [Some(own), Some(theirs)] = [one, other].map(crate::net::transport) {
        return one.platform().simulator().is_none() && own.shares_cookie_with(&theirs);
    }
    false
}
