//! The names that keyed actors have in their scope, the metadata of these, and the refusals of hosts.
//! Fields and variants are added last.
//!
//! | name | owner | metadata |
//! |---|---|---|
//! | `KIND/17` | the host that has the shard | [`Mark`] |
//! | `KIND/@NODE#INCARNATION` | the host of that node | [`Offer`] |
//! | `KIND/17@NODE#INCARNATION` | the host of that node, while it runs late actors of the shard | [`Told`] |

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_registry::internal::keyed::names::Owner;
use starlings_registry::{Key, Metadata};
use starlings_replication::internal::proto::batch::encode;
use starlings_runtime::{ExitReason, NodeId, NodeInstance, SpawnError};
use xxhash_rust::xxh3::xxh3_64;

use super::Shape;

/// Longest name of a kind, in bytes. Together with a node name, it must fit into a cluster name.
pub(crate) const KIND_BYTES_MAX: usize = 128;

/// Most shards of a kind. Each shard is a name that all nodes hold.
pub(crate) const SHARDS_MAX: u16 = 16_384;

/// The number of a shard within its kind.
pub(crate) type Shard = u16;

/// Why a host does not do what it is asked for. Its variants are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The shard is not open here, or the records of its kept keys have yet to arrive.
    Later,
    Full,
    Start(Failure),
    Unconfirmed,
}

/// The most ids in one answer to `list`, which then has at most 8 MiB. A shorter page is the last one.
pub(crate) const IDS_PER_PAGE: usize = 16_384;

/// A host's answer to a request about residents. A [`Refusal`] may be retried, and a [`Rejection`] is final.
pub(crate) type ResidentAnswer<T> = Result<Result<T, Rejection>, Refusal>;

/// Why a request about residents has failed. Its variants are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Rejection {
    /// The kind has ordinary keyed actors.
    NoResidents,
    InUse,
    BadArguments(String),
    /// No host would remain to run the resident.
    LastHostLeaves,
    Unconfirmed,
}

/// Why an actor did not start. Not the error itself: that may get variants, and the schema of a call may not.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Failure {
    encoded: Vec<u8>,
    pub(crate) text: String,
}

impl Failure {
    pub(crate) fn new(error: &SpawnError) -> Self {
        Self { encoded: encode(error), text: error.to_string() }
    }

    pub(crate) fn into_error(self) -> SpawnError {
        let in_words = |_| SpawnError::InitFailed(ExitReason::error(&self.text));
        postcard::from_bytes(&self.encoded).unwrap_or_else(in_words)
    }
}

/// The name of a kind, if this is one.
#[must_use]
pub(crate) fn kind_of(text: &str) -> Option<Key> {
    Key::new(text).ok().filter(|_| text.len() <= KIND_BYTES_MAX && !text.contains('/'))
}

/// The shard of a key, among so many. Only what stands before the first slash counts.
#[must_use]
pub(crate) fn shard_of(key: &str, shards: u16) -> Shard {
    let head = key.as_bytes().split(|byte| *byte == b'/').next().unwrap_or_default();
    Shard::try_from(xxh3_64(head) % u64::from(shards.max(1))).unwrap_or_default()
}

/// What a name of the scope stands for.
pub(super) enum Name {
    Shard(Shard),
    Candidate,
    /// A node that still runs late instances of this shard.
    Late(Shard),
}

impl Name {
    /// With its kind.
    pub(super) fn parse(name: &Key) -> Option<(&str, Self)> {
        let (kind, rest) = name.as_str().split_once('/')?;
        if rest.starts_with('@') {
            return Some((kind, Self::Candidate));
        }
        let (shard, node) = rest.split_once('@').map_or((rest, None), |it| (it.0, Some(it.1)));
        let shard = shard.parse().ok().filter(|shard| *shard < SHARDS_MAX)?;
        Some((kind, if node.is_some() { Self::Late(shard) } else { Self::Shard(shard) }))
    }

    pub(super) fn of_shard(kind: &Key, shard: Shard) -> Key {
        name(kind, format_args!("{shard}"))
    }

    pub(super) fn of_candidate(kind: &Key, node: &NodeInstance) -> Key {
        name(kind, format_args!("@{}#{}", node.node, node.incarnation.0))
    }

    /// Takes the name of the shard.
    pub(super) fn of_late(shard: &Key, node: &NodeInstance) -> Key {
        Key::new(&format!("{shard}@{}#{}", node.node, node.incarnation.0))
            .unwrap_or_else(|_| shard.clone())
    }
}

