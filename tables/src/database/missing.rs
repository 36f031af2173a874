//! Notices that a node keeps saved states or locks in the tables, although its peers keep them in a database.
//!
//! The node asks its peers when an actor first uses saved state or a lock is first taken, and again after each readiness
//! probe. It then logs an error and fails the probe, but keeps running its actors. The check passes if more nodes share
//! these tables without a store, counting this one, than have a store, so losing a peer can change its result.
//!
//! A node is asked only until it has answered, since its store cannot change while it runs.

use parking_lot::Mutex;
use starlings_runtime::ordered::OrdMap;
use starlings_runtime::service::{Lasting, Problem};
use starlings_runtime::{Node, NodeInstance};

use super::peers::{PeerStore, connected_peers, store_of};
use crate::error::TableError;
use crate::service::Tables;

/// Whether each peer that has answered has a store.
#[derive(Default)]
struct Answers {
    has_store: Mutex<OrdMap<NodeInstance, bool>>,
    /// The peer that the latest error has named. This is locked while the peers are being asked.
    reported: tokio::sync::Mutex<Option<NodeInstance>>,
}

/// Begins the comparison with the peers, unless this node has a store. Only the first call has an effect.
pub(crate) fn look_for_stores(tables: &Tables) {
    if tables.database().is_none() && tables.shared().looks_for_stores.set(()).is_ok() {
        ask_new_peers(tables);
    }
}

/// Judges by the answers so far, and asks the other peers in the background.
pub(super) fn check_no_store_is_missing(node: &Node) -> Result<(), TableError> {
    if node.find_extension::<Answers>().is_none() {
        return Ok(());
    }
    let tables = Tables::of(node);
    ask_new_peers(&tables);
    conflicting_peer(&tables).map_or(Ok(()), |peer| {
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
        let Ok(mut reported) = answers.reported.try_lock() else { return };
        let node = own.node();
        for peer in connected_peers(node) {
            if answers.has_store.lock().contains_key(&peer) {
                continue;
            }
            let store = store_of(node, &peer.node).await;
            if store != PeerStore::Unknown {
                answers.has_store.lock().insert(peer, store != PeerStore::None);
            }
        }
        let peer = conflicting_peer(&own);
        if let Some(peer) = peer.as_ref().filter(|_| peer != *reported) {
            let problem = Problem::error("StoreMissing", peer.node.as_str(), &"");
            starlings_runtime::report_error!(node, problem.lasting(Lasting::WhileConnected(peer.clone())),
                "this node keeps saved states and locks in the tables, but the peer keeps them in a database: call `store` on this node's builder",
                node = %node.name(), peer = %peer.node);
        }
        *reported = peer;
    });
}

/// Returns a connected peer with a store, unless more nodes use this node's tables without one.
fn conflicting_peer(tables: &Tables) -> Option<NodeInstance> {
    let peers = connected_peers(tables.node());
    let answers = tables.node().extension(Answers::default);
    let (with_store, without): (Vec<_>, Vec<_>) = {
        let mut has_store = answers.has_store.lock();
        has_store.retain(|peer, _| peers.contains(peer));
        peers.into_iter().partition(|peer| has_store.get(peer) == Some(&true))
    };
    let sharing_count = tables
        .driver()
        .read(|state| without.iter().filter(|it| state.shares_tables_with(it)).count());
    // `sharing_count` excludes this node, so a tie is a conflict.
    with_store.first().filter(|_| with_store.len() > sharing_count).cloned()
}
