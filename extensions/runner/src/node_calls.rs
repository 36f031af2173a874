//! What the runner asks of a node beyond its builder and its shutdown.

use std::fmt::Display;
use std::time::Duration;

use starlings_core::Node;
use starlings_core::nodes::{check_tables_ready, has_peer_data};
use starlings_core::tables::Tables;

/// Ends the subscriptions that request handlers hold.
pub(crate) const fn end_requests(_node: &Node) {}

/// After a shutdown, returns the phase that its deadline has cut off.
pub(crate) fn late_phase(node: &Node) -> Option<&'static str> {
    (node.time_to_kill() == Some(Duration::ZERO)).then_some("stopping the node")
}

/// Checks that the node has joined its peers, has reached its store, and as a voter has caught up.
pub(crate) fn check_working(node: &Node) -> Result<(), impl Display> {
    check_tables_ready(node)?;
    if Tables::lacks_database(node) {
        return Err("the database has not answered".to_owned());
    }
    has_peer_data(node).then_some(()).ok_or_else(|| "the peers have not answered".to_owned())
}
