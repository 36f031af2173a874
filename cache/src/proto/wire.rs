//! What replicas send each other, inside of the batches of the kit.
//!
//! Fields are added at the end of a body, of its head, and of an item: those that the first release did not have stand
//! in structs of their own (`More..`), and are their defaults in what it says. A message names replicas by their place
//! in a list of its own.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_replication::proto::batch::{Message, encode, put_bytes, take_bytes};
use starlings_replication::proto::readers::BATCH_BYTES;
use starlings_runtime::Form;

use super::entry::{Dot, Period, Share};
use super::replicas::{ReplicaId, Replicas};
use super::seen::Vector;

/// What the sender has: [`Have`].
pub const HAVE: u32 = 1;
/// Operations of a replica: [`Ops`], then an [`OpItem`] for each that matters.
pub const OPS: u32 = 2;
/// The receiver is to send the operations of another replica too, or not any more: [`Want`].
pub const WANT: u32 = 3;
/// The sender has forgotten operations that the receiver wants: [`Short`].
pub const SHORT: u32 = 4;
/// Asks for everything that is there: a `Copy`.
pub const COPY: u32 = 5;
/// A part of it: [`Part`], then [`Listed`] items.
pub const PART: u32 = 6;
/// Acknowledges parts: [`Copied`].
pub const COPIED: u32 = 7;
/// The sender closes the cache, or its node shuts down in order: [`Leave`].
pub const LEAVE: u32 = 8;

/// What a replica has seen of the operations of each replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Have {
    /// The sender.
    pub replica: ReplicaId,
    /// For each replica whose number is news: it, the number, and whether operations came that do not continue it.
    pub seen: Vec<(ReplicaId, u64, bool)>,
    /// The sender has forgotten its own operations up to this one.
    pub floor: u64,
    /// Whether the receiver is to say what it has.
    pub asks: bool,
    /// Whether the sender may lack entries that are not gone: it has a bound, or got them from one that has.
    pub is_partial: bool,
}

/// What follows a [`Have`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoreHave {
    /// A digest of the writes that the sender holds and that do not expire; 0 if it may lack some. Two replicas that have
    /// seen the same have the same.
    pub digest: u64,
    /// Whether the sender has a bound.
    pub has_bound: bool,
    /// The number of its own operations: what it says of others, it knew by then.
    pub number: u64,
    /// Replicas that the receiver has named and that have left nothing here, with their last numbers.
    pub past: Vec<(ReplicaId, u64)>,
    /// A digest of all replicas that have left nothing here, with their last numbers.
    pub past_digest: u64,
    /// Whether `past` has all of them.
    pub is_all_past: bool,
    /// Whether the sender has everything that the receiver had when they met.
    pub met: Met,
    /// Whether the sender closes the cache.
    pub is_leaving: bool,
    /// Whether it names all replicas that have left something, and not only those with news.
    pub is_all: bool,
    /// Whether the sender has a file.
    pub has_file: bool,
}

/// Whether a replica has everything that another one had when they met.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Met {
    /// Earlier builds do not say it.
    #[default]
    Unsaid,
    /// Something is still to come.
    NotYet,
    /// It has, of the replica with this [`ReplicaId::start`].
    All(u64),
}

/// Operations of one replica: all after `from` and up to `to`. Those without an item have left nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ops {
    /// The replicas that are named.
    pub ids: Vec<ReplicaId>,
    /// Whose operations.
    pub replica: u32,
    /// The receiver has to have everything up to this one.
    pub from: u64,
    /// It then has everything up to this one.
    pub to: u64,
    /// Whether the receiver is to acknowledge them at once.
    pub is_awaited: bool,
}

/// One operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpItem<'a> {
    /// How far its number is above the one before, or above `from`.
    pub step: u64,
    /// The write that it removed: replica, and a number that is 0 if there is none.
    pub gone: (u32, u64),
    /// What there is of its key.
    #[serde(borrow)]
    pub key: OpKey<'a>,
}

/// The key of an operation. New variants go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum OpKey<'a> {
    /// The hash of the key; its value is told by another operation, or there is none.
    Hash(u64),
    /// What is written under the key.
    Written(#[serde(borrow)] Written<'a>),
}

/// A write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written<'a> {
    /// The replica that made it.
    pub replica: u32,
    /// The number of the operation that made it.
    pub number: u64,
    /// See [`Stamp`](super::clock::Stamp).
    pub stamp: u64,
    /// How long it has still to live, in milliseconds, and 1 more; 0 for ever.
    pub left_ms: u64,
    /// How the value is read.
    pub form: Form,
    /// The key.
    #[serde(borrow, with = "serde_bytes")]
    pub key: &'a [u8],
    /// The value.
    #[serde(borrow, with = "serde_bytes")]
    pub value: &'a [u8],
}

