//! A write-ahead log: saves that the database lacks, one record each.
//!
//! ```text
//!   checksum u64 | length u64 | identity, kept, entries (postcard)
//! ```
//!
//! A log is never erased. Each use of it has a new [`Seed`], on which the checksums depend, so older records no longer count,
//! and the next record overwrites them from the start.
//!
//! Invariant: the [`Mark`] in the file's header claims only what is synced, and is written before a save is reported. So an
//! invalid record before the mark is damaged, and one after it is taken for an interrupted write.
//!
//! The logs exist because a commit of `redb` syncs twice, which made a single writer slower than on etcd. With only one
//! log, a busy writer waits for checkpoints for half of the time.

use std::borrow::Cow;

use redb::StorageBackend as _;
use serde::{Deserialize, Serialize};
use starlings_replication::disk::{Failure, Refusal};
use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::ordered::OrdMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::layout::{WAL_BYTES, WalParts, unreadable};
use crate::proto::wire::Entry;
use crate::proto::{Identity, Save};

const HEADER_BYTES: usize = 16;

/// Distinguishes the records of one use of a log from all earlier ones. It only rises, and is 0 before the first checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Seed(pub(super) u64);

impl Seed {
    /// The first seed depends on the random numbers in the identity, so that a stored value cannot imitate a record.
    pub(super) fn next(self, identity: &Identity) -> Result<Self, Failure> {
        let random = xxh3_64_with_seed(&postcard::to_vec(identity)?, 0) >> 1;
        Ok(Self(if self.0 == 0 { random } else { self.0 }.saturating_add(1)))
    }

    pub(super) const fn plus(self, count: usize) -> Self {
        Self(self.0.saturating_add(count as u64))
    }

    /// Returns the log for this seed's records. Consecutive seeds use the logs in turn.
    pub(super) fn log_in(self, logs: &[WalParts]) -> Option<&WalParts> {
        logs.get(usize::try_from(self.0.checked_rem(logs.len() as u64)?).ok()?)
    }

    fn checksum(self, offset: usize, payload: &[u8]) -> [u8; 8] {
        xxh3_64_with_seed(payload, self.0 ^ offset as u64).to_le_bytes()
    }
}

/// How much of the log is synced. It is written after each sync, and becomes durable with the next one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mark {
    seed: Seed,
    len: usize,
}

impl Mark {
    pub(super) fn to_bytes(self) -> Vec<u8> {
        let words = [self.seed.0, self.len as u64].map(u64::to_le_bytes);
        [words.as_flattened(), &Seed::default().checksum(0, words.as_flattened())].concat()
    }

    fn write(self, parts: &WalParts) -> Result<(), Failure> {
        Ok(parts.mark.write(0, &self.to_bytes())?)
    }

    /// Fails if the mark is corrupt, or has a later seed than the database expects in this log.
    pub(super) fn read(parts: &WalParts, seed: Seed) -> Result<Self, Refusal> {
        let mut bytes = [[0; 8]; 3];
        parts.mark.read(0, bytes.as_flattened_mut()).map_err(unreadable)?;
        let [words @ .., checksum] = bytes;
        if checksum != Seed::default().checksum(0, words.as_flattened()) {
            return Err(Refusal::Damaged("the header is corrupt".into()));
        }
        let [marked_seed, len] = words.map(u64::from_le_bytes);
        if Seed(marked_seed) > seed {
            return Err(Refusal::Damaged("the database has lost its last commit".into()));
        }
        Ok(Self { seed: Seed(marked_seed), len: len.try_into()? })
    }
}

/// A save without a snapshot. Its fields are stored.
#[derive(Serialize, Deserialize)]
pub(super) struct Record<'a> {
    pub(super) identity: Identity,
    pub(super) kept: u64,
    pub(super) entries: Cow<'a, [Entry]>,
}

/// A [`Record`] behind the space for its header.
pub(super) struct EncodedRecord(Vec<u8>);

impl EncodedRecord {
    /// Returns `None` if the record would not fit into an empty log.
    pub(super) fn of(save: &Save) -> Result<Option<Self>, Failure> {
        let Save { identity, kept, ref entries, .. } = *save;
        // The estimate avoids encoding a large save in vain.
        let estimate: u64 = entries.iter().map(Entry::weight).sum();
        if estimate > WAL_BYTES as u64 {
            return Ok(None);
        }
        let mut bytes = Vec::with_capacity(estimate as usize + 128);
        bytes.extend([0; HEADER_BYTES]);
        let record = Record { identity, kept, entries: Cow::Borrowed(entries) };
        let bytes = postcard::serialize_with_flavor(&record, bytes)?;
        Ok((bytes.len() <= WAL_BYTES).then_some(Self(bytes)))
    }

