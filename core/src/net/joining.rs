//! Whether a starting node has joined the peers that it knows of.

use std::collections::BTreeMap;

use starlings_runtime::{Node, NodeId};

use crate::working::NotWorking;

/// The addresses and names that were passed to `keep_connected`, in the form in which discovery reports its own.
pub(super) struct KeptPeers(pub(super) Vec<(String, Option<NodeId>)>);

/// Fails if the node has joined no peer, although it knows of one or cannot tell. If `is_strict`, it also fails if more peers
/// refuse the node than it has joined, since several new nodes with the same wrong cookie join each other.
pub(crate) fn check(node: &Node, is_strict: bool) -> Result<(), NotWorking> {
    let Some(transport) = super::transport(node) else { return Ok(()) };
    let (kept, strategies) = (node.find_extension::<KeptPeers>(), super::discovery::report(node));
    let found = strategies.iter().map(|it| &it.places).chain(kept.as_deref().map(|it| &it.0));
    let others = found.flatten().filter(|(_, name)| name.as_ref() != Some(node.name())).cloned();
    let (connected, missing): (BTreeMap<_, _>, _) = others
        .partition(|(_, name)| name.as_ref().and_then(|it| node.connected_instance(it)).is_some());
    // `nodes` omits hidden sessions, and gossip needs no session.
    let joined = connected.len().max(node.nodes().len()).max(transport.members().len());
    let refusal = |it: &String| {
        Some(NotWorking::Refused { address: it.clone(), why: transport.refusal(it)? })
    };
    let mut refusals = missing.keys().filter_map(refusal);
    if joined > 0 {
        return refusals.nth(joined).filter(|_| is_strict).map_or(Ok(()), Err);
    }
    let silent = missing.keys().next().map(|address| format!("no peer answers at {address}"));
    let failed = || strategies.iter().find_map(|it| it.error.clone());
    refusals.next().or_else(|| silent.or_else(failed).map(NotWorking::Alone)).map_or(Ok(()), Err)
}
