//! For the node builder and its reports.

use starlings_runtime::Node;
use starlings_runtime::internal::forward_to;

pub use crate::groups::{CLOSING_SCOPE, fanout};
pub use crate::names::{HeldNames, STANDBYS_SCOPE, candidates, install};
use crate::{Groups, Names};

#[forward_to(Groups)]
pub trait GroupsForBuilder {
    fn in_scope(node: &Node, scope: &str) -> Self;
}

#[forward_to(Names)]
pub trait NamesForBuilder {
    fn in_scope(node: &Node, scope: &str) -> Self;
}
