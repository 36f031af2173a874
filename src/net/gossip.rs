//! How a node with gossip finds its peers.

pub(super) use starlings_discovery::internal::builder::contacts;
use starlings_discovery::internal::builder::meet_members;
use starlings_runtime::Node;
use starlings_runtime::internal::services::NodeForServices;
use starlings_transport::MembershipConfig;
use starlings_transport::internal::builder::Transport;

use super::joining::KnownPeer;
use super::{discovery, transport};

/// Returns the seeds, other than this node itself.
pub(super) fn seeds(config: Option<MembershipConfig>, transport: &Transport) -> Vec<KnownPeer> {
    let Some(MembershipConfig { seeds, advertise, .. }) = config else { return Vec::new() };
    let own = advertise.or_else(|| transport.told_address());
    let others = seeds.into_iter().filter(|seed| Some(seed) != own.as_ref());
    others.map(|address| KnownPeer { address, node: None }).collect()
}

/// In a cluster with gossip, waits for the seeds, and tries once to connect to each member.
pub(crate) async fn meet_all(node: &Node) {
    if let Some(transport) = transport(node).filter(|transport| transport.has_gossip()) {
        // Discovery strategies add seeds.
        node.state_waiters().until(|| discovery::is_settled(node) || node.is_leaving()).await;
        meet_members(node, &transport).await;
    }
}