    #[cfg(starlings_fuzz)]
    pub(super) fn with_payload(payload: &[u8]) -> Self {
        Self([&[0; HEADER_BYTES], payload].concat())
    }
}

/// The changes of the Raft log that the database lacks.
#[derive(Debug, Clone, Default)]
pub(super) struct Changes {
    /// The database's entries from this index on are obsolete.
    first_replaced: Option<u64>,
    entries: OrdMap<u64, Entry>,
}

impl Changes {
    /// Replaces the entries after `kept`.
    pub(super) fn add(&mut self, kept: u64, entries: &[Entry]) {
        let first = kept.saturating_add(1);
        self.remove_from(first);
        self.entries.extend((first..=u64::MAX).zip(entries.iter().cloned()));
    }

    /// Adds the changes that were made after these.
    pub(super) fn append(&mut self, later: Self) {
        if let Some(first) = later.first_replaced {
            self.remove_from(first);
        }
        self.entries.extend(later.entries);
    }

    fn remove_from(&mut self, first: u64) {
        self.first_replaced = Some(self.first_replaced.map_or(first, |it| it.min(first)));
        while self.entries.last_key_value().is_some_and(|(index, _)| *index >= first) {
            self.entries.pop_last();
        }
    }

    pub(super) const fn first_replaced(&self) -> Option<u64> {
        self.first_replaced
    }

    pub(super) fn after(&self, index: u64) -> impl Iterator<Item = (u64, &Entry)> {
        self.entries.range(index.saturating_add(1)..).map(|(index, entry)| (*index, entry))
    }

    pub(super) fn apply_to(&self, entries: &mut OrdMap<u64, Entry>) {
        if let Some(first) = self.first_replaced {
            entries.split_off(&first);
        }
        entries.extend(self.after(0).map(|(index, entry)| (index, entry.clone())));
    }
}

/// Appends to a log that a checkpoint has emptied.
#[derive(Debug)]
pub(super) struct Appender {
    parts: WalParts,
    mark: Mark,
}

impl Appender {
    /// Call this once a durable checkpoint has made the earlier records of the log obsolete.
    pub(super) fn begin(parts: WalParts, seed: Seed) -> Result<Self, Failure> {
        let mark = Mark { seed, len: 0 };
        mark.write(&parts)?;
        Ok(Self { parts, mark })
    }

    pub(super) const fn has_room_for(&self, record: &EncodedRecord) -> bool {
        self.mark.len + record.0.len() <= WAL_BYTES
    }

    /// Makes a record durable. The log must have room for it.
    pub(super) fn append(
        &mut self,
        EncodedRecord(bytes): &mut EncodedRecord,
    ) -> Result<(), Failure> {
        let offset = self.mark.len;
        let (header, payload) = bytes.split_at_mut(HEADER_BYTES);
        let length = (payload.len() as u64).to_le_bytes();
        header.copy_from_slice([self.mark.seed.checksum(offset, payload), length].as_flattened());
        self.parts.log.write(offset as u64, bytes)?;
        self.parts.log.sync_data()?;
        self.mark.len += bytes.len();
        self.mark.write(&self.parts)
    }
}

/// Returns the records that have this seed.
pub(super) fn read(parts: &WalParts, seed: Seed) -> Result<Vec<Record<'static>>, Refusal> {
    let mut log = vec![0; WAL_BYTES];
    parts.log.read(0, &mut log).map_err(unreadable)?;
    let mut records = Vec::new();
    let mut end = 0;
    while let Some(payload) = payload_at(&log, end, seed) {
        records.push(batch::decode(payload)?);
        end += HEADER_BYTES + payload.len();
    }
    let mark = Mark::read(parts, seed)?;
    if mark.seed == seed && end < mark.len {
        return Err(Refusal::Damaged("a record of the write-ahead log is corrupt".into()));
    }
    Ok(records)
}

fn payload_at(log: &[u8], offset: usize, seed: Seed) -> Option<&[u8]> {
    let (checksum, rest) = log.get(offset..)?.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let payload = rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    (*checksum == seed.checksum(offset, payload)).then_some(payload)
}
