//! A model of one host's replica of the roster, for one id.
//!
//! As in a cache, a write or a removal covers only the writes that its host has seen, and the later of two concurrent writes
//! is the one that is read.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slot {
    Start,
    Stop,
    Finish,
    Checkpoint(Rank),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Entry {
    Start(Start),
    Stop(Tombstone),
    Finish(Origin),
    Checkpoint(Rank, Vec<u8>),
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Replica {
    /// By the number of each write.
    entries: BTreeMap<u32, Entry>,
    seen: BTreeSet<u32>,
}

impl Entry {
    const fn slot(&self) -> Slot {
        match self {
            Self::Start(_) => Slot::Start,
            Self::Stop(_) => Slot::Stop,
            Self::Finish(_) => Slot::Finish,
            Self::Checkpoint(rank, _) => Slot::Checkpoint(*rank),
        }
    }
}

impl Replica {
    pub(super) fn put(&mut self, write: u32, entry: Entry) {
        self.remove(|slot| slot == entry.slot());
        self.entries.insert(write, entry);
        self.seen.insert(write);
    }

    pub(super) fn remove(&mut self, is_removed: impl Fn(Slot) -> bool) {
        self.entries.retain(|_, entry| !is_removed(entry.slot()));
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.entries
            .retain(|write, _| other.entries.contains_key(write) || !other.seen.contains(write));
        for (write, entry) in &other.entries {
            if !self.seen.contains(write) {
                self.entries.insert(*write, entry.clone());
            }
        }
        self.seen.extend(&other.seen);
    }

    pub(super) fn slots(&self) -> Vec<Slot> {
        self.entries.values().map(Entry::slot).collect()
    }

    pub(super) fn record(&self) -> Record {
        let mut record = Record::default();
        for entry in self.entries.values() {
            match entry {
                Entry::Start(start) => record.start = Some(*start),
                Entry::Stop(stop) => record.tombstone = Some(*stop),
                Entry::Finish(origin) => record.finish = Some(*origin),
                Entry::Checkpoint(..) => {}
            }
        }
        record
    }

    pub(super) fn with_checkpoints<T>(&self, read: impl FnOnce(Checkpoints<'_>) -> T) -> T {
        let mut by_key = BTreeMap::new();
        for entry in self.entries.values() {
            if let Entry::Checkpoint(rank, bytes) = entry {
                by_key.insert(rank.to_be_bytes(), bytes);
            }
        }
        read(Checkpoints::read(by_key.iter().map(|(key, bytes)| (&key[..], &bytes[..]))))
    }
}
