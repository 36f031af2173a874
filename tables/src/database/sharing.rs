//! Whether a starting node has the database and the Raft group of its peers.
//!
//! The example Deployment discovers through DNS, since a node that looks for peers in a wrong database finds none to
//! compare with.

use std::error::Error;

use parking_lot::Mutex;
use starlings_replication::Services;
use starlings_runtime::NodeId;

use super::peers::{PeerStore, connected_peers, has_voters, store_of};
use crate::service::{TABLES, Tables};

/// A peer that has outvoted this node. Only a comparison that succeeds removes it, and not its departure.
#[derive(Default)]
struct Dissenter(Mutex<Option<NodeId>>);

/// Whether a peer has the same database, or the same Raft group, as this node.
struct Vote {
    peer: NodeId,
    is_same: bool,
}

/// Asks every connected peer, and fails unless a majority, counting this node, has its database, and a majority has its Raft group.
///
/// A peer that has no store at all does not count. Nor does one that cannot reach its database count against
/// a node that can, or no rollout could bring a new password. Beside a database, each node may have tables of its own.
pub(crate) async fn check_shared(tables: &Tables) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (node, database) = (tables.node(), tables.database());
    let own = database.map(|it| it.current_id().ok_or_else(|| it.trouble())).transpose()?;
    let has_list = tables.driver().read(|state| !state.list().is_empty());
    let (mut databases, mut groups) = (Vec::new(), Vec::new());
    for peer in connected_peers(node) {
        let silent = || format!("{} has not said which store it has", peer.node);
        let is_same_database = match store_of(node, &peer.node).await {
            PeerStore::Up { id } => Some(own == Some(id)),
            PeerStore::Down => own.is_none().then_some(false),
            PeerStore::None if Services::of(node).nodes_of(TABLES).contains(&peer) => {
                Some(own.is_none())
            }
            PeerStore::None => continue,
            PeerStore::Unknown => return Err(silent().into()),
        };
        let is_in_group =
            || tables.driver().read(|it| it.is_in_group_with(&peer)).ok_or_else(silent);
        let is_same_group = match has_voters(node, &peer.node).await.ok_or_else(silent)? {
            true if has_list => Some(is_in_group()?),
            false if own.is_some() => (!has_list).then_some(true),
            true | false => Some(false),
        };
        databases.extend(is_same_database.map(|is_same| Vote { peer: peer.node.clone(), is_same }));
        groups.extend(is_same_group.map(|is_same| Vote { peer: peer.node, is_same }));
    }
    let dissenter = node.extension(Dissenter::default);
    let mut dissenter = dissenter.0.lock();
    let earlier = dissenter.take().filter(|_| databases.is_empty());
    *dissenter = outvoting(&databases).or_else(|| outvoting(&groups)).or(earlier);
    let Some(other) = &*dissenter else { return Ok(()) };
    Err(format!("{other} keeps its state in another database or other tables than this node: give all nodes the same database and the same list of voters, and restart this node if it has no other peer").into())
}

/// Returns a peer that disagrees with this node, if more than half of them do.
fn outvoting(votes: &[Vote]) -> Option<NodeId> {
    votes.iter().filter(|it| !it.is_same).nth(votes.len() / 2).map(|it| it.peer.clone())
}
