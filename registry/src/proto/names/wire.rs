//! What the names of one scope send: facts, and the values that owners hand on. Its bytes are pinned by golden tests.
//!
//! An earlier build leaves out what stands behind the fields that it knows, and writes nothing there. A field that has its
//! default takes no bytes, so most facts are the same bytes for all builds.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use starlings_runtime::{Encoded, NodeInstance};

use crate::key::{Key, Metadata};

/// The key of the fact that holds the marks of a node. No actor has this serial.
pub(super) const MARKS_OF: u64 = u64::MAX;

/// The serials in the keys of [`Fact::Left`], [`Fact::Misses`] and [`Fact::Sees`]. No actor has them.
pub(super) const LEFT_BY: u64 = u64::MAX - 1;
pub(super) const MISSED_BY: u64 = u64::MAX - 2;
pub(super) const SIGHTED_BY: u64 = u64::MAX - 3;

/// The serial in the keys of what a node sees. No actor has it.
pub(super) const SEEN_BY: u64 = 0;

/// The value of a fact. New variants go last; a node leaves out those that it does not know.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// An actor claims a name.
    Claim(Claim),
    /// How long the claims of the node have stood.
    Marks(Marks),
    /// What claims to a name the node sees, since they stood against each other.
    Seen(#[serde(with = "seen")] Vec<Seen>),
    /// Values for the owner of a name wait on the node.
    Left,
    /// The node has lost this one, and asks who sees it.
    Misses(NodeInstance),
    /// The node is connected with one that another node misses.
    Sees,
}

/// The claims from which a name was moved: those of each node up to an order.
pub type MovedFrom = Box<[(NodeInstance, u64)]>;

/// How an actor's claim compares with others. The pid is in the key of the fact.
///
/// Its fields are frozen: their order and types are its bytes, which nodes of earlier builds read. A new field goes last,
/// as `moved_from` does; in [`Fact::Seen`], where claims follow each other, it goes behind their list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Greater than that of every claim which its node had seen when it was made.
    pub order: u64,
    /// The level that the claim has from the beginning: one above that of the claim which it replaces.
    pub level_min: u8,
    /// The node and serial of the actor whose name was taken on purpose, by `re_register`.
    pub replaces: Option<Box<(NodeInstance, u64)>>,
    /// The owner's bytes.
    pub metadata: Metadata,
    /// Every claim that was seen when the name was taken on purpose, and those that these had moved it from. So the owner
    /// of any of them is not in conflict, whichever of several moves it hears of first.
    #[serde(with = "late")]
    pub moved_from: MovedFrom,
}

/// The claim of an actor, as another node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    /// The actor's node.
    pub node: NodeInstance,
    /// The actor's serial.
    pub serial: u64,
    /// Its claim, with the level that it has reached as the least one.
    pub claim: Claim,
}

/// For each level from 1 on, the greatest order of the claims that have it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks(pub(super) Vec<u64>);

/// The numbers of the messages, behind those of the feed.
pub(super) const VALUES: u32 = 3;
pub(super) const ACK: u32 = 4;

/// What a life has handed on. Its fields are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value {
    /// The key of its actor, if the name is that of a slot; else empty.
    pub key: String,
    /// What the actor has left.
    pub encoded: Encoded,
}

/// The body of the message [`VALUES`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Values {
    pub(super) number: u64,
    pub(super) by_name: BTreeMap<Key, Vec<Value>>,
}

/// For each claim in a list, what it has moved the name from. The last field of a fact.
#[derive(Debug, Serialize, Deserialize)]
struct Late(#[serde(with = "late")] Vec<MovedFrom>);

/// A field that an earlier build does not write.
mod late {
    use super::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<T, S>(field: &T, to: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        if *field == T::default() { to.serialize_unit() } else { field.serialize(to) }
    }

    pub(super) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        Ok(T::deserialize(from).unwrap_or_default())
    }
}

/// Claims of other nodes: as earlier builds write them, and then from which claims each had moved the name.
mod seen {
    use super::{Claim, Deserialize, Deserializer, Late, Metadata, MovedFrom, NodeInstance, Seen};
    use super::{Serialize, Serializer};

    /// The fields of [`Seen`] and of its [`Claim`], in their order.
    type Fields = (NodeInstance, u64, u64, u8, Option<Box<(NodeInstance, u64)>>, Metadata);

    pub(super) fn serialize<S: Serializer>(all: &[Seen], to: S) -> Result<S::Ok, S::Error> {
        let fields = |Seen { node, serial, claim }: &Seen| -> Fields {
            let Claim { order, level_min, replaces, metadata, moved_from: _ } = claim.clone();
            (node.clone(), *serial, order, level_min, replaces, metadata)
        };
        let mut moved: Vec<_> = all.iter().map(|seen| seen.claim.moved_from.clone()).collect();
        if moved.iter().all(|moved_from| moved_from.is_empty()) {
            moved.clear();
        }
        (all.iter().map(fields).collect::<Vec<_>>(), Late(moved)).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Seen>, D::Error> {
        let (all, Late(moved)) = <(Vec<Fields>, Late)>::deserialize(from)?;
        let moved = moved.into_iter().chain(std::iter::repeat_with(MovedFrom::default));
        let seen = |((node, serial, order, level_min, replaces, metadata), moved_from)| {
            let claim = Claim { order, level_min, replaces, metadata, moved_from };
            Seen { node, serial, claim }
        };
        Ok(all.into_iter().zip(moved).map(seen).collect())
    }
}
