//! Whether other nodes have this node's store. A wrong answer can neither lose nor repeat a message.

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, Node, NodeInstance};

use super::stores::Role;
use super::{SavedType, asking};
use crate::store::StateKey;

/// The peers that are known to have this node's store.
#[derive(Default)]
struct Sharing(Mutex<OrdSet<NodeInstance>>);

/// Whether a host of this actor says that it has another store.
pub(crate) async fn may_have_other_store(node: &Node, actor: &StateKey) -> bool {
    let about = SavedType::of(actor);
    let mut hosts: Vec<_> = about.other_hosts(node).iter().map(AnyPid::instance).cloned().collect();
    if hosts.is_empty() {
        return false;
    }

    let sharing = node.extension(Sharing::default);
    hosts.retain(|host| !sharing.0.lock().contains(host));
    if hosts.is_empty() {
        return false;
    }

    let own = asking::status(node, &about, Role::Idle);
    // Boxed, to keep the task of every wake-up small.
    let answers = Box::pin(asking::ask_all(node, hosts.iter(), &about, &own)).await;
    let connected = node.nodes();
    let mut known = sharing.0.lock();
    known.retain(|peer| {
        connected.contains(&peer.node) && hosts.iter().all(|host| host.node != peer.node)
    });

    let mut has_other = false;
    for (host, answer) in answers {
        match answer.and_then(|status| status.has_same_store(&own)) {
            Some(true) => _ = known.insert(host),
            Some(false) => has_other = true,
            None => {}
        }
    }
    has_other
}
