//! Direct DNS queries, for SRV records and for servers that the system resolver does not use.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::RData;
use hickory_resolver::{Resolver, TokioResolver};
use parking_lot::Mutex;
use starlings_runtime::BoxFuture;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::proto::places::{DiscoveredNode, PLACES_MAX};
use crate::strategy::url::{options, with_port};
use crate::strategy::{DiscoveryError, DiscoveryStrategy, INTERVAL, LocalNode};

/// Timeout of a query, after which it is retried once.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The interval between queries is the TTL of the records, clamped to these bounds. Consul's records have a TTL of
/// zero, which is not taken as a request for more frequent queries.
const AGAIN_MIN: Duration = Duration::from_secs(1);
const AGAIN_MAX: Duration = Duration::from_secs(30);

/// Discovers nodes from the SRV or address records of a DNS name, using the system's DNS servers or one that you
/// choose. Truncated responses are retried over TCP.
///
/// Needs the feature `dns`.
///
/// Records are looked up again when they expire, but after 1 s to 30 s, and after 5 s if their TTL is zero. An SRV record
/// counts as one node and yields a host name. With [`DnsQuery::server`], each IP address counts as one node instead.
#[derive(Debug)]
pub struct DnsQuery {
    question: Question,
    again_after: Arc<Mutex<Duration>>,
}

#[derive(Debug, Clone)]
struct Question {
    name: String,
    /// `None` for SRV records, which carry their own port.
    port: Option<u16>,
    server: Option<SocketAddr>,
}

/// The addresses that were found, and when they expire.
type Found = (Vec<DiscoveredNode>, Instant);

impl DnsQuery {
    /// Discovers the nodes in the SRV records of a name, such as `_shop._tcp.internal`.
    pub fn srv(name: impl Into<String>) -> Self {
        let question = Question { name: name.into(), port: None, server: None };
        Self { question, again_after: Arc::new(Mutex::new(INTERVAL)) }
    }

    /// Discovers nodes at `port` on every address of a name.
    pub fn addresses(name: impl Into<String>, port: u16) -> Self {
        let mut query = Self::srv(name);
        query.question.port = Some(port);
        query
    }

    /// Queries this server, over TCP, instead of the system's DNS servers.
    #[must_use]
    pub fn server(mut self, server: SocketAddr) -> Self {
        self.question.server = Some(server);
        self
    }

    pub(in crate::strategy) fn parse(text: &str) -> Result<Self, String> {
        let (text, options) = options(text, &["server"])?;
        let query = if text.starts_with('_') {
            Self::srv(text)
        } else {
            with_port(text).map(|(name, port)| Self::addresses(name, port))?
        };
        if query.question.name.is_empty() {
            return Err("the DNS name is missing".to_owned());
        }
        let Some(server) = options.get("server") else { return Ok(query) };
        let server = server.parse().map_err(|_| {
            format!("the server {server:?} must be an IP address and port, such as 127.0.0.1:8600")
        })?;
        Ok(query.server(server))
    }
}

impl Question {
    fn resolver(&self) -> Result<TokioResolver, DiscoveryError> {
        let mut builder = match self.server {
            None => TokioResolver::builder_tokio().map_err(DiscoveryError::of)?,
            Some(at) => {
                // Over UDP, Consul drops records without marking the response as truncated.
                let mut server = NameServerConfig::tcp(at.ip());
                for connection in &mut server.connections {
                    connection.port = at.port();
                }
                let config = ResolverConfig::from_name_servers(vec![server]);
                Resolver::builder_with_config(config, TokioRuntimeProvider::default())
            }
        };
        let options = builder.options_mut();
        options.cache_size = 0;
        options.timeout = ANSWER_MAX;
        options.attempts = 1;
        if self.server.is_some() {
            options.use_hosts_file = ResolveHosts::Never;
        }
        builder.build().map_err(DiscoveryError::of)
    }

    async fn ask(&self) -> Result<Found, DiscoveryError> {
        let resolver = self.resolver()?;
        match self.port {
            Some(port) => addresses(&resolver, &self.name, port).await,
            None => self.services(&resolver).await,
        }
    }