/// What follows an [`OpItem`] or a [`Listed`] write, if it is not the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoreItem {
    /// The write is the share of a counter. The value beside it is what is left of the share, as `i64`.
    pub share: Option<Share>,
    /// The operation removed a share of a counter, which had reached this sum.
    pub sum: Option<i64>,
    /// The operation removed a key, whatever there is of it: what others are loading for it is outdated.
    pub is_of_all: bool,
    /// All writes of this key up to these numbers: replica and number.
    pub seen: Vec<(u32, u64)>,
    /// The sender lacks what the operation wrote, though it is not gone.
    pub is_missing: bool,
    /// The period of `share`.
    pub period: Period,
}

impl MoreItem {
    pub(super) fn with_share(self, share: Option<Share>) -> Self {
        Self { share, period: share.map_or(Period::NONE, |share| share.period), ..self }
    }

    /// The share, with its period.
    pub(super) fn whole_share(&self) -> Option<Share> {
        self.share.map(|share| Share { period: self.period, ..share })
    }
}

/// Asks for the operations of a replica that is not connected with the sender.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Want {
    /// Which one.
    pub replica: ReplicaId,
    /// Whether they are still wanted.
    pub is_wanted: bool,
    /// The sender has them up to this one.
    pub seen: u64,
}

/// Answers a [`Want`] that cannot be served.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Short {
    /// Which one.
    pub replica: ReplicaId,
    /// Its operations up to this one are forgotten.
    pub floor: u64,
}

/// Asks for a copy of everything, in the order of the hashes of keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copy {
    /// The number that the asker gives it.
    pub copy: u64,
    /// What the asker has seen: writes up to there are only named.
    pub seen: Vec<(ReplicaId, u64)>,
    /// The hash up to which it has the copy.
    pub after: Option<u64>,
}

/// What follows a [`struct@Copy`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoreCopy {
    /// The copy may begin behind `after`: the asker has what comes before it from another one.
    pub is_any: bool,
    /// How many keys the asker has.
    pub keys: u64,
}

/// All writes whose keys have a hash after `from` and up to `to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Which copy.
    pub copy: u64,
    /// The replicas that are named.
    pub ids: Vec<ReplicaId>,
    /// In the first part: what the sender had seen of each when the copy began.
    pub seen: Vec<u64>,
    /// From the start, if `None`.
    pub from: Option<u64>,
    /// The greatest hash is the end.
    pub to: u64,
    /// Whether writes may be left out that are not gone.
    pub is_partial: bool,
    /// Nothing. To the first release: the latest forgotten replica of each node, and so all earlier ones.
    pub past: Vec<ReplicaId>,
}

/// What follows the head of a [`Part`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MorePart {
    /// Whether the sender says what it lacks. The first release does not.
    pub is_exact: bool,
    /// Tells apart what the sender answers to several requests for the same copy.
    pub answer: u64,
    /// Writes that the sender lacks, though they are not gone, of the parts of the hashes that end in this message: the
    /// hash of the key, replica and number.
    pub missing: Vec<(u64, u32, u64)>,
    /// What the sender has seen of the parts of the hashes that end in this message, beyond what it has seen of all: the
    /// part, replica and number.
    pub ahead: Vec<(u8, u32, u64)>,
    /// Writes that are gone or missing, if the sender does not hold them: a replica, the number before, the last number.
    pub unsure: Vec<(u32, u64, u64)>,
    /// In the first part: keys that were removed, by their hashes, and the writes of them that may be still to come: all up
    /// to these numbers, replica and number.
    pub removed: Vec<(u64, Vec<(u32, u64)>)>,
    /// In the first part: the replicas that have left nothing, and their last numbers.
    pub past: Vec<(ReplicaId, u64)>,
    /// The parts of the hashes that end in this message, and to which `unsure` does not apply.
    pub found: Vec<u8>,
}

/// One item of a part. New variants go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listed<'a> {
    /// The upper 8 bits of the hashes of the keys that follow.
    Hashes(u8),
    /// A write that the asker has seen.
    Known(u32, u64),
    /// Any other write.
    Written(#[serde(borrow)] Written<'a>),
    /// A write that the sender knows to be gone, and that has not reached it yet; and the hash of its key.
    Gone(u32, u64, u64),
}

/// What has arrived of a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// Which copy.
    pub copy: u64,
    /// Everything up to this hash; nothing, if `None`.
    pub to: Option<u64>,
    /// Whether something came that does not continue that.
    pub has_gap: bool,
}

/// Says farewell. Nobody waits for the sender any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leave {
    /// The sender.
    pub replica: ReplicaId,
    /// The number of its operations.
    pub number: u64,
}