fn name(kind: &Key, rest: std::fmt::Arguments<'_>) -> Key {
    // Both parts are bounded, so there is no error.
    Key::new(&format!("{kind}/{rest}")).unwrap_or_else(|_| kind.clone())
}

/// What the owner of a shard says of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) stage: Stage,
    /// Another one each time that callers are to forget their pids.
    pub(super) edition: u64,
    /// The node to which it moves.
    pub(super) next: Option<NodeId>,
}

/// Whether callers may use a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stage {
    /// Its values are on their way.
    Opening,
    Open,
    Closing,
}

/// What a candidate says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) shape: Shape,
    /// Whether it takes shards.
    pub(super) stays: bool,
    /// A hash of the staying candidates that it sees.
    pub(super) view: u64,
    /// Whether it has more than its share because its shards are pinned.
    #[serde(skip)]
    pub(super) is_pinned: bool,
    #[serde(skip)]
    pub(super) lack: Option<Lack>,
}

/// Says that a host [lacks a majority](super::majority).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lack {
    /// For how much longer, in milliseconds.
    pub(super) left_ms: u32,
    /// The hashes of the names of some hosts that it has lost.
    pub(super) lost: Vec<u64>,
}

/// Follows a [`ResidentsOffer`]. Hosts of 0.2.0 raise the ranks of changed residents only if all hosts say this.
const HAS_RISING_RANKS: bool = true;

/// Follows the [`Offer`] of a host of residents.
#[derive(Serialize, Deserialize)]
struct ResidentsOffer {
    is_pinned: bool,
}

/// The claim to a shard for which a node has queued the notes about its late actors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Told {
    node: NodeInstance,
    order: u64,
}

impl Told {
    /// Identifies the claim of a shard's owner.
    pub(super) fn to(owner: &Owner) -> Self {
        Self { node: owner.pid.instance().clone(), order: owner.claim.order }
    }

    pub(super) fn of(late: &Owner) -> Option<Self> {
        read(late)
    }
}

impl Mark {
    pub(super) fn of(owner: &Owner) -> Option<Self> {
        read(owner)
    }
}

impl Offer {
    pub(super) fn of(owner: &Owner) -> Option<Self> {
        let bytes = owner.claim.metadata.as_bytes();
        let (mut offer, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        if let Ok((Some(ResidentsOffer { is_pinned }), later)) = postcard::take_from_bytes(rest) {
            offer.shape.has_residents = true;
            offer.is_pinned = is_pinned;
            if let Ok(((_, lack), _later)) = postcard::take_from_bytes::<(bool, _)>(later) {
                offer.lack = lack;
            }
        }
        if (1..=SHARDS_MAX).contains(&offer.shape.slots) { Some(offer) } else { None }
    }

    pub(super) fn to_metadata(&self) -> Metadata {
        if self.shape.has_residents {
            let residents = ResidentsOffer { is_pinned: self.is_pinned };
            metadata(&(self, Some(residents), HAS_RISING_RANKS, &self.lack))
        } else {
            metadata(self)
        }
    }
}

fn read<T: DeserializeOwned>(owner: &Owner) -> Option<T> {
    postcard::take_from_bytes(owner.claim.metadata.as_bytes()).ok().map(|(fields, _later)| fields)
}

pub(super) fn metadata(fields: &impl Serialize) -> Metadata {
    // The name of a node and that of an actor have some hundred bytes.
    Metadata::new(&encode(fields)).unwrap_or(Metadata::EMPTY)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: nodes of all builds put a key into the same shard, and read each other's metadata.
    #[test]
    fn shards_and_metadata_stay_as_they_are() {
        assert_eq!(
            ["alice", "game7/alice", "game7/bob"].map(|key| shard_of(key, 1024)),
            [688, 559, 559]
        );
        let mark = Mark { stage: Stage::Closing, edition: 7, next: Some("b@h".parse().unwrap()) };
        assert_eq!(metadata(&mark).as_bytes(), b"\x02\x07\x01\x03b@h");
        let shape = Shape { slots: 1024, actor: "c".into(), has_residents: false };
        let mut offer = Offer {
            shape,
            stays: true,
            view: 9,
            is_pinned: false,
            lack: Some(Lack { left_ms: 5, lost: vec![6] }),
        };
        assert_eq!(offer.to_metadata().as_bytes(), b"\x80\x08\x01c\x01\x09");
        offer.shape.has_residents = true;
        assert_eq!(
            offer.to_metadata().as_bytes(),
            b"\x80\x08\x01c\x01\x09\x01\x00\x01\x01\x05\x01\x06"
        );
    }
}
