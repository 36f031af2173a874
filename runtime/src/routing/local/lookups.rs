//! Answers another node that asks for the current instance of a local name or a child of this node.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Instances, LocalNames, NodeAddress};
use crate::actor::activity::Activity;
use crate::codec;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::wire::{CallRef, Header};

/// The answer to [`Header::Locate`]. The variants are part of the wire format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Whereabouts {
    Running(AnyPid),
    Vacant(Prospect),
}

/// Whether an address without an instance will get one. The variants are part of the wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Prospect {
    /// A supervisor is going to start an instance.
    Supervised,
    Unknown,
    /// The child will never have another instance.
    Removed,
}

impl Peer {
    /// Handles [`Header::Locate`].
    pub(crate) fn on_locate(self: &Arc<Self>, node: &Node, address: &str, call: CallRef) {
        self.name_lookups.note_asked();
        let found = match NodeAddress::parse(address) {
            Some(address) => node.whereabouts(address),
            None => Whereabouts::Vacant(Prospect::Unknown),
        };

        let header = Header::Reply { call };
        let _ = self.answer(LaneKey::RETURNS, &header, &mut |out| codec::append(&found, out.end()));
        if let Whereabouts::Running(pid) = &found {
            node.announce_exit_of(pid);
        }
    }
}

impl Node {
    pub(super) fn whereabouts(&self, address: NodeAddress<'_>) -> Whereabouts {
        let Some(child) = address.child else {
            return self.whereabouts_in(&LocalNames, address.name);
        };
        if let Some(listed) = self.listed_child(child) {
            return self.whereabouts_in(&listed.instance, address.name);
        }

        // The asker may still be connected to this run of the node, although the child belongs to a later one.
        let is_later = child.incarnation > self.instance().incarnation;
        Whereabouts::Vacant(if is_later { Prospect::Unknown } else { Prospect::Removed })
    }

    fn whereabouts_in(&self, instances: &dyn Instances, key: &str) -> Whereabouts {
        match instances.current(self, key) {
            Ok(Some(pid)) if self.is_hidden_from_peers(&pid) => {
                Whereabouts::Vacant(Prospect::Unknown)
            }
            Ok(Some(pid)) => Whereabouts::Running(pid),
            Ok(None) if instances.is_reserved(self, key) => {
                Whereabouts::Vacant(Prospect::Supervised)
            }
            Ok(None) => Whereabouts::Vacant(Prospect::Unknown),
            Err(_) => Whereabouts::Vacant(Prospect::Removed),
        }
    }

    /// A node that [does not trust its peers](crate::remote::admission) shows them only the program's local actors.
    fn is_hidden_from_peers(&self, pid: &AnyPid) -> bool {
        if self.only_callee().get().is_none() {
            return false;
        }
        self.cell_of(pid).is_none_or(|cell| cell.activity().is_none_or(Activity::is_built_in))
    }
}
