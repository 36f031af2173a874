//! Discovery strategies, each of which is one way to find the addresses of nodes.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{BoxFuture, Escaped, NodeInstance};
use starlings_transport::internal::discovery::Seal;
use starlings_transport::text;

use crate::mapper::Mapper;
use crate::proto::places::DiscoveredNode;

mod dns;
mod hosts;
#[cfg(feature = "kubernetes")]
mod http;
#[cfg(feature = "kubernetes")]
mod kubernetes;
mod list;
mod machine;
mod multicast;
#[cfg(feature = "kubernetes")]
mod rancher;
mod url;

pub use dns::Dns;
#[cfg(feature = "dns")]
pub use dns::DnsQuery;
pub use hosts::Hosts;
#[cfg(feature = "kubernetes")]
pub use kubernetes::Kubernetes;
pub use list::split_urls;
pub use machine::Machine;
pub use multicast::{Multicast, PURPOSE};
#[cfg(feature = "kubernetes")]
pub use rancher::Rancher;
pub use url::{UrlError, parse};

/// The default polling interval, the same as that of `libcluster`.
const INTERVAL: Duration = Duration::from_secs(5);

/// The polling interval of strategies that only read a file or exchange a message on this machine.
const INTERVAL_LOCAL: Duration = Duration::from_secs(1);

/// The local node, on whose behalf a discovery strategy looks for peers.
#[derive(Debug, Clone)]
pub struct LocalNode {
    /// Its name and incarnation.
    pub node: NodeInstance,
    /// The node's listening address, or `None` if it does not listen. If it listens on all interfaces, the host is a
    /// wildcard address.
    pub address: Option<String>,
    pub(crate) seal: Seal,
    pub(crate) mapper: Option<Arc<Mapper>>,
}

impl LocalNode {
    /// `seal` must be the cluster's key for authenticating multicast datagrams ([`PURPOSE`]).
    #[must_use]
    pub(crate) const fn new(
        node: NodeInstance,
        address: Option<String>,
        seal: Seal,
        mapper: Option<Arc<Mapper>>,
    ) -> Self {
        Self { node, address, seal, mapper }
    }

    /// Returns the address to publish in a shared directory, such as a database, or `None` if the node does not listen.
    ///
    /// # Errors
    /// Fails if the node listens on all interfaces and advertises no address, since other nodes could not dial it.
    pub fn address_to_publish(&self) -> Result<Option<&str>, DiscoveryError> {
        let is_wildcard = |address: &str| {
            let host = address.rsplit_once("://").map_or(address, |(_, rest)| rest);
            host.starts_with("0.0.0.0:") || host.starts_with("[::]:")
        };
        match self.address.as_deref() {
            Some(address) if is_wildcard(address) => Err(DiscoveryError(format!(
                "other nodes cannot dial the address {address}: call `advertise` on the node builder, or set STARLINGS_ADVERTISE for the runner"
            ))),
            address => Ok(address),
        }
    }
}

/// A discovery strategy: a source of the addresses of other nodes. Implement it to add your own.
pub trait DiscoveryStrategy: Send + Sync + fmt::Debug + 'static {
    /// Returns the strategy as it is written in a configuration, such as `dns:shop.internal:4040`. This identifies it
    /// in logs.
    fn url(&self) -> String;

    /// Polls the source for the addresses of nodes.
    ///
    /// # Errors
    /// Fails if the source cannot be read. The previous results are kept, and the strategy is polled again.
    #[doc(alias = "poll")]
    fn look(
        &self,
        local_node: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>>;

    /// How long to wait after one poll returns before polling again.
    fn interval(&self) -> Duration {
        INTERVAL
    }
}

/// Why a discovery strategy failed to look up nodes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", Escaped(.0))]
pub struct DiscoveryError(pub String);

impl DiscoveryError {
    fn of(error: impl fmt::Display) -> Self {
        Self(error.to_string())
    }
}

/// Reads a text file, and trims surrounding white space.
async fn read(path: &Path) -> Result<String, DiscoveryError> {
    let failed = |error: &dyn fmt::Display| DiscoveryError(format!("{}: {error}", path.display()));
    let bytes = tokio::fs::read(path).await.map_err(|error| failed(&error))?;
    let text = String::from_utf8(text::decode(&bytes).into_owned());
    Ok(text.map_err(|error| failed(&error))?.trim().to_owned())
}

#[cfg(test)]
mod tests;
