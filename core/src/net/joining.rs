//! Whether a starting node has joined the peers that it knows of.

use std::collections::BTreeMap;

use starlings_runtime::{Escaped, Node, NodeId};

use crate::working::{NotWorking, NotWorkingKind};

/// The gossip seeds and the peers that were passed to `keep_connected`, in the form in which discovery reports its own.
pub(super) struct KnownPeers(pub(super) Vec<(String, Option<NodeId>)>);

/// Fails if the node has joined no peer, although it knows of one or cannot tell.
///
/// The strict check also fails while more peers refuse the node than it has joined, because several new nodes with the same
/// wrong cookie join each other.
pub(crate) fn check(node: &Node, is_strict: bool) -> Result<(), NotWorking> {
    let Some(transport) = super::transport(node) else { return Ok(()) };
    let (kept, strategies) = (node.find_extension::<KnownPeers>(), super::discovery::report(node));
    let found = strategies.iter().map(|it| &it.places).chain(kept.as_deref().map(|it| &it.0));
    let others = found.flatten().filter(|(_, name)| name.as_ref() != Some(node.name())).cloned();
    let (connected, missing): (BTreeMap<_, _>, _) = others
        .partition(|(_, name)| name.as_ref().and_then(|it| node.connected_instance(it)).is_some());
    // `nodes` omits hidden sessions.
    let joined = connected.len().max(node.nodes().len());
    let refusal = |address: &String| {
        let (why, address) = (transport.refusal(address)?, Escaped(address));
        Some(NotWorkingKind::Refused.because(format_args!("the peer at {address} has refused this node ({}): give both the same cookie and TLS settings, and compatible releases", Escaped(&why))))
    };
    // Gossip needs no session.
    if !is_strict && (joined > 0 || !transport.members().is_empty()) {
        return Ok(());
    }
    let refusal = missing.keys().filter_map(refusal).nth(joined);
    let silent = missing.keys().next().map(|address| format!("no peer answers at {address}"));
    let why = silent.or_else(|| strategies.iter().find_map(|it| it.error.clone()));
    let alone = why.filter(|_| joined == 0).map(|why| {
        NotWorkingKind::Alone.because(format_args!(
            "this node has joined no peer ({}): start its peers, or correct its discovery settings",
            Escaped(&why)
        ))
    });
    refusal.or(alone).map_or(Ok(()), Err)
}
