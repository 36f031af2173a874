//! Discovery through a hash of the nodes' addresses.

use starlings_discovery::DiscoveredNode;
use starlings_discovery::{DiscoveryError, DiscoveryStrategy, LocalNode};
use starlings_runtime::BoxFuture;

use crate::Redis;
use crate::server::Need;

/// The discovery strategy that [`Redis::discovery`] returns.
///
/// Every 5 s, a node writes its address and reads those of the others. An address is deleted 30 s after its last write. A node
/// that listens on all interfaces must call `advertise` on its builder.
#[derive(Debug, Clone)]
pub struct RedisDiscovery {
    redis: Redis,
    cluster: String,
}

impl RedisDiscovery {
    pub(crate) fn new(redis: Redis, cluster: &str) -> Self {
        Self { redis, cluster: cluster.to_owned() }
    }
}

impl DiscoveryStrategy for RedisDiscovery {
    fn url(&self) -> String {
        format!("{}#{}", self.redis.inner.settings.name, self.cluster)
    }

    fn look(
        &self,
        here: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let (Self { redis: Redis { inner, .. }, cluster }, here) = (self.clone(), here.clone());
        Box::pin(async move {
            let arguments = (cluster, here.node.node.as_str(), here.address_to_publish()?);
            let others = inner.link.run(Need::Nothing, |_| inner.scripts.meet.arg(arguments)).await;
            let others: Vec<(String, String)> =
                others.map_err(|error| DiscoveryError(error.to_string()))?;
            Ok(others
                .into_iter()
                .map(|(name, address)| DiscoveredNode { address, node: name.parse().ok() })
                .collect())
        })
    }
}
