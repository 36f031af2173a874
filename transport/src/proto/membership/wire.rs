//! The datagrams that members send each other.
//!
//! ```text
//! ┌─────────┬───────────────┬─────────┬──────────────────────┬────────┐
//! │ version │ sender's fact │ message │ updates, to the end  │  tag   │   at most 1400 bytes
//! └─────────┴───────────────┴─────────┴──────────────────────┴────────┘
//! ```
//!
//! Everything except the tag is encoded with postcard, and the tag covers everything before it. A datagram is accepted
//! as a whole or not at all. `tests.rs` pins the bytes.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use starlings_runtime::{Escaped, NodeId, NodeInstance};

use crate::seal::TAG_BYTES;

/// The version of these datagrams. Datagrams of another version are ignored.
pub const MEMBERSHIP_VERSION: u8 = 1;

/// The maximum size of a datagram in bytes, including the tag and the encryption. Common networks carry this size without fragmentation.
/// Updates that do not fit go into the next datagram.
pub const DATAGRAM_BYTES_MAX: usize = 1400;

/// How many bytes a datagram gains when the driver encrypts it: a nonce and another tag.
pub const ENCRYPTION_BYTES: usize = 24 + 16;

/// The size to which a datagram is filled before its tag is appended.
pub(super) const BODY_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - ENCRYPTION_BYTES - TAG_BYTES;

/// The maximum length of an address in bytes, the same as for a node name. A longer address is rejected when it is
/// created or decoded.
pub const ADDRESS_BYTES_MAX: usize = 255;

/// The number of accusers that are sent with a verdict. A verdict needs two, and two fit into a datagram even with the
/// longest names, unless the addresses are also very long.
pub(super) const ACCUSERS_SENT: usize = 2;

/// Where a member receives its datagrams and its sessions: `host:port`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address(Arc<str>);

/// A text that is not an address: empty, or longer than [`ADDRESS_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an address must have 1 to {ADDRESS_BYTES_MAX} bytes")]
pub struct BadAddress;

impl Address {
    /// Creates an address from text. The driver interprets the text.
    ///
    /// # Errors
    /// [`BadAddress`].
    pub fn new(text: &str) -> Result<Self, BadAddress> {
        match text.len() {
            1..=ADDRESS_BYTES_MAX => Ok(Self(text.into())),
            _ => Err(BadAddress),
        }
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Escaped(&self.0))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Escaped(&self.0))
    }
}

impl Serialize for Address {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(<&str>::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// What a member says of itself: its node, its incarnation and its address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    /// The node and its incarnation.
    pub member: NodeInstance,
    /// How often this incarnation has refuted that it is down. Only the member itself raises it. A statement with a
    /// higher number overrides one with a lower number. If the numbers are equal, the worse status wins.
    pub refutation: u32,
    /// The address of the member.
    pub address: Address,
}

/// A change in a member's status, spread by gossip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Update {
    /// The member says that it is up.
    Up(Fact),
    /// The accuser could not reach the member.
    Suspect {
        /// The suspected member.
        member: NodeInstance,
        /// The refutation number that it is suspected under.
        refutation: u32,
        /// The accuser.
        accuser: NodeId,
    },
    /// One member's verdict that another is down. The other members treat it only as accusations by the accusers that
    /// it names.
    Down {
        /// The member, with the refutation number that the verdict is under.
        fact: Fact,
        /// Up to two of its accusers.
        accusers: Vec<NodeId>,
    },
    /// The member has left. This incarnation does not come back.
    Left(Fact),
}

impl Update {
    /// The member that this update reports as down or left, if any.
    pub(super) fn ended(&self) -> Option<&NodeId> {
        match self {
            Self::Up(_) | Self::Suspect { .. } => None,
            Self::Down { fact, .. } | Self::Left(fact) => Some(&fact.member.node),
        }
    }
}

/// What a datagram asks or answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Asks this node for an `Ack`.
    Ping {
        /// The number of the probe, random.
        number: u32,
        /// The node that has to answer.
        to: NodeId,
    },
    /// The answer to a ping.
    Ack {
        /// The number of the ping.
        number: u32,
    },
    /// Asks the receiver to ping a node for the sender.
    PingRequest {
        /// The number of the probe.
        number: u32,
        /// The node to ping.
        target: NodeId,
        /// Its address.
        address: Address,
    },
    /// Reports that the target of the receiver's `PingRequest` has answered.
    Relayed {
        /// The number of the request.
        number: u32,
    },
    /// Reports that the target of a `PingRequest` has not answered yet. This shows that the request arrived.
    Nack {
        /// The number of the request.
        number: u32,
    },
    /// Carries updates only.
    Gossip,
    /// A part of a member's table, as updates.
    Transfer,
    /// Compares tables. A member with a different digest sends its table.
    Sync {
        /// The digest over all members that are up.
        digest: u64,
        /// Whether it answers a `Sync`.
        is_answer: bool,
    },
}

/// Begins a datagram.
pub(crate) fn begin(from: &Fact, message: &Message) -> Vec<u8> {
    let mut bytes = vec![MEMBERSHIP_VERSION];
    for part in [postcard::to_vec(from), postcard::to_vec(message)] {
        // Encoding these to memory does not fail. An empty part would only make the datagram malformed.
        bytes.extend(part.unwrap_or_default());
    }
    bytes
}

/// Encodes one update, as it appears in a datagram.
pub(crate) fn encode(update: &Update) -> Vec<u8> {
    postcard::to_vec(update).unwrap_or_default()
}

/// Decodes a datagram without its tag, every byte of it. `None` if it is malformed.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Fact, Message, Vec<Update>)> {
    let (version, rest) = bytes.split_first()?;
    if *version != MEMBERSHIP_VERSION {
        return None;
    }
    let (from, rest) = postcard::take_from_bytes(rest).ok()?;
    let (message, mut rest) = postcard::take_from_bytes(rest).ok()?;
    let mut updates = Vec::new();
    while !rest.is_empty() {
        let (update, after) = postcard::take_from_bytes(rest).ok()?;
        updates.push(update);
        rest = after;
    }
    Some((from, message, updates))
}
