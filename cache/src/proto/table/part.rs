//! The entries whose hashes have the same upper bits.
//!
//! A hash table that grows moves all its entries at once, while its users wait. A large part is therefore spread over
//! several tables, each of which stays small.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry as Slot;
use parking_lot::Mutex;

use super::{PART_BITS, hash, inner};
use crate::proto::entry::Entry;

/// The maximum number of entries that a part keeps in a single table. Moving them takes about 0.1 ms.
const SINGLE_TABLE_MAX: usize = 1024;

/// The number of hash bits, after those of the part, that select an entry's table. With 32 tables, each holds about 2,000
/// entries when the cache has the maximum number of keys.
const TABLE_BITS: u32 = 5;

/// A table with at most this capacity is not shrunk.
const SHRINK_MIN: usize = 64;

/// One table, or `1 << TABLE_BITS`.
#[derive(Debug, Default)]
pub(super) struct Part {
    /// The only table, or the first of several.
    first: HashTable<Entry>,
    others: Vec<HashTable<Entry>>,
    len: usize,
    /// The total size of keys and values.
    bytes: usize,
}

/// Tables that were replaced by smaller ones. After many entries were freed, the allocator may be slow to free these, so
/// that is done outside the lock.
pub(super) type Emptied = Mutex<Vec<Vec<HashTable<Entry>>>>;

fn inner_of(entry: &Entry) -> u64 {
    inner(hash(entry.key()))
}

fn size(entry: &Entry) -> usize {
    entry.key().len() + entry.value().len()
}

/// The index of a hash's table, if the part has several.
fn table_index(hash: u64) -> usize {
    let after_part = hash << PART_BITS;
    usize::try_from(after_part >> (u64::BITS - TABLE_BITS)).unwrap_or_default()
}

impl Part {
    fn table(&self, hash: u64) -> &HashTable<Entry> {
        let other = table_index(hash).checked_sub(1).and_then(|index| self.others.get(index));
        other.unwrap_or(&self.first)
    }

    fn table_mut(&mut self, hash: u64) -> &mut HashTable<Entry> {
        let other = table_index(hash).checked_sub(1).and_then(|index| self.others.get_mut(index));
        other.unwrap_or(&mut self.first)
    }

    /// Returns the entries in the same table as a hash, and the last hash that this table covers.
    pub(super) fn beside(&self, hash: u64) -> (impl Iterator<Item = &Entry>, u64) {
        let shared = if self.others.is_empty() { PART_BITS } else { PART_BITS + TABLE_BITS };
        (self.table(hash).iter(), hash | (u64::MAX >> shared))
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.first.iter().chain(self.others.iter().flatten())
    }

    /// Finds an entry whose key has this hash, and that matches the predicate.
    pub(super) fn find(&self, hash: u64, matches: impl FnMut(&Entry) -> bool) -> Option<&Entry> {
        self.table(hash).find(inner(hash), matches)
    }

    /// Reserves room for `len` entries, if the part is empty.
    pub(super) fn make_room(&mut self, len: usize) {
        if self.len > 0 {
            return;
        }
        let tables = if len > SINGLE_TABLE_MAX { 1 << TABLE_BITS } else { 1 };
        let table = || HashTable::with_capacity(len / tables);
        self.first = table();
        self.others = (1..tables).map(|_| table()).collect();
    }

    /// Sets the entry of a key, and returns the previous one.
    pub(super) fn put(&mut self, hash: u64, entry: Entry) -> Option<Entry> {
        self.bytes += size(&entry);
        let same = |other: &Entry| other.key() == entry.key();
        match self.table_mut(hash).entry(inner(hash), same, inner_of) {
            Slot::Occupied(mut slot) => {
                let before = std::mem::replace(slot.get_mut(), entry);
                self.bytes -= size(&before);
                return Some(before);
            }
            Slot::Vacant(slot) => {
                slot.insert(entry);
            }
        }
        self.len += 1;
        if self.len > SINGLE_TABLE_MAX && self.others.is_empty() {
            self.others.resize_with((1 << TABLE_BITS) - 1, HashTable::new);
            let mut entries = std::mem::take(&mut self.first);
            self.take_from(&mut entries);
        }
        None
    }

