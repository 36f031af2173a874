//! The messages between the nodes of a mesh.

use core::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_runtime::NodeInstance;

const MEET: u32 = 1;
const KNOW: u32 = 2;
const SEEN: u32 = 3;
const LISTED: u32 = 4;

/// One message. The session names its sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    /// The address at which the sender can be dialled, if there is one. `is_again`: the sender may have
    /// missed messages, and asks for everything that the receiver knows.
    Meet { address: Option<String>, is_again: bool },
    /// The addresses of other nodes.
    Know(Vec<Known>),
    /// The host at which the sender sees the receiver.
    Seen(IpAddr),
    /// Ends the answer to a `Meet`: the sender has listed all its peers, of which there may be none.
    Listed,
}

/// One incarnation of a node, and the address at which it can be dialled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Known {
    pub(crate) node: NodeInstance,
    pub(crate) address: String,
}

impl Message {
    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Meet { address, is_again } => {
                Batch::of(MEET, Need::Required, &(address, is_again))
            }
            Self::Know(known) => Batch::of(KNOW, Need::Required, known),
            Self::Seen(host) => Batch::of(SEEN, Need::Optional, host),
            Self::Listed => Batch::of(LISTED, Need::Optional, &()),
        }
    }

    /// Reads a message; `None` if it is none of these.
    pub(crate) fn read(message: &batch::Message<'_>) -> Option<Self> {
        match message.number {
            MEET => {
                let ((address, is_again), _) = message.read()?;
                Some(Self::Meet { address, is_again })
            }
            KNOW => Some(Self::Know(message.read()?.0)),
            SEEN => Some(Self::Seen(message.read()?.0)),
            LISTED => Some(Self::Listed),
            _ => None,
        }
    }
}
