//! The datagrams that members send each other.
//!
//! ```text
//! ┌─────────┬───────────────┬─────────┬──────────────────────┬────────┐
//! │ version │ sender's fact │ message │ updates, to the end  │  tag   │   at most 1400 bytes
//! └─────────┴───────────────┴─────────┴──────────────────────┴────────┘
//! ```
//!
//! All of it is postcard but the tag, which covers everything before it. A datagram is accepted as a whole or
//! not at all. `tests.rs` pins the bytes.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use starlings_runtime::{NodeId, NodeInstance, Plain};

/// The version of these datagrams. Those of another version are ignored.
pub const MEMBERSHIP_VERSION: u8 = 1;

/// Largest datagram, tag included. Bytes: every usual network carries it in one piece. News that does not fit
/// goes into the next one.
pub const DATAGRAM_BYTES_MAX: usize = 1400;

/// Longest address. Bytes. As long as a node name; a longer one is refused when it is made or read.
pub const ADDRESS_BYTES_MAX: usize = 255;

/// Accusers that are sent with a verdict. Count. A verdict takes two, and two fit even with the longest
/// names, but for very long addresses.
pub(super) const ACCUSERS_TOLD: usize = 2;

/// Where a member receives its datagrams and its sessions: `host:port`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address(Arc<str>);

/// A text that is not an address: empty, or longer than [`ADDRESS_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an address must have 1 to {ADDRESS_BYTES_MAX} bytes")]
pub struct BadAddress;

impl Address {
    /// An address from its text. What it means is up to the driver.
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
        write!(f, "{}", Plain(&self.0))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Plain(&self.0))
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
    /// How often this incarnation has refuted that it is down. Only the member itself raises it. A statement
    /// with a higher number beats one with a lower. Of two with the same number, the worse news beats the
    /// better.
    pub refutation: u32,
    /// The address of the member.
    pub address: Address,
}

/// One piece of news.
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
    /// The verdict of one member. For other members it counts only as accusations by the accusers that it
    /// names.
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
    /// The member whose end this reports, if it does.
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
    /// The node that the receiver asked to have pinged has answered.
    Relayed {
        /// The number of the request.
        number: u32,
    },
    /// That node has not answered so far. Shows that the request arrived.
    Nack {
        /// The number of the request.
        number: u32,
    },
    /// Carries updates only.
    Gossip,
    /// A part of a member's table, as updates.
    Transfer,
    /// Compares tables. A member with another digest sends its table.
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
    for part in [postcard::to_allocvec(from), postcard::to_allocvec(message)] {
        // Encoding these to memory does not fail. An empty part would only make the datagram malformed.
        bytes.extend(part.unwrap_or_default());
    }
    bytes
}

/// Encodes one update, as it stands in a datagram.
pub(crate) fn encode(update: &Update) -> Vec<u8> {
    postcard::to_allocvec(update).unwrap_or_default()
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