/// The replicas that a message names.
#[derive(Debug, Default)]
pub(super) struct Names {
    places: Vec<u32>,
    indices: BTreeMap<u32, u32>,
}

impl Names {
    pub(super) fn name(&mut self, place: u32) -> u32 {
        let next = u32::try_from(self.places.len()).unwrap_or(u32::MAX);
        let index = *self.indices.entry(place).or_insert(next);
        if index == next {
            self.places.push(place);
        }
        index
    }

    pub(super) fn dot(&mut self, dot: Dot) -> (u32, u64) {
        if dot.is_some() { (self.name(dot.replica), dot.number) } else { (0, 0) }
    }

    /// Numbers by name.
    pub(super) fn vector(&mut self, vector: &Vector) -> Vec<(u32, u64)> {
        vector.iter().map(|(place, number)| (self.name(place), number)).collect()
    }

    pub(super) fn ids(&self, replicas: &Replicas) -> Vec<ReplicaId> {
        self.places.iter().filter_map(|place| Some(replicas.get(*place)?.id.clone())).collect()
    }
}

/// The places of the replicas that a message names.
#[derive(Debug)]
pub(super) struct Named(Vec<u32>);

impl Named {
    pub(super) fn read(ids: &[ReplicaId], replicas: &mut Replicas) -> Option<Self> {
        ids.iter().map(|id| replicas.place(id)).collect::<Option<Vec<_>>>().map(Self)
    }

    /// Numbers by place.
    pub(super) fn vector(&self, numbers: &[(u32, u64)]) -> Option<Vector> {
        let mut vector = Vector::default();
        for (index, number) in numbers {
            vector.raise(self.place(*index)?, *number);
        }
        Some(vector)
    }

    pub(super) fn place(&self, index: u32) -> Option<u32> {
        self.0.get(usize::try_from(index).ok()?).copied()
    }

    pub(super) fn dot(&self, (index, number): (u32, u64)) -> Option<Dot> {
        if number == 0 {
            return Some(Dot::NONE);
        }
        Some(Dot { replica: self.place(index)?, number })
    }
}

/// The items of a body, each behind its length.
#[derive(Debug, Default)]
pub(super) struct Items {
    bytes: Vec<u8>,
    scratch: Vec<u8>,
}

impl Items {
    /// Appends an item, and what the first release did not know of it.
    pub(super) fn push(&mut self, item: &impl Serialize, more: &MoreItem) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        let encoded = if *more == MoreItem::default() {
            postcard::to_extend(item, scratch)
        } else {
            postcard::to_extend(&(item, more), scratch)
        };
        // What is sent always encodes: an error leaves out the item.
        if let Ok(item) = encoded {
            put_bytes(&mut self.bytes, &item);
            self.scratch = item;
        }
    }

    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The body: a head, and these items behind it.
    pub(super) fn behind(&self, head: &impl Serialize) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.bytes.len() + 64);
        put_bytes(&mut body, &encode(head));
        body.extend_from_slice(&self.bytes);
        body
    }
}

/// A head, the fields behind it, and the items.
type Body<H, M, I> = (H, M, Vec<(I, MoreItem)>);

/// A guess at the size of an item, so that the list of them hardly ever grows. Bytes.
const ITEM_BYTES: usize = 64;

/// Most items for which there is room before they are read. Count: those of a full batch.
const ITEMS_AT_FIRST: usize = BATCH_BYTES / ITEM_BYTES;

/// Reads a body.
pub(super) fn read_body<'a, H, M, I>(message: &Message<'a>) -> Option<Body<H, M, I>>
where
    H: DeserializeOwned,
    M: DeserializeOwned + Default,
    I: Deserialize<'a>,
{
    let mut rest = message.body;
    let (head, more) = postcard::take_from_bytes(take_bytes(&mut rest)?).ok()?;
    let more = read_more(more)?;
    let mut items = Vec::with_capacity((rest.len() / ITEM_BYTES).min(ITEMS_AT_FIRST));
    while !rest.is_empty() {
        let (item, more) = postcard::take_from_bytes(take_bytes(&mut rest)?).ok()?;
        items.push((item, read_more(more)?));
    }
    Some((head, more, items))
}

/// Most fields that an earlier build may leave out at the end. Count.
const FIELDS_MAX: usize = 32;

/// Reads the fields that the first release did not have. Those that a build in between did not have are missing at the end,
/// and are their defaults, all of which are written as zeros.
pub(super) fn read_more<M: DeserializeOwned + Default>(bytes: &[u8]) -> Option<M> {
    if bytes.is_empty() {
        return Some(M::default());
    }
    let read = |bytes: &[u8]| postcard::take_from_bytes(bytes).ok().map(|(more, _)| more);
    read(bytes).or_else(|| read(&[bytes, &[0; FIELDS_MAX]].concat()))
}
