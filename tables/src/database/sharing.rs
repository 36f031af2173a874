//! Whether a starting node has the store of its peers, be that a database or tables.

use std::collections::BTreeMap;

use starlings_replication::Services;

use super::peers::{PeerStore, connected_peers, mismatch, store_of};
use crate::error::TableError;
use crate::service::{TABLES, Tables};

/// Asks every connected peer, and fails if another store has more users than this node's, or as many and an older one.
///
/// A peer that does not answer counts against this node. A peer without any store does not count. Nor does one that cannot
/// reach its database count against a node that can, or no rollout could bring a new password.
pub(crate) async fn check_shared(tables: &Tables) -> Result<(), TableError> {
    let (node, database) = (tables.node(), tables.database());
    let own = database.map(|it| it.current_id().ok_or_else(|| it.trouble())).transpose()?;
    let own = own.unwrap_or_else(|| "these tables".to_owned());
    let with_tables = Services::of(node).nodes_of(TABLES);
    let mut stores = BTreeMap::new();
    for peer in connected_peers(node) {
        let is_in_group = tables.driver().read(|state| state.is_in_group_with(&peer));
        let id = match store_of(node, &peer.node).await {
            PeerStore::Up { id } => id,
            PeerStore::Down if database.is_some() => continue,
            PeerStore::None if !with_tables.contains(&peer) => continue,
            PeerStore::None if database.is_none() && is_in_group => own.clone(),
            PeerStore::None | PeerStore::Down | PeerStore::Unknown => "another store".to_owned(),
        };
        stores.insert(peer, PeerStore::Up { id });
    }
    mismatch(node.instance(), &own, &stores).map_or(Ok(()), |error| Err(error.into()))
}
