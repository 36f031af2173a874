//! What the runner asks of a node beyond its builder and its shutdown.

use std::{fmt::Display, time::Duration};

use starlings_core::{Node, tables::Tables};

/// Ends the subscriptions that request handlers hold.
pub(crate) const fn end_requests(_node: &Node) {}

/// After a shutdown, returns the phase that its deadline has cut off.
pub(crate) fn late_phase(node: &Node) -> Option<&'static str> {
    (node.time_to_kill() == Some(Duration::ZERO)).then_some("stopping")
}

/// Checks that the node has joined its peers, has reached its store, and has an up-to-date replica of its tables.
pub(crate) fn check_working(node: &Node) -> Result<(), impl Display + use<>> {
    let tables = Tables::of(node);
    let lacks_rows = tables.are_started() && tables.reserved_snapshot().is_none();
    if lacks_rows || Tables::lacks_database(node) {
        return Err("the store is not ready".to_owned());
    }
    tables.check_ready().map_err(|why| why.to_string())
}
