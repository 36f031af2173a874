//! Notices that a node keeps saved states or locks in the tables, although its peers keep them in a database.
//!
//! A node is asked only until it has answered, since its store cannot change while it runs.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use starlings_runtime::service::{Lasting, Problem};
use starlings_runtime::{Node, NodeInstance};

use super::peers::{PeerStore, store_of};
use crate::error::TableError;
use crate::service::Tables;

/// Whether each peer that has answered has a store.
#[derive(Default)]
struct Answers {
    has_store: Mutex<BTreeMap<NodeInstance, bool>>,
    /// Locked while the peers are being asked.
    asking: tokio::sync::Mutex<()>,
}

/// Begins the comparison with the peers, unless this node has a store. Only the first call has an effect.
pub(crate) fn look_for_stores(tables: &Tables) {
    if tables.database().is_none() && tables.shared().looks_for_stores.set(()).is_ok() {
        ask_new_peers(tables);
    }
}

/// The result covers the peers that have answered so far. The others are asked for the next call.
pub(super) fn check_no_store_is_missing(node: &Node) -> Result<(), TableError> {
    if node.find_extension::<Answers>().is_none() {
        return Ok(());
    }
    let tables = Tables::of(node);
    ask_new_peers(&tables);
    peer_to_follow(&tables).map_or(Ok(()), |peer| {
        Err(TableError::Database(format!(
            "{} has a store, but this node has none: call `store` on its builder",
            peer.node
        )))
    })
}

fn ask_new_peers(tables: &Tables) {
    let answers = tables.node().extension(Answers::default);
    let own = tables.clone();
    tables.driver().spawn(async move {
        let Ok(_asking) = answers.asking.try_lock() else { return };
        let node = own.node();
        let was_missing = peer_to_follow(&own).is_some();
        for peer in node.nodes().iter().filter_map(|it| node.connected_instance(it)) {
            if answers.has_store.lock().contains_key(&peer) {
                continue;
            }
            let store = store_of(node, &peer.node).await;
            if store != PeerStore::Unknown {
                answers.has_store.lock().insert(peer, store != PeerStore::None);
            }
        }
        if let Some(peer) = peer_to_follow(&own).filter(|_| !was_missing) {
            let problem = Problem::error("StoreMissing", peer.node.as_str(), &"");
            starlings_runtime::report_error!(node, problem.lasting(Lasting::WhileConnected(peer.clone())),
                "this node stores saved states and locks locally, but the peer keeps them in a database: call `store` on this node's builder",
                node = %node.name(), peer = %peer.node);
        }
    });
}

/// Returns a connected peer with a store, if this node should have one too.
///
/// Nodes that share their tables may be right, so they follow only if at least half of the connected nodes have a store.
fn peer_to_follow(tables: &Tables) -> Option<NodeInstance> {
    let node = tables.node();
    let is_private = tables.are_private_in_a_cluster();
    let answers = node.extension(Answers::default);
    let mut has_store = answers.has_store.lock();
    has_store.retain(|peer, _| node.connected_instance(&peer.node).as_ref() == Some(peer));
    let with_store: Vec<_> = has_store.iter().filter(|(_, has_store)| **has_store).collect();
    let node_count = node.nodes().len() + 1;
    let (peer, _) = with_store.first()?;
    (is_private || 2 * with_store.len() >= node_count).then(|| (*peer).clone())
}
