//! Entries that are due for eviction, but are held until other replicas have received them.

use starlings_runtime::internal::ordered::OrdMap;

use super::entry::Dot;

/// The maximum total size of these entries in bytes, unless the cache's own limit in bytes is lower.
pub(super) const UNSENT_BYTES: usize = 64 << 20;

/// The entries are ordered by operation, so that it is cheap to find those that other replicas have received.
#[derive(Debug, Default)]
pub(super) struct Unsent {
    /// By the index of the replica that made the write, and then by operation number.
    all: OrdMap<u32, OrdMap<u64, (u64, usize)>>,
    len: usize,
    bytes: usize,
}

impl Unsent {
    /// Schedules the keys with a hash for eviction once other replicas have this write.
    pub(super) fn add(&mut self, hash: u64, dot: Dot, bytes: usize) {
        let before = self.all.entry(dot.replica).or_default().insert(dot.number, (hash, bytes));
        self.len += usize::from(before.is_none());
        self.bytes += bytes;
        self.bytes -= before.map_or(0, |(_, bytes)| bytes);
    }

    /// Takes a hash whose write other replicas have received or, if a limit is exceeded, one of the oldest. The flag is
    /// `true` in the second case.
    pub(super) fn take(
        &mut self,
        floor: impl Fn(u32) -> u64,
        len_max: usize,
        bytes_max: usize,
    ) -> Option<(u64, bool)> {
        let is_sent = |(local_index, numbers): (&u32, &OrdMap<u64, _>)| {
            numbers.first_key_value().is_some_and(|(first, _)| *first <= floor(*local_index))
        };
        let sent = self.all.iter().find(|it| is_sent(*it)).map(|(local_index, _)| *local_index);
        let is_much = self.len > len_max || self.bytes > bytes_max;
        let local_index = sent.or_else(|| self.all.keys().next().copied().filter(|_| is_much))?;
        let numbers = self.all.get_mut(&local_index)?;
        let (_, (hash, bytes)) = numbers.pop_first()?;
        if numbers.is_empty() {
            self.all.remove(&local_index);
        }
        self.len -= 1;
        self.bytes -= bytes;
        Some((hash, sent.is_none()))
    }
}
