//! Discovers the containers of a service through Rancher's metadata service.

use std::net::IpAddr;

use serde::Deserialize;
use starlings_runtime::BoxFuture;

use super::http::Server;
use super::url::{options, with_port};
use super::{DiscoveryError, DiscoveryStrategy, LocalNode};
use crate::proto::places::DiscoveredNode;

/// The default address of the metadata service.
const SERVER: (&str, u16) = ("rancher-metadata", 80);

/// Discovers the nodes in the containers of this container's Rancher service.
///
/// Needs the feature `kubernetes`.
///
/// For Rancher 1. Rancher 2 has no metadata service: use [`Kubernetes`](crate::Kubernetes) there.
#[derive(Debug, Clone)]
pub struct Rancher {
    port: u16,
    server: (String, u16),
}

#[derive(Deserialize)]
struct Service {
    containers: Vec<Container>,
}

#[derive(Deserialize)]
struct Container {
    primary_ip: Option<IpAddr>,
    ips: Option<Vec<Option<IpAddr>>>,
}

impl Rancher {
    /// Creates a strategy that expects the nodes to listen on `port`.
    #[must_use]
    pub fn new(port: u16) -> Self {
        Self { port, server: (SERVER.0.to_owned(), SERVER.1) }
    }

    /// Asks the metadata service at this host and port.
    #[must_use]
    pub fn server(mut self, host: impl Into<String>, port: u16) -> Self {
        self.server = (host.into(), port);
        self
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (port, options) = options(text, &["server"])?;
        let (_, port) = with_port(&format!(":{port}"))?;
        let Some(server) = options.get("server") else { return Ok(Self::new(port)) };
        let (host, at) = with_port(server)?;
        Ok(Self::new(port).server(host, at))
    }
}

impl DiscoveryStrategy for Rancher {
    fn url(&self) -> String {
        format!("rancher:{}", self.port)
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let Self { port, server: (host, at) } = self.clone();
        Box::pin(async move {
            let server = Server { host, port: at, tls: None };
            let service: Service = server.ask("/latest/self/service", None).await?.json().await?;
            // A container that is still starting has no address yet.
            let ip = |it: Container| it.primary_ip.or_else(|| it.ips?.into_iter().flatten().next());
            let found = service.containers.into_iter().filter_map(ip);
            Ok(found.map(|ip| DiscoveredNode::at(ip, port)).collect())
        })
    }
}
