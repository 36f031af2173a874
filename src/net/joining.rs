//! Whether a starting node has joined the peers that it knows of.

use std::net::SocketAddr;
use std::sync::Arc;

use starlings_discovery::StrategyStatus;
use starlings_discovery::internal::builder::{Ipv4Listener, is_local};
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Escaped, Node, NodeId};
use starlings_transport::internal::builder::{Responder, Transport};

use super::duplicates;
use crate::working::{NotWorking, NotWorkingKind};

/// Kubernetes lists the pod of a lost machine until that pod is deleted by force.
const DEAD_PEER_REMEDY: &str = "; if that peer is gone for good, remove its address from discovery (on Kubernetes: `kubectl delete pod NAME --force`)";

/// The gossip seeds and the peers that were passed to `keep_connected`.
pub(super) struct KnownPeers(pub(super) Vec<KnownPeer>);

#[derive(Clone)]
pub(super) struct KnownPeer {
    pub(super) address: String,
    /// The node at the address, if it is known.
    pub(super) node: Option<NodeId>,
}

/// Fails if the node has joined no peer, although it knows of one or cannot tell, or while a later process has its name.
///
/// The strict check also fails while more peers refuse the node than it has joined, because several new nodes with the same
/// wrong cookie join each other.
pub(crate) fn check(node: &Node, is_strict: bool) -> Result<(), NotWorking> {
    let Some(transport) = super::transport(node) else { return Ok(()) };
    let strategies = super::discovery::report(node);
    // Asked after the report, which shows a duplicate's address as this node's own.
    if let Some(address) = super::discovery::later_duplicate(node) {
        return Err(displaced(node, &address));
    }
    check_peers(node, &transport, &strategies, is_strict)
}

/// Returns one of the refusals, if more peers refuse the node than it has joined.
pub(crate) fn refusal(node: &Node) -> Option<NotWorking> {
    let transport = super::transport(node)?;
    let why = check_peers(node, &transport, &super::discovery::report(node), true).err()?;
    if why.kind() == NotWorkingKind::Refused { Some(why) } else { None }
}

fn check_peers(
    node: &Node,
    transport: &Arc<Transport>,
    strategies: &[StrategyStatus],
    is_strict: bool,
) -> Result<(), NotWorking> {
    let kept = node.find_extension::<KnownPeers>();
    let found = strategies.iter().flat_map(|it| &it.places).cloned();
    let found = found.map(|(address, node)| KnownPeer { address, node });
    let peers: Vec<_> = found.chain(kept.iter().flat_map(|it| &it.0).cloned()).collect();
    let ipv4 = Ipv4Listener::of(transport);
    let is_own_ipv6 = |address| {
        transport.refusal(address).is_none() && ipv4.is_some_and(|it| it.is_own_ipv6(address))
    };

    let (mut connected, mut missing) = (OrdSet::new(), OrdSet::new());
    for KnownPeer { address, node: name } in &peers {
        match name {
            Some(name) if name == node.name() => continue,
            None if is_own_ipv6(address) => continue,
            Some(name) if node.connected_instance(name).is_some() => connected.insert(address),
            Some(_) | None => missing.insert(address),
        };
    }
    // `nodes` omits hidden sessions.
    let joined = connected.len().max(node.nodes().len());
    let refusal = |address: &&String| {
        let (why, address) = (transport.refusal(address)?, Escaped(address));
        Some(NotWorkingKind::Refused.because(format_args!("the peer at {address} has refused this node ({}): give both the same cookie and TLS settings, and compatible releases, or remove that address if it belongs to another cluster", Escaped(&why))))
    };
    // Gossip needs no session.
    if !is_strict && (joined > 0 || !transport.members().is_empty()) {
        return Ok(());
    }
    let refusal = missing.iter().filter_map(refusal).nth(joined);
    if let Some(refusal) = refusal {
        return Err(refusal);
    }
    if joined > 0 {
        return Ok(());
    }

    if let Some(address) = missing.first() {
        let addresses = peers.iter().map(|peer| peer.address.as_str());
        let remedy = match ipv4.and_then(|listener| listener.remedy(addresses)) {
            Some(remedy) => format!("; all known addresses are IPv6, but {remedy}"),
            None => silence_remedy(transport.local_address(), &missing),
        };
        return Err(alone(&format!("no peer answers at {address}"), &remedy));
    }
    match strategies.iter().find_map(|strategy| strategy.error.as_ref()) {
        Some(error) => Err(alone(error, "")),
        None => Ok(()),
    }
}

/// Checks that the node reaches itself at the address that it advertises, for the runner. The address may still lead to the
/// node's predecessor, which the platform stops only once this node is ready.
///
/// # Errors
/// Nobody answers there, another node, or a later process with this node's name.
pub async fn check_address(node: &Node, address: &str) -> Result<(), NotWorking> {
    let Some(transport) = super::transport(node) else { return Ok(()) };
    let why = match transport.probe(address.to_owned()).await {
        Ok(Responder::ThisNode) => return Ok(()),
        Ok(Responder::LaterDuplicate) => return Err(displaced(node, address)),
        Ok(Responder::Other(name)) => format!("{name} answers there"),
        Err(why) => why,
    };

    let remedy = Ipv4Listener::of(&transport).and_then(|listener| listener.remedy([address]));
    let remedy = remedy.as_deref().unwrap_or("correct STARLINGS_ADVERTISE or STARLINGS_LISTEN");
    Err(NotWorkingKind::Alone
        .because(format_args!("this node cannot reach itself at {address} ({why}): {remedy}")))
}

/// If one of the silent addresses is on this machine, a wrong port is more likely than a lost peer.
fn silence_remedy(listening_on: Option<&str>, silent: &OrdSet<&String>) -> String {
    let mut addresses = silent.iter().filter_map(|address| address.parse::<SocketAddr>().ok());
    if let Some(own) = listening_on
        && let Some(local) = addresses.find(|address| is_local(address.ip()))
    {
        return format!("; {local} is on this machine, where this node listens on {own}");
    }
    DEAD_PEER_REMEDY.to_owned()
}

fn displaced(node: &Node, address: &str) -> NotWorking {
    NotWorkingKind::Refused.because(format_args!(
        "a process that started later answers at {} with the same node name, {}: {}; if this process is in fact the later one, its clock is behind",
        Escaped(address),
        node.name(),
        duplicates::REMEDY
    ))
}

fn alone(why: &str, further_remedy: &str) -> NotWorking {
    NotWorkingKind::Alone.because(format_args!(
        "this node has joined no peer ({}): start its peers, or correct its discovery settings{further_remedy}",
        Escaped(why)
    ))
}

#[cfg(feature = "tables")]
pub(crate) fn gossip_members(node: &Node) -> Vec<starlings_runtime::NodeInstance> {
    let members = super::transport(node).map(|transport| transport.members()).unwrap_or_default();
    members.into_iter().map(|(member, _address)| member).collect()
}
