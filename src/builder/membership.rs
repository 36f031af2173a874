//! What a node's options say about its place in a cluster, for the extensions.

use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;

/// Whether the node listens without being hidden, so that a node which connects to it joins its cluster.
#[must_use]
pub fn listens_as_member(node: &Node) -> bool {
    crate::nodes::NodeExt::address(node).is_some() && !node.is_hidden()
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
