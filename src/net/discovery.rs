//! Sets up the discovery strategies and the port mapper from the builder's options and the environment.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use starlings_discovery::internal::builder::{
    Discovery, LocalNodeForBuilder, Locator, Mapper, NAMES_PURPOSE, PURPOSE, parse,
};
use starlings_discovery::{DiscoveryStrategy, LocalNode, Machine, StrategyStatus, UrlError};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{ChildSpec, Node};
use starlings_transport::internal::builder::{Transport, reconnect};

/// The environment variable with the strategies of a node that has none configured, as URLs separated by commas or white space.
pub(crate) const DISCOVER: &str = "STARLINGS_DISCOVER";

/// The environment variable with the port mapper's address: `IP:PORT`, or `off`.
pub(crate) const NAMES: &str = "STARLINGS_NAMES";

/// The builder's discovery options.
#[derive(Debug, Default)]
pub(crate) struct DiscoveryConfig {
    pub(crate) urls: Vec<String>,
    pub(crate) strategies: Vec<Arc<dyn DiscoveryStrategy>>,
    pub(crate) port_mapper: PortMapper,
}

/// The port mapper's setting, from the builder or the environment. The builder takes precedence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PortMapper {
    #[default]
    Unset,
    Off,
    At(SocketAddr),
}

impl DiscoveryConfig {
    pub(crate) const fn is_enabled(&self) -> bool {
        !self.urls.is_empty() || !self.strategies.is_empty()
    }

    /// Sets up discovery, and returns the child specs of its actors.
    pub(crate) fn into_children(
        self,
        node: &Node,
        transport: &Arc<Transport>,
        advertise: Option<&String>,
    ) -> Result<Vec<ChildSpec>, UrlError> {
        if node.platform().simulator().is_some() {
            // The simulator connects the nodes.
            return Ok(Vec::new());
        }
        let Self { mut urls, mut strategies, port_mapper } = self;
        if urls.is_empty() && strategies.is_empty() {
            let found = std::env::var(DISCOVER).unwrap_or_default();
            urls.extend(starlings_discovery::internal::builder::split_urls(&found));
        }
        for url in urls {
            strategies.push(parse(&url)?);
        }
        let mut children = Vec::new();
        let finds_machine = strategies.iter().any(|strategy| strategy.url() == Machine.url());
        let mapper = mapper(port_mapper, finds_machine, node, transport)?;
        if let Some(mapper) = &mapper {
            transport.set_locator(Arc::new(Locator(Arc::clone(mapper))));
            children.extend(mapper.child());
        }
        if !strategies.is_empty() {
            let any = || transport.address_of_all().map(|all| all.to_string());
            let address = advertise.cloned().or_else(|| transport.told_address()).or_else(any);
            let here =
                LocalNode::new(node.instance().clone(), address, transport.seal(PURPOSE), mapper);
            let discovery = Discovery::new(here, Arc::clone(transport), strategies, reconnect());
            children.push(discovery.child());
            node.extension(|| discovery);
        }
        Ok(children)
    }
}

/// Creates the node's port mapper, unless it is off. A node that listens on a non-loopback address registers only if
/// the program, the environment or the strategy `machine:` asks for that.
fn mapper(
    configured: PortMapper,
    finds_machine: bool,
    node: &Node,
    transport: &Transport,
) -> Result<Option<Arc<Mapper>>, UrlError> {
    let setting =
        if configured == PortMapper::Unset { port_mapper_from_env()? } else { configured };
    let mapper_address = match setting {
        PortMapper::Unset => Some(Mapper::PLACE),
        PortMapper::Off => None,
        PortMapper::At(mapper_address) => Some(mapper_address),
    };
    // The port mapper works only with transports that use IP addresses.
    let any = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1).to_string();
    let Some(mapper_address) = mapper_address.filter(|_| transport.check(&any).is_ok()) else {
        return Ok(None);
    };
    let is_requested = setting != PortMapper::Unset || finds_machine;
    let listener = transport.local_address().and_then(|address| address.parse::<SocketAddr>().ok());
    let registered = listener.filter(|listener| is_requested || listener.ip().is_loopback());
    let address = registered.map(|listener| on_this_machine(listener).to_string());
    let cluster = (transport.cluster(), transport.seal(NAMES_PURPOSE));
    Ok(Some(Mapper::new(mapper_address, cluster, node.instance(), address)))
}

/// Returns the address at which this machine reaches a listener. Windows cannot dial an unspecified address such as `0.0.0.0`.
fn on_this_machine(mut listener: SocketAddr) -> SocketAddr {
    if listener.ip().is_unspecified() {
        listener.set_ip(match listener {
            SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    listener
}

/// Reads the port mapper's setting from the environment.
fn port_mapper_from_env() -> Result<PortMapper, UrlError> {
    let Ok(text) = std::env::var(NAMES) else { return Ok(PortMapper::Unset) };
    let text = text.trim();
    if text.is_empty() || text.eq_ignore_ascii_case("off") {
        return Ok(PortMapper::Off);
    }
    let mapper_address = text.parse().map_err(|_| UrlError::Bad {
        url: format!("{NAMES}={text}"),
        why: "the variable must be `off`, or an address such as 127.0.0.1:4368".to_owned(),
    })?;
    Ok(PortMapper::At(mapper_address))
}

/// Returns the status of each of a node's strategies.
pub(crate) fn report(node: &Node) -> Vec<StrategyStatus> {
    let found = node.find_extension::<Arc<Discovery>>();
    found.map(|discovery| discovery.report()).unwrap_or_default()
}

/// Whether every strategy has been polled, and every address that was found has been tried.
pub(crate) fn is_settled(node: &Node) -> bool {
    let found = node.find_extension::<Arc<Discovery>>();
    found.is_none_or(|discovery| discovery.is_settled())
}

/// Returns a discovered address at which a later process with this node's name answers.
pub(crate) fn later_duplicate(node: &Node) -> Option<String> {
    node.find_extension::<Arc<Discovery>>()?.later_duplicate()
}