    /// Removes an entry whose key has this hash.
    pub(super) fn remove(
        &mut self,
        hash: u64,
        matches: impl Fn(&Entry) -> bool,
        emptied: &Emptied,
    ) -> Option<Entry> {
        let table = self.table_mut(hash);
        let removed = table.find_entry(inner(hash), matches).ok()?.remove().0;
        if table.capacity() > SHRINK_MIN && table.len() < table.capacity() / 8 {
            let mut before = std::mem::take(table);
            table.reserve(2 * before.len(), inner_of);
            self.take_from(&mut before);
            emptied.lock().push(vec![before]);
        }
        self.len -= 1;
        self.bytes -= size(&removed);
        if self.len < SINGLE_TABLE_MAX / 8 && !self.others.is_empty() {
            let mut others = std::mem::take(&mut self.others);
            for entries in &mut others {
                self.take_from(entries);
            }
            emptied.lock().push(others);
        }
        Some(removed)
    }

    /// Moves entries that are in none of the part's tables into the tables where they belong.
    fn take_from(&mut self, entries: &mut HashTable<Entry>) {
        for entry in entries.drain() {
            let hash = hash(entry.key());
            self.table_mut(hash).insert_unique(inner(hash), entry, inner_of);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::clock::Stamp;
    use crate::proto::entry::{Dot, Parts};

    fn entry(number: u64) -> Entry {
        let key = number.to_be_bytes();
        let dot = Dot { replica: 0, number };
        let parts = Parts { dot, stamp: Stamp(0), form: 0, end: None, key: &key, value: &[] };
        Entry::new(&parts)
    }

    #[test]
    fn room_that_is_made_loses_no_entry_and_hides_none() {
        let hash_of = |number: u64| hash(&number.to_be_bytes());
        for expected in [0, 10, SINGLE_TABLE_MAX, 8 * SINGLE_TABLE_MAX] {
            let mut part = Part::default();
            for number in 0..2 * SINGLE_TABLE_MAX as u64 {
                part.make_room(expected);
                part.put(hash_of(number), entry(number));
            }
            for number in 0..2 * SINGLE_TABLE_MAX as u64 {
                let matches = |entry: &Entry| entry.dot().number == number;
                assert!(part.find(hash_of(number), matches).is_some(), "{expected}: {number}");
                assert!(part.beside(hash_of(number)).0.any(matches), "{expected}: {number}");
            }
        }
    }

    #[test]
    fn all_entries_are_found_while_tables_are_split_and_joined() {
        let mut part = Part::default();
        let emptied = Emptied::default();
        let hash_of = |number: u64| hash(&number.to_be_bytes());
        let has = |part: &Part, number: u64| {
            part.find(hash_of(number), |entry| entry.dot().number == number).is_some()
        };
        let many = 8 * SINGLE_TABLE_MAX as u64;
        for number in 0..many {
            assert!(part.put(hash_of(number), entry(number)).is_none());
        }
        assert_eq!((part.len(), part.iter().count()), (8 * SINGLE_TABLE_MAX, 8 * SINGLE_TABLE_MAX));
        assert!((0..many).all(|number| has(&part, number)));
        assert!(part.put(hash_of(0), entry(0)).is_some());
        assert_eq!(part.bytes(), 8 * part.len());
        assert!(part.others.iter().all(|table| table.len() < SINGLE_TABLE_MAX));
        for number in 0..many {
            let removed =
                part.remove(hash_of(number), |entry| entry.dot().number == number, &emptied);
            assert!(removed.is_some() && !has(&part, number));
            assert!(number + 1 == many || has(&part, many - 1));
        }
        assert_eq!((part.len(), part.iter().count(), part.others.len()), (0, 0, 0));
        assert_eq!(part.bytes(), 0);
        assert!(emptied.lock().iter().flatten().all(HashTable::is_empty));
    }
}