    async fn services(&self, resolver: &TokioResolver) -> Result<Found, DiscoveryError> {
        let found = resolver.srv_lookup(&*self.name).await.map_err(DiscoveryError::of)?;
        let hosts_file = tokio::fs::read_to_string("/etc/hosts").await.unwrap_or_default();
        let mut discovered = Vec::new();
        let mut asked = JoinSet::new();
        for record in found.answers().iter().take(PLACES_MAX) {
            let RData::SRV(service) = &record.data else { continue };
            let host = service.target.to_ascii();
            let port = service.port;
            let host = host.trim_end_matches('.').to_owned();
            // The root as a target means that the service is explicitly unavailable.
            if host.is_empty() {
                continue;
            }
            if self.server.is_none() {
                // Keep the host name, since certificates are checked against it.
                let dot = if is_absolute(&host, &hosts_file) { "." } else { "" };
                discovered
                    .push(DiscoveredNode { address: format!("{host}{dot}:{port}"), node: None });
            } else {
                // Resolve the host at the same server, since the system resolver may not know it.
                let resolver = resolver.clone();
                asked.spawn(async move {
                    let found = addresses(&resolver, &host, port).await;
                    found.map_err(|error| (format!("{host}:{port}"), error))
                });
            }
        }
        let mut valid_until = Instant::from_std(found.valid_until());
        let mut failed = Vec::new();
        while let Some(answer) = asked.join_next().await {
            match answer.map_err(DiscoveryError::of)? {
                Ok((found, until)) => {
                    discovered.extend(found);
                    valid_until = valid_until.min(until);
                }
                Err(unknown) => failed.push(unknown),
            }
        }
        if discovered.is_empty()
            && let Some((_, error)) = failed.pop()
        {
            return Err(error);
        }
        // Leave the unresolved hosts to the system resolver.
        discovered
            .extend(failed.into_iter().map(|(address, _)| DiscoveredNode { address, node: None }));
        Ok((discovered, valid_until))
    }
}

/// Whether the target of a record keeps its trailing dot, without which the system may try its search domains first. A
/// single label needs those domains, and a name with the dot is not found in the hosts file.
fn is_absolute(host: &str, hosts_file: &str) -> bool {
    host.contains('.') && !hosts_file.split_whitespace().any(|name| name.eq_ignore_ascii_case(host))
}

async fn addresses(
    resolver: &TokioResolver,
    name: &str,
    port: u16,
) -> Result<Found, DiscoveryError> {
    let found = resolver.lookup_ip(name).await.map_err(DiscoveryError::of)?;
    let discovered = found.iter().map(|ip| DiscoveredNode::at(ip, port)).collect();
    Ok((discovered, found.valid_until().into()))
}

impl DiscoveryStrategy for DnsQuery {
    fn url(&self) -> String {
        let Question { name, port, server } = &self.question;
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let server = server.map(|server| format!("?server={server}")).unwrap_or_default();
        format!("dns:{name}{port}{server}")
    }

    fn look(
        &self,
        _: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let question = self.question.clone();
        let again_after = Arc::clone(&self.again_after);
        Box::pin(async move {
            let (discovered, valid_until) = question.ask().await?;
            let valid = valid_until.saturating_duration_since(Instant::now());
            let valid = if valid.is_zero() { INTERVAL } else { valid };
            *again_after.lock() = valid.clamp(AGAIN_MIN, AGAIN_MAX);
            Ok(discovered)
        })
    }

    /// The time for which the records remain valid (their TTL).
    fn interval(&self) -> Duration {
        *self.again_after.lock()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn targets_that_only_the_system_can_find_stay_relative() {
        for (host, is_absolute) in [("h1.shop.test", true), ("h1", false), ("H2.shop.test", false)]
        {
            assert_eq!(
                super::is_absolute(host, "10.0.0.2\th2.shop.test h2\n"),
                is_absolute,
                "{host}"
            );
        }
    }
}
