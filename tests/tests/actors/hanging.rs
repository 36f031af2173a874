//! A carrier whose connections never complete.

use starlings_runtime::internal::transport::Carrier;
use starlings_runtime::{BoxFuture, ConnectError, NodeId};

/// Never connects to a node, and never reports a failure either.
#[derive(Debug)]
pub(crate) struct Hanging;

impl Carrier for Hanging {
    fn connect(
        &self,
        _: NodeId,
        _: Option<String>,
    ) -> BoxFuture<'static, Result<(), ConnectError>> {
        Box::pin(std::future::pending())
    }

    fn disconnect(&self, _: &NodeId) -> bool {
        false
    }

    fn may_connect(&self, node: &NodeId) -> bool {
        self.knows(node)
    }

    fn knows(&self, _: &NodeId) -> bool {
        true
    }

    fn shutdown(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}
