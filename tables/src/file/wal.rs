//! The write-ahead log: the saves since the last checkpoint, one record each.
//!
//! ```text
//!   tag u64 | checksum u64 | length u64 | identity, kept, entries (postcard) | zeros up to a multiple of 8 bytes
//! ```
//!
//! The log is never erased. Each checkpoint stores a new [`Seed`], on which tags and checksums depend, so older records no
//! longer count, and the next record overwrites them from the start.
//!
//! Invariant: a tag is written only when all records before it are synced. The tag of the next record is written in advance,
//! before a save is reported. So an invalid record that no tag follows was never acknowledged, and any other one is damaged.

use std::borrow::Cow;
use std::collections::BTreeMap;

use redb::StorageBackend as _;
use serde::{Deserialize, Serialize};
use starlings_replication::disc::{Failure, Kept, Refusal};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::layout::WAL_BYTES;
use crate::proto::wire::Entry;
use crate::proto::{Identity, Save};

const WORD_BYTES: usize = 8;
const HEADER_BYTES: usize = 3 * WORD_BYTES;

/// Distinguishes the records since one checkpoint from all earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Seed(pub(super) u64);

impl Seed {
    /// The identity contains random numbers, so a stored value cannot imitate a tag.
    pub(super) fn next(self, identity: &Identity) -> Result<Self, Failure> {
        Ok(Self(xxh3_64_with_seed(&postcard::to_allocvec(identity)?, self.0)))
    }

    const fn tag(self, offset: usize) -> [u8; WORD_BYTES] {
        (self.0 ^ offset as u64).to_le_bytes()
    }

    fn checksum(self, payload: &[u8]) -> [u8; WORD_BYTES] {
        xxh3_64_with_seed(payload, self.0).to_le_bytes()
    }
}

/// A save without a snapshot. Its fields are stored.
#[derive(Serialize, Deserialize)]
pub(super) struct Record<'a> {
    pub(super) identity: Identity,
    pub(super) kept: u64,
    pub(super) entries: Cow<'a, [Entry]>,
}

/// The changes of the Raft log that the database lacks.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The database's entries from this index on are obsolete.
    first_replaced: Option<u64>,
    entries: BTreeMap<u64, Entry>,
}

impl Changes {
    /// Replaces the entries after `kept`.
    pub(super) fn add(&mut self, kept: u64, entries: &[Entry]) {
        let first = kept.saturating_add(1);
        self.first_replaced = Some(self.first_replaced.map_or(first, |it| it.min(first)));
        while self.entries.last_key_value().is_some_and(|(index, _)| *index >= first) {
            self.entries.pop_last();
        }
        self.entries.extend((first..=u64::MAX).zip(entries.iter().cloned()));
    }

    pub(super) const fn first_replaced(&self) -> Option<u64> {
        self.first_replaced
    }

    pub(super) fn after(&self, index: u64) -> impl Iterator<Item = (u64, &Entry)> {
        self.entries.range(index.saturating_add(1)..).map(|(index, entry)| (*index, entry))
    }

    pub(super) fn apply_to(&self, entries: &mut BTreeMap<u64, Entry>) {
        if let Some(first) = self.first_replaced {
            entries.split_off(&first);
        }
        entries.extend(self.after(0).map(|(index, entry)| (index, entry.clone())));
    }
}

/// Appends to a log that a checkpoint has emptied.
#[derive(Debug)]
pub(super) struct Appender {
    file: Kept,
    seed: Seed,
    len: usize,
}

impl Appender {
    pub(super) const fn new(file: Kept, seed: Seed) -> Self {
        Self { file, seed, len: 0 }
    }

    /// Makes a save without a snapshot durable. Returns `false`, and writes nothing, if the log has no room for it.
    pub(super) fn append(&mut self, save: &Save) -> Result<bool, Failure> {
        let Save { identity, kept, ref entries, .. } = *save;
        let room = WAL_BYTES - WORD_BYTES - self.len;
        // The estimate avoids encoding a large save twice.
        let estimate: u64 = entries.iter().map(Entry::weight).sum();
        if estimate > room as u64 {
            return Ok(false);
        }
        let mut bytes = Vec::with_capacity(estimate as usize + 128);
        bytes.extend([0; HEADER_BYTES]);
        let record = Record { identity, kept, entries: Cow::Borrowed(entries) };
        let mut bytes = postcard::to_extend(&record, bytes)?;
        let (header, payload) = bytes.split_at_mut(HEADER_BYTES);
        let length = (payload.len() as u64).to_le_bytes();
        header.copy_from_slice(
            [self.seed.tag(self.len), self.seed.checksum(payload), length].as_flattened(),
        );
        bytes.resize(bytes.len().next_multiple_of(WORD_BYTES), 0);
        if bytes.len() > room {
            return Ok(false);
        }
        self.file.write(self.len as u64, &bytes)?;
        self.file.sync_data()?;
        self.len += bytes.len();
        self.file.write(self.len as u64, &self.seed.tag(self.len))?;
        Ok(true)
    }
}

/// Returns the records since the checkpoint that has stored `seed`.
pub(super) fn read(file: &Kept, seed: Seed) -> Result<Vec<Record<'static>>, Refusal> {
    let mut log = vec![0; WAL_BYTES];
    file.read(0, &mut log)?;
    let mut records = Vec::new();
    let mut end = 0;
    while let Some(payload) = payload_at(&log, end, seed) {
        records.push(postcard::from_bytes(payload)?);
        end += HEADER_BYTES + payload.len().next_multiple_of(WORD_BYTES);
    }
    let (words, _) = log.as_chunks::<WORD_BYTES>();
    let mut later = words.iter().enumerate().skip(end / WORD_BYTES + 1);
    if later.any(|(number, word)| *word == seed.tag(number * WORD_BYTES)) {
        return Err(Refusal::Damaged("a record of the write-ahead log is corrupt".into()));
    }
    Ok(records)
}

fn payload_at(log: &[u8], offset: usize, seed: Seed) -> Option<&[u8]> {
    let (tag, rest) = log.get(offset..)?.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let payload = rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    (*tag == seed.tag(offset) && *checksum == seed.checksum(payload)).then_some(payload)
}
