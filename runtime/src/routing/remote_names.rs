//! Reserves the local name of a child on the child's node, for a supervisor on another node.
//!
//! A reservation ends with the session in which it was made, so a lost supervisor leaves none behind.

use std::sync::Arc;

use super::reservation::ChildAddress;
use crate::identity::NodeId;
use crate::node::Node;
use crate::node::names::NAME_BYTES_MAX;
use crate::remote::carrier::LaneKey;
use crate::remote::idle_sessions::Hold;
use crate::remote::name_lookups::LocatedExits;
use crate::remote::peer::Peer;
use crate::remote::reserved_names::NameChange;
use crate::remote::wire::Header;

/// The most names that one peer can reserve. Casts to further names expire as if nobody supervised them.
const NAMES_MAX: usize = 1 << 16;

/// The supervisor's side of a reservation that a peer has been told of.
#[derive(Debug)]
pub(super) struct RemoteReservation {
    peer: Arc<Peer>,
    session_number: u64,
    /// No link keeps the session open during a backoff.
    _session: Hold,
}

impl RemoteReservation {
    /// Returns `None` if `host` is not connected.
    pub(super) fn make(node: &Node, host: &NodeId, name: &str) -> Option<Self> {
        let peer = node.connected_peer(host)?;
        let made = Self { session_number: peer.session_number(), peer, _session: node.hold(host) };
        made.announce(name, NameChange::Reserved);
        Some(made)
    }

    pub(super) fn is_current(&self) -> bool {
        self.peer.session().is_some() && self.peer.session_number() == self.session_number
    }

    pub(super) fn announce(&self, name: &str, change: NameChange) {
        if self.is_current() {
            let notice = Header::ChildName { name: name.to_owned(), change };
            self.peer.send_notice(LaneKey::RETURNS, &notice);
        }
    }
}

/// Tells `host` that a child will not return. A node that shuts down does not, because its replacement may start the child.
pub(super) fn announce_removal(node: &Node, host: &NodeId, name: &str) {
    if let Some(peer) = node.connected_peer(host)
        && !node.is_leaving()
    {
        let notice = Header::ChildName { name: name.to_owned(), change: NameChange::Removed };
        peer.send_notice(LaneKey::RETURNS, &notice);
    }
}

impl Peer {
    /// Handles [`Header::ChildName`].
    pub(crate) fn on_child_name(&self, node: &Node, name: String, change: NameChange) {
        let names = &self.reserved_names;
        match change {
            NameChange::Reserved => {
                if name.len() <= NAME_BYTES_MAX && names.len() < NAMES_MAX {
                    names.add(&name);
                }
            }
            NameChange::Released => names.remove(&name),
            NameChange::Unregistered => return self.name_lookups.note_unregistered(),
            NameChange::Exited { serial } => return LocatedExits::of(node).note(serial),
            NameChange::Removed => {
                return ChildAddress::LocalName(name).drop_unsupervised_casts(node);
            }
        }
        ChildAddress::LocalName(name).wake_routers(node);
    }
}
