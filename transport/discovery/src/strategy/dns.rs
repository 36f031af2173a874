//! Discovers the nodes behind a DNS name.

use starlings_runtime::BoxFuture;

use super::url::with_port;
use super::{DiscoveryError, DiscoveryStrategy, LocalNode};
use crate::proto::places::DiscoveredNode;

#[cfg(feature = "dns")]
mod query;

#[cfg(feature = "dns")]
pub use query::DnsQuery;

/// Discovers nodes at all the addresses that the system resolves a DNS name to, such as those of a headless service.
///
/// In a program that is linked with musl, the system resolver returns at most 48 addresses. The node learns of any
/// further nodes from its peers, through the mesh or gossip.
#[derive(Debug, Clone)]
pub struct Dns {
    name: String,
    port: u16,
}

impl Dns {
    /// Creates a strategy that resolves `name`, and expects the nodes to listen on `port`.
    pub fn new(name: impl Into<String>, port: u16) -> Self {
        Self { name: name.into(), port }
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.contains('?') {
            return Err("the system resolver takes no options".to_owned());
        }
        let (name, port) = with_port(text)?;
        if name.is_empty() {
            Err("the DNS name is missing".into())
        } else {
            Ok(Self::new(name, port))
        }
    }
}

impl DiscoveryStrategy for Dns {
    fn url(&self) -> String {
        format!("dns:{}:{}", self.name, self.port)
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let Self { name, port } = self.clone();
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), port)).await;
            let found =
                found.map_err(|error| DiscoveryError(format!("cannot resolve {name}: {error}")))?;
            Ok(found.map(|at| DiscoveredNode::at(at.ip(), at.port())).collect())
        })
    }
}
