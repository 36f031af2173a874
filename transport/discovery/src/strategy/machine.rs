//! Discovers the nodes of this machine through its port mapper.

use std::time::Duration;

use starlings_runtime::{BoxFuture, NodeId};

use super::{DiscoveryError, DiscoveryStrategy, INTERVAL_LOCAL, LocalNode};
use crate::proto::places::DiscoveredNode;

/// Discovers the nodes on this machine that have the same cookie: see [`Mapper`](crate::mapper::Mapper).
///
/// It polls every second, does not see into containers, and logs each local node that has a different cookie.
#[derive(Debug, Clone, Copy, Default)]
pub struct Machine;

impl DiscoveryStrategy for Machine {
    fn url(&self) -> String {
        "machine:".to_owned()
    }

    fn look(
        &self,
        here: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let mapper = here.mapper.clone();
        Box::pin(async move {
            let mapper =
                mapper.ok_or_else(|| DiscoveryError("`machine:` needs the port mapper, which is off: check `port_mapper` and STARLINGS_NAMES".to_owned()))?;
            let named = mapper.local_nodes().await.map_err(DiscoveryError::of)?;
            let discovered =
                |(node, address): (NodeId, String)| DiscoveredNode { address, node: Some(node) };
            Ok(named.into_iter().map(discovered).collect())
        })
    }

    fn interval(&self) -> Duration {
        INTERVAL_LOCAL
    }
}
