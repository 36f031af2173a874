//! Keeps a peer from using what it has learned about a local name, after that name was taken from its running actor.
//!
//! An exit needs no notice, because the actor's node then refuses or returns the next message.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::node::Node;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::reserved_names::NameChange;
use crate::remote::wire::Header;

/// The lookups between this node and one peer.
#[derive(Debug, Default)]
pub(crate) struct NameLookups {
    /// Whether the peer has sent [`Header::Locate`].
    has_asked: AtomicBool,
    /// How many names the peer has reported as unregistered.
    unregistered_count: AtomicU64,
}

impl NameLookups {
    pub(crate) fn note_asked(&self) {
        self.has_asked.store(true, Ordering::SeqCst);
    }

    pub(crate) fn note_unregistered(&self) {
        self.unregistered_count.fetch_add(1, Ordering::AcqRel);
    }
}

impl Peer {
    /// A number that rises when one of the peer's names may have left a running actor. Notices are lost between sessions.
    pub(crate) fn names_version(&self) -> u64 {
        self.session_number() + self.name_lookups.unregistered_count.load(Ordering::Acquire)
    }
}

impl Node {
    pub(crate) fn announce_unregistered(&self, name: &str) {
        for peer in self.connected_peers() {
            if peer.name_lookups.has_asked.load(Ordering::SeqCst) {
                let change = NameChange::Unregistered;
                peer.send_notice(
                    LaneKey::RETURNS,
                    &Header::ChildName { name: name.to_owned(), change },
                );
            }
        }
    }
}
