//! How this node finds others, and is found by them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use starlings_discovery::{
    Discovery, LocalNode, Locator, Machine, Mapper, NAMES_PURPOSE, PURPOSE, Strategy,
    StrategyStatus, UrlError, parse,
};
use starlings_runtime::{ChildSpec, Node};
use starlings_transport::{Transport, reconnect};

/// Strategies for nodes that are started without one: texts, with white space between them.
const DISCOVER: &str = "STARLINGS_DISCOVER";

/// Where the names of this machine are served: `IP:PORT`, or `off`.
const NAMES: &str = "STARLINGS_NAMES";

/// What a program says about it.
#[derive(Debug, Default)]
pub(crate) struct Finding {
    pub(crate) urls: Vec<String>,
    pub(crate) strategies: Vec<Arc<dyn Strategy>>,
    /// Where names are served, or that there are none; without either, the environment decides.
    pub(crate) names: Option<Option<SocketAddr>>,
}

impl Finding {
    pub(crate) const fn is_wanted(&self) -> bool {
        !self.urls.is_empty() || !self.strategies.is_empty()
    }

    /// The services for it.
    pub(crate) fn begin(
        self,
        node: &Node,
        transport: &Arc<Transport>,
        advertise: Option<&String>,
    ) -> Result<Vec<ChildSpec>, UrlError> {
        if node.platform().simulator().is_some() {
            // The simulator connects the nodes.
            return Ok(Vec::new());
        }
        let Self { mut urls, mut strategies, names } = self;
        if urls.is_empty() && strategies.is_empty() {
            let found = std::env::var(DISCOVER).unwrap_or_default();
            urls.extend(found.split_whitespace().map(ToOwned::to_owned));
        }
        for url in urls {
            strategies.push(parse(&url)?);
        }
        let mut children = Vec::new();
        let finds_machine = strategies.iter().any(|strategy| strategy.url() == Machine.url());
        let mapper = mapper(names, finds_machine, node, transport)?;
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

/// The part that a node takes in the names of this machine. One that others can reach anyway is found there only if the
/// program, the environment or its own strategy says so.
fn mapper(
    names: Option<Option<SocketAddr>>,
    finds_machine: bool,
    node: &Node,
    transport: &Transport,
) -> Result<Option<Arc<Mapper>>, UrlError> {
    let said = match names {
        Some(said) => Some(said),
        None => named_place()?,
    };
    let place = said.unwrap_or(Some(Mapper::PLACE));
    // Other pipes have other addresses.
    let any = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1).to_string();
    let Some(place) = place.filter(|_| transport.check(&any).is_ok()) else { return Ok(None) };
    let is_here = |address: &&str| {
        let address = address.parse::<SocketAddr>();
        let is_wanted = said.is_some() || finds_machine;
        address.is_ok_and(|address| is_wanted || address.ip().is_loopback())
    };
    let address = transport.local_address().filter(is_here).map(ToOwned::to_owned);
    let cluster = (transport.cluster(), transport.seal(NAMES_PURPOSE));
    Ok(Some(Mapper::new(place, cluster, node.instance(), address)))
}

/// What the environment says of the names of this machine.
fn named_place() -> Result<Option<Option<SocketAddr>>, UrlError> {
    let Ok(text) = std::env::var(NAMES) else { return Ok(None) };
    let text = text.trim();
    if text.is_empty() || text.eq_ignore_ascii_case("off") {
        return Ok(Some(None));
    }
    let place = text.parse().map_err(|_| UrlError::Bad {
        url: format!("{NAMES}={text}"),
        why: "the variable must be `off`, or an address such as 127.0.0.1:4368".to_owned(),
    })?;
    Ok(Some(Some(place)))
}

/// What each strategy of a node knows.
pub(crate) fn report(node: &Node) -> Vec<StrategyStatus> {
    let found = node.find_extension::<Arc<Discovery>>();
    found.map(|discovery| discovery.report()).unwrap_or_default()
}

/// Whether all strategies have looked, and what they have found was tried.
pub(crate) fn is_settled(node: &Node) -> bool {
    let found = node.find_extension::<Arc<Discovery>>();
    found.is_none_or(|discovery| discovery.is_settled())
}
